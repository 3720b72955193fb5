"""Screen 6: a strip of cycles, why the selected cycle was slow, and its timeline."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from textual.binding import Binding, BindingType
from textual.widget import Widget

from tui.messages import Noted
from tui.panel_screen import PanelScreen
from tui.view import View
from tui.widgets.chrome import Mode
from tui.widgets.cycle.causes import ExplanationPanel
from tui.widgets.cycle.strip import StripPanel
from tui.widgets.waterfall import WaterfallPanel


class CycleScreen(PanelScreen):
    MODE = "cycle"
    # The ids are those of the history keys, so that a user's own keys apply here too.
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("left", "sideways(-1)", "previous cycle, or pan", show=False, id="earlier"),
        Binding("right", "sideways(1)", "next cycle, or pan", show=False, id="later"),
        Binding("escape", "release", "zoom out, then follow the latest slow cycle", show=False),
    ]

    def __init__(self) -> None:
        super().__init__()
        self._timeline = WaterfallPanel()
        self.selection = self._timeline.selection

    def panels(self) -> Iterable[Widget]:
        yield from (ExplanationPanel(self.selection), StripPanel(self.selection), self._timeline)

    def draw(self, live: View, shown: View, mode: Mode, at_once: bool) -> None:
        self.selection.update(shown.snapshot)
        self.set_class(bool(self.selection.limits), "-limited")
        self._keys.is_cycle_selected = self.selection.is_selected
        self._keys.is_walking = self.selection.is_walking
        self._keys.is_zoomed = self.selection.zoomed is not None
        super().draw(live, shown, mode, at_once)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Leave the arrow keys and escape to the history while no cycle is selected."""
        if action in ("sideways", "release"):
            return self.selection.is_selected or (action == "release" and self.has_class("-zoom"))
        return super().check_action(action, parameters)

    async def action_sideways(self, steps: int) -> None:
        """Pan a zoomed timeline by a quarter of its width; otherwise select the neighbouring cycle."""
        if self.selection.zoomed is None:
            await self.app.run_action(f"choose({steps})")
        else:
            self.selection.move_window(centre=0.5 + steps / 4)
            self.action_redraw()

    def action_release(self) -> None:
        if self.has_class("-zoom"):
            self.action_show_all()
        else:
            self.selection.release()
            self.action_redraw()

    def action_redraw(self) -> None:
        """Clear the response to the previous key, which also requests a frame."""
        self.post_message(Noted(""))
