"""Warns that a start command opened an existing swarm, whose market or account is not the requested one."""

from __future__ import annotations

from typing import ClassVar

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.screen import ModalScreen
from textual.widgets import Static

from tui.widgets.panel import titled_box


class OtherSwarmDialog(ModalScreen[None]):
    """Covers the monitor until the user closes the warning."""

    BINDINGS: ClassVar[list[BindingType]] = [Binding("enter,escape,q", "dismiss", "close")]

    def __init__(self, warning: str) -> None:
        super().__init__()
        self._warning = warning

    def compose(self) -> ComposeResult:
        with titled_box("No new swarm was started", "enter shows the existing swarm"):
            yield Static(Text(self._warning))
