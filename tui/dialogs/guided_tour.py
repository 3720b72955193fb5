"""The question before a guided tour."""

from __future__ import annotations

from typing import ClassVar, Final

from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.screen import ModalScreen
from textual.widgets import Static

from tui.widgets.panel import titled_box

QUESTION: Final = (
    "For about 80 s, the tour switches this swarm's optimisations, also to Raft, narrows its links for a while, and "
    "then kills its leader. The swarm keeps trading, and the session records all of it. The toggles and the links are "
    "restored afterwards."
)


class TourQuestion(ModalScreen[bool]):
    """Asks whether to start the tour. Only `y` confirms, so that a repeated key press cannot."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("y", "dismiss(True)", "start"),
        Binding("n,escape,q,enter", "dismiss(False)", "cancel"),
    ]

    def compose(self) -> ComposeResult:
        with titled_box("Run the tour on this session?", "y starts it · escape cancels"):
            yield Static(QUESTION)
