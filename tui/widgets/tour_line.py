"""The guided tour's explanation on the screens that it visits."""

from __future__ import annotations

from tui.view import View
from tui.widgets.overview.headline import tour_line
from tui.widgets.panel import Panel, Row


class TourPanel(Panel):
    """Shows the tour's current step, and takes no space without a tour."""

    DEFAULT_CSS = "TourPanel { height: 1; padding: 0 1; display: none; }"

    def draw(self, view: View) -> None:
        is_touring = view.tour is not None
        if self.display != is_touring:
            self.display = is_touring
        super().draw(view)

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        return [tour_line(view, width)]
