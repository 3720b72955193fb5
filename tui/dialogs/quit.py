"""`q`: the quit dialog, which asks whether the swarm should keep running."""

from __future__ import annotations

from typing import ClassVar, Literal

from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.screen import ModalScreen
from textual.widgets import OptionList, Static
from textual.widgets.option_list import Option

from core.model.outside_venue import may_trade_outside
from core.model.phase import RunState
from core.model.program import ProgramState, ProgramStatus
from core.model.protection import Cover, named
from core.model.records import SwarmSnapshot
from core.model.state.signed_changes import TradingState
from core.model.text.formats import format_amount
from core.model.text.plain_text import plain
from core.model.toggles import listed
from core.observe.client.positions.protection import protections
from tui.widgets.panel import titled_box

Answer = Literal["keep", "stop", "cancel"]
_POSITIONS_NAMED = 4
_HEADINGS = {
    Cover.RESTING: "Stop resting at the venue",
    Cover.UNCONFIRMED: "Stop unconfirmed",
    Cover.WATCHED: "Stop watched",
    Cover.AT_CLOSE: "Stop at the close",
    Cover.OFF: "Stop off",
}


def open_positions(swarm: SwarmSnapshot) -> str:
    """Name the positions at an outside venue in a sentence, the largest first. Empty if there are none."""
    if not may_trade_outside(swarm):
        return ""
    values = {row.instrument: abs(row.quantity) * row.mark_price for row in swarm.positions if row.quantity}
    if not values:
        is_known = any(node.reachable for node in swarm.nodes)
        return "" if is_known else "No node responds, so positions may be open at the venue."
    names = [plain(name) for name in sorted(values, key=values.__getitem__, reverse=True)]
    if len(names) > _POSITIONS_NAMED:
        names[_POSITIONS_NAMED:] = [f"{len(names) - _POSITIONS_NAMED} more"]
    count = "1 position is" if len(values) == 1 else f"{len(values)} positions are"
    # Until the first cycle, an inherited position is marked at its entry price.
    is_priced = swarm.cycles_total > 0 and all(values.values())
    worth = f", worth {format_amount(sum(values.values()), swarm.equity)}" if is_priced else ""
    return f"{count} open at the venue{worth}: {listed(names)}."


def _stop_lines(swarm: SwarmSnapshot) -> list[str]:
    """Return at most one line for each kind of protection, so that the dialog fits a small terminal."""
    found = protections(swarm)
    lines = []
    for cover, heading in _HEADINGS.items():
        symbols = [symbol for symbol, each in found.items() if each.cover is cover]
        if not symbols:
            continue
        reasons = {found[symbol].reason for symbol in symbols}
        if cover is Cover.RESTING:
            reason = "not all at their latest level" if any(reasons) else ""
        else:
            reason = reasons.pop() if len(reasons) == 1 else "screen 4 has the reasons"
        line = f"{heading}: {plain(named(symbols, _POSITIONS_NAMED))}"
        lines.append(f"{line} ({reason})." if reason else f"{line}.")
    return lines


def _may_rest(swarm: SwarmSnapshot) -> bool:
    return any(each.may_rest for each in protections(swarm).values())


def stop_warning(swarm: SwarmSnapshot) -> str:
    """Say what a stopped swarm leaves at an outside venue. Empty if it leaves no position."""
    positions = open_positions(swarm)
    if positions and _may_rest(swarm):
        return " ".join((positions, *_stop_lines(swarm), "Only resting stops act while the swarm is stopped."))
    return positions and f"{positions} No stop protects a position while the swarm is stopped."


class QuitDialog(ModalScreen[Answer]):
    """Asks how to quit. Dismissed with `keep` (leave the swarm running), `stop` (stop the swarm) or `cancel`."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("k,l", "answer('keep')", "keep trading"),
        Binding("s", "answer('stop')", "stop the swarm"),
        Binding("c,escape,q", "answer('cancel')", "cancel"),
    ]

    def __init__(self, owns_swarm: bool, may_stop: bool, swarm: SwarmSnapshot) -> None:
        """The stop option is offered only if `may_stop`. `swarm` is the current snapshot."""
        super().__init__()
        self._program = swarm.program
        self._has_stopped = swarm.run_state is RunState.STOPPED
        if self._program is not None:
            self._has_stopped = self._program.state is ProgramState.ENDED
        self._owns_swarm = owns_swarm and not self._has_stopped
        self._may_stop = may_stop and not self._has_stopped
        self._trading = swarm.trading
        self._positions = open_positions(swarm)
        self._stops = _stop_lines(swarm)
        self._may_rest = _may_rest(swarm)

    def _about_program(self, program: ProgramStatus) -> ComposeResult:
        with titled_box("Leave"):
            if self._has_stopped:
                yield Static(f"The program {program.outcome}.")
            else:
                yield Static("Leaving the monitor does not end the program.")
            leave = "close the monitor" if self._has_stopped else "the program keeps running"
            choices = [Option(f"{'l  leave':<22}{leave}", "keep")]
            if self._may_stop:
                choices.append(Option(f"{'s  stop the program':<22}send Ctrl-C, close the monitor", "stop"))
            yield OptionList(*choices, Option(f"{'c  cancel':<22}back to the screen", "cancel"))

    def compose(self) -> ComposeResult:
        if self._program is not None:
            yield from self._about_program(self._program)
            return
        is_trading = self._trading == TradingState.ACTIVE
        keep = ("k  keep trading" if is_trading else "k  keep it running") if self._owns_swarm else "l  leave"
        goes_on = "trading continues without a monitor" if is_trading else f"trading stays {self._trading}"
        with titled_box("Quit" if self._owns_swarm else "Leave"):
            if self._has_stopped:
                yield Static("The swarm was stopped and is not trading.")
                goes_on = "`tradetui attach` starts it again"
            elif self._owns_swarm:
                yield Static("This command started the swarm. Keep it running?")
            else:
                yield Static("This monitor is attached to a swarm that others may be using.")
            stopping = "no process is left behind"
            if self._positions:
                yield Static("\n".join((self._positions, *self._stops, self._about_stops())), markup=False)
                stopping = (
                    "positions stay; ONLY resting stops act" if self._may_rest else "positions stay open, WITHOUT stops"
                )
            choices = [Option(f"{keep:<20}{goes_on}", "keep")]
            if self._may_stop:
                choices.append(Option(f"{'s  stop the swarm':<20}{stopping}", "stop"))
            choices.append(Option(f"{'c  cancel':<20}back to the screen", "cancel"))
            yield OptionList(*choices)

    def _about_stops(self) -> str:
        if self._may_rest:
            return "Only resting stops act in a halt or without the swarm."
        if self._has_stopped:
            return "No stop is active."
        if self._trading == TradingState.HALTED:
            return "No stop is active while trading is halted."
        return "Any stops stay active only while the swarm runs. To close all positions, cancel and press F."

    def on_option_list_option_selected(self, event: OptionList.OptionSelected) -> None:
        self.action_answer(event.option.id or "cancel")

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Disable the stop key if this monitor may not stop the swarm."""
        return self._may_stop or action != "answer" or parameters != ("stop",)

    def action_answer(self, answer: str) -> None:
        self.dismiss("keep" if answer == "keep" else "stop" if answer == "stop" else "cancel")
