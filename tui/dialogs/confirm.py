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
"""How long the dialog waits for the confirming key."""
YES: Final = "y"
"""The confirming key for a command that was chosen from the palette."""
_LETTERS: Final = {
    "A": (" ███ ", "█   █", "█████", "█   █", "█   █"),
    "C": (" ████", "█    ", "█    ", "█    ", " ████"),
    "D": ("████ ", "█   █", "█   █", "█   █", "████ "),
    "E": ("█████", "█    ", "████ ", "█    ", "█████"),
    "O": (" ███ ", "█   █", "█   █", "█   █", " ███ "),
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
    """Asks to confirm a change of the trading state. Any key, a click or a timeout closes it.

    A second `K` or `R` is handled by the app's own binding, like the first.
    """

    def __init__(self, state: str, word: str, key: str, does: str) -> None:
        """`state` is the trading state to confirm, `word` the headline, and `does` describes what `key` will do."""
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
