"""Screen 7: why each instrument was traded or not, the closest pattern, the signal's parts and the risk limits."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from textual.binding import Binding, BindingType
from textual.containers import Container, Horizontal
from textual.widget import Widget

from tui.messages import Noted
from tui.panel_screen import PanelScreen
from tui.view import View
from tui.widgets.chrome import Mode
from tui.widgets.signals.answer import SignalAnswerPanel
from tui.widgets.signals.instruments import InstrumentsPanel
from tui.widgets.signals.pattern import PatternPanel
from tui.widgets.signals.risk import RiskPanel
from tui.widgets.signals.selection import LATEST, SignalSelection
from tui.widgets.signals.sources import SourcesPanel


class SignalsScreen(PanelScreen):
    MODE = "signals"
    NEEDS_SWARM = True
    # Four panels need more room than the other screens' layouts.
    HORIZONTAL_BREAKPOINTS = [(0, "-narrow"), (116, "-normal")]  # noqa: RUF012
    VERTICAL_BREAKPOINTS = [(0, "-short"), (34, "-medium"), (46, "-tall")]  # noqa: RUF012
    # The ids are those of the usual keys, so that a user's own keys apply here too.
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("down,j", "app.choose(1)", "next instrument", show=False, id="next_row"),
        Binding("up,k", "app.choose(-1)", "previous instrument", show=False, id="row_before"),
        Binding("end,ctrl+end", "follow", "follow the latest step", show=False, id="present"),
        Binding("escape", "release", "show all panels, then follow the latest step", show=False),
    ]

    def __init__(self) -> None:
        super().__init__()
        self.selection = SignalSelection()
        self.instruments = InstrumentsPanel(self.selection)
        self._is_frozen = False

    def panels(self) -> Iterable[Widget]:
        yield SignalAnswerPanel(self.selection)
        upper = Horizontal(self.instruments, PatternPanel(self.selection), id="signals-upper")
        lower = Horizontal(RiskPanel(self.selection), SourcesPanel(self.selection), id="signals-lower")
        yield Container(upper, lower, id="signals")

    def next_tab(self) -> str:
        if self.selection.step is None or not (self.has_class("-short") or self.has_class("-narrow")):
            return ""
        if self.has_class("-detail"):
            return "instruments"
        if self.selection.uses_patterns:
            return "pattern"
        return "agents" if self.selection.has_sources else ""

    def show_tab(self, tab: str) -> None:
        self.set_class(tab != "instruments", "-detail")

    def draw(self, live: View, shown: View, mode: Mode, at_once: bool) -> None:
        selection = self.selection
        self._is_frozen = mode.frozen_at_ns is not None
        self.set_class(selection.step is None, "-empty")
        self.set_class(not selection.uses_patterns, "-no-pattern")
        self.set_class(not selection.has_sources, "-no-sources")
        if not (selection.uses_patterns or selection.has_sources):
            self.show_tab("instruments")
        super().draw(live, shown, mode, at_once)

    def on_screen_suspend(self) -> None:
        """Drop the cursor, because the orders screen may select another instrument."""
        self.instruments.hide_cursor()

    def neighbour(self, steps: int) -> str:
        """Return the symbol that is `steps` rows below the selected one, in the table's order; empty without a step."""
        step = self.selection.step
        if step is None:
            return ""
        symbols: list[str] = [each.symbol for each in self.instruments.table.rows or step.instruments]
        selected = self.selection.instrument_in(step).symbol
        if selected not in symbols:
            return symbols[0]
        return symbols[(symbols.index(selected) + steps) % len(symbols)]

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        if action == "follow":
            return not self.selection.is_following
        if action == "release":
            return self.has_class("-zoom") or not self.selection.is_following
        return super().check_action(action, parameters)

    async def action_release(self) -> None:
        if self.has_class("-zoom"):
            self.action_show_all()
        else:
            await self.action_follow()

    async def action_follow(self) -> None:
        if self._is_frozen:
            await self.app.run_action("freeze")
        else:
            self.selection.go_to(LATEST)
            self.post_message(Noted(""))
