"""`/`: the input line for filtering a table's rows."""

from __future__ import annotations

from typing import ClassVar

from textual import on
from textual.binding import Binding, BindingType
from textual.widgets import Input

from tui.widgets.table_panel import TablePanel


class FilterLine(Input):
    """The filter input, which replaces the captions line while it is open and filters as the user types."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("enter", "to_rows(0)", "into the table", show=False),
        Binding("down", "to_rows(1)", "into the table", show=False),
        Binding("up", "to_rows(-1)", "into the table", show=False),
        Binding("escape", "drop", "clear the filter", show=False),
    ]

    def __init__(self) -> None:
        super().__init__(placeholder="words to match, !word to exclude · enter applies · escape clears")
        self.cursor_blink = False
        self._panel: TablePanel | None = None

    def open(self, panel: TablePanel) -> None:
        """Start editing the filter of `panel`'s table, beginning with its current text."""
        self._panel = panel
        self.value = panel.table.words
        self.screen.add_class("-filtering")
        self.screen.set_focus(self, scroll_visible=False)

    @on(Input.Changed)
    def _filter(self, event: Input.Changed) -> None:
        event.stop()
        if self._panel is not None:
            self._panel.filter(event.value)

    def action_to_rows(self, steps: int) -> None:
        panel = self._panel
        if panel is not None:
            panel.filter(self.value)
            self.screen.set_focus(panel, scroll_visible=False)
            panel.action_move(steps)

    def action_drop(self) -> None:
        self.value = ""
        self.action_to_rows(0)

    def on_blur(self) -> None:
        """Close the filter line and show the captions again when the focus leaves."""
        self._panel = None
        self.screen.remove_class("-filtering")
