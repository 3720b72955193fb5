"""The prominent confirmation shown after the first press of a key that must be pressed twice."""

from __future__ import annotations

from typing import Final

from rich.text import Text
from textual import events
from textual.app import ComposeResult
from textual.containers import Vertical
from textual.screen import ModalScreen
from textual.widgets import Static

AGAIN_S: Final = 5.0
"""So long the second press counts."""
YES: Final = "y"
"""The second step of what has no key of its own."""
_LETTERS: Final = {
    "A": (" ███ ", "█   █", "█████", "█   █", "█   █"),
    "C": (" ████", "█    ", "█    ", "█    ", " ████"),
    "D": ("████ ", "█   █", "█   █", "█   █", "████ "),
    "E": ("█████", "█    ", "████ ", "█    ", "█████"),
    "H": ("█   █", "█   █", "█████", "█   █", "█   █"),
    "L": ("█    ", "█    ", "█    ", "█    ", "█████"),
    "M": ("█   █", "██ ██", "█ █ █", "█   █", "█   █"),
    "R": ("████ ", "█   █", "████ ", "█  █ ", "█   █"),
    "S": (" ████", "█    ", " ███ ", "    █", "████ "),
    "T": ("█████", "  █  ", "  █  ", "  █  ", "  █  "),
    "U": ("█   █", "█   █", "█   █", "█   █", " ███ "),
    "?": ("████ ", "    █", "  ██ ", "     ", "  █  "),
}


class AgainScreen(ModalScreen[None]):
    """Closes by any key, a click, or by itself. The second press is the app's, as the first one was."""

    def __init__(self, state: str, word: str, key: str, does: str) -> None:
        """state: what the second press makes of trading; word: in large letters; `does`: what the key does."""
        super().__init__()
        self.state = state
        self._key = key
        self._page = Text("\n".join("  ".join(row) for row in zip(*(_LETTERS[c] for c in word), strict=True)))
        self._page.append(f"\n\n{key} within {AGAIN_S:g} s: {does}\nany other key: cancel")

    def compose(self) -> ComposeResult:
        with Vertical(classes=f"-{self.state}"):
            yield Static(self._page)

    def on_mount(self) -> None:
        self.set_timer(AGAIN_S, self._close)

    def _close(self) -> None:
        if self.is_current:
            self.dismiss()

    def on_key(self, event: events.Key) -> None:
        event.stop()
        if self.is_current and event.key == self._key == YES:
            self.app.call_later(self.app.run_action, f"trading('{self.state}')")
        self._close()

    def on_click(self) -> None:
        self._close()
