"""`q`: the quit dialog, which asks whether the swarm should keep running."""

from __future__ import annotations

from typing import ClassVar, Literal

from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.screen import ModalScreen
from textual.widgets import OptionList, Static
from textual.widgets.option_list import Option

from core.model.phase import RunState
from core.model.program import ProgramState, ProgramStatus
from core.model.records import SwarmSnapshot
from core.state.signed_changes import TradingState
from tui.widgets.panel import titled_box

Answer = Literal["keep", "stop", "cancel"]


class QuitDialog(ModalScreen[Answer]):
    """Asks how to quit. Dismissed with `keep` (leave the swarm running), `stop` (stop the swarm) or `cancel`."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("k,l", "answer('keep')", "keep trading"),
        Binding("s", "answer('stop')", "stop the swarm"),
        Binding("c,escape,q", "answer('cancel')", "cancel"),
    ]

    def __init__(self, owns_swarm: bool, may_stop: bool, swarm: SwarmSnapshot | None = None) -> None:
        """The stop option is offered only if `may_stop`. `swarm` is the current snapshot."""
        super().__init__()
        self._program = None if swarm is None else swarm.program
        self._has_stopped = swarm is not None and swarm.run_state is RunState.STOPPED
        if self._program is not None:
            self._has_stopped = self._program.state is ProgramState.ENDED
        self._owns_swarm = owns_swarm and not self._has_stopped
        self._may_stop = may_stop and not self._has_stopped
        self._trading = TradingState.ACTIVE if swarm is None else swarm.trading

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
            choices = [Option(f"{keep:<20}{goes_on}", "keep")]
            if self._may_stop:
                choices.append(Option(f"{'s  stop the swarm':<20}no process is left behind", "stop"))
            choices.append(Option(f"{'c  cancel':<20}back to the screen", "cancel"))
            yield OptionList(*choices)

    def on_option_list_option_selected(self, event: OptionList.OptionSelected) -> None:
        self.action_answer(event.option.id or "cancel")

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Disable the stop key if this monitor may not stop the swarm."""
        return self._may_stop or action != "answer" or parameters != ("stop",)

    def action_answer(self, answer: str) -> None:
        self.dismiss("keep" if answer == "keep" else "stop" if answer == "stop" else "cancel")
