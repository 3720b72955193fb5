"""The rule for keys where money is at stake: at an outside venue, whatever changes the swarm asks first.

Every action that changes the swarm goes through `ask_first` or `is_confirmed`. The exception is the kill switch, which
has its own question and must work the same everywhere.

The confirming key is not a character. Text that is typed into the wrong window, such as `mypy`, can therefore open a
question but never confirm one, however slowly it is typed and however the link delays it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from rich.text import Text
from textual import events
from textual.app import ComposeResult
from textual.screen import ModalScreen
from textual.widgets import Static

from core.model.loop import Loop
from core.model.outside_venue import may_trade_outside
from core.model.text.masking import mask_url
from core.model.text.plain_text import plain
from core.model.toggles import Consensus, Toggles, differences, listed
from tui.messages import Noted
from tui.monitor_base import MonitorBase
from tui.widgets.panel import titled_box

CONFIRM_KEY: Final = "ctrl+y"
OPEN_S: Final = 20.0
"""An unanswered question closes after this time, so that a stray key does not cover the screen for good."""
_CONSENSUS_RISKS: Final = {
    Consensus.RAFT: " Raft trusts every node.",
    Consensus.AUTO: " Only critical decisions then get a Byzantine vote.",
}


def must_ask(monitor: MonitorBase) -> bool:
    source = monitor.source
    if source.read_only or not monitor.is_swarm:
        return False
    snapshot = source.snapshot()  # A web page's view lacks the venue's address.
    is_venue_unknown = not source.may_stop and not any(node.reachable for node in snapshot.nodes)
    return is_venue_unknown or may_trade_outside(snapshot)


def ask_first(monitor: MonitorBase, question: str, act: Callable[[], object]) -> None:
    """Call `act`, which changes the swarm. At an outside venue, the user must confirm `question` first."""

    def answered(is_yes: bool | None) -> None:
        if is_yes:
            act()
        else:
            monitor.post_message(Noted("cancelled: the swarm is unchanged"))

    if not must_ask(monitor):
        act()
    elif not isinstance(monitor.screen, VenueQuestion):
        monitor.push_screen(_dialog(monitor, question), answered)


async def is_confirmed(monitor: MonitorBase, question: str) -> bool:
    """Apply the rule of `ask_first` inside a worker, and return whether the change may be made."""
    return not must_ask(monitor) or await monitor.push_screen_wait(_dialog(monitor, question))


def switch_question(before: Toggles, after: Toggles, loop: Loop) -> str:
    if before == after:
        return f"Set the toggles to {loop.in_words(after)}, as they are now?"
    return f"Switch to {listed(differences(after, before, loop.switches))}?{consensus_risk(before, after)}"


def consensus_risk(present: Toggles, *wanted: Toggles) -> str:
    """Return a sentence to append to a question if one of the `wanted` settings has another, weaker consensus."""
    modes = {each.consensus for each in wanted} - {present.consensus}
    return next((risk for mode, risk in _CONSENSUS_RISKS.items() if mode in modes), "")


def _dialog(monitor: MonitorBase, question: str) -> VenueQuestion:
    address = monitor.source.snapshot().settings.get("venue_address")
    if not address:
        return VenueQuestion("This swarm may send orders to an outside venue.", question)
    venue = "an outside venue" if monitor.is_web else mask_url(str(address))
    return VenueQuestion(f"This swarm sends orders to {venue}.", question)


class VenueQuestion(ModalScreen[bool]):
    """Says what a key will do. `CONFIRM_KEY` confirms; another key, a click or a timeout cancels."""

    def __init__(self, stake: str, question: str) -> None:
        super().__init__()
        self._page = Text.assemble(
            f"{plain(stake)}\n\n",
            (f"{plain(question)}\n\n", "bold"),
            (f" {CONFIRM_KEY} ", "reverse"),
            " yes      any other key cancels",
        )

    def compose(self) -> ComposeResult:
        with titled_box("Change the swarm?"):
            yield Static(self._page)

    def on_mount(self) -> None:
        self.set_interval(OPEN_S, self._close)  # It repeats, because another dialog may be on top.

    def _close(self, is_yes: bool = False) -> None:
        if self.is_active:
            self.dismiss(is_yes)

    def on_key(self, event: events.Key) -> None:
        event.stop()
        if event.key == "y":
            self.query_one(Static).update(self._page + "\n\nHold Ctrl and press y: a plain y could be stray text.")
        else:
            self._close(event.key == CONFIRM_KEY)

    def on_click(self, event: events.Click) -> None:
        if event.chain == 1:  # The first half of a double click may have opened this question.
            self._close()
