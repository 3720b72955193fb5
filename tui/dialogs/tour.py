"""A one-page introduction, opened from the palette and at the first start of `tradetui profile`."""

from __future__ import annotations

from rich.text import Text
from textual import events
from textual.app import ComposeResult
from textual.screen import ModalScreen
from textual.widgets import Static

from tui import help_program
from tui.widgets.panel import titled_box

PAGE = (
    ("Top", "the slowest stage, and the key to try next"),
    ("Middle", "the time of each stage, the optimisations, and what the last key did"),
    ("Bottom", "settings and faults that affect the figures"),
    ("", ""),
    ("T", "find the best setting, in at most three minutes"),
    ("b s m …", "switch one optimisation while the swarm trades"),
    ("9 0", "all optimisations on, all off"),
    ("a", "run an experiment: measure whether a toggle helps"),
    ("1-7", "screens: monitor, compare, swarm, orders, profile, cycle, signals"),
    ("↓ enter", "select a row and show its details"),
    ("f", "inject a fault into a node and watch the others cope"),
    ("K", "kill switch, pressed twice: no further order is sent"),
    ("?", "every span and key in plain words; ^p finds commands by name"),
    ("q", "quit; trading continues unless you stop the swarm"),
)
KEY_CELLS = 7


class TourScreen(ModalScreen[None]):
    """The one-page introduction. Any key or click closes it; `?` also opens the help."""

    def __init__(self, *, is_swarm: bool = True) -> None:
        super().__init__()
        self._is_swarm = is_swarm

    def compose(self) -> ComposeResult:
        with titled_box("tradetui, in one screen", "any key closes this, ? opens the help"):
            yield Static(_page(self._is_swarm))

    def on_key(self, event: events.Key) -> None:
        event.stop()
        self.dismiss()
        if event.key == "question_mark":
            self.app.call_later(self.app.run_action, "app.help")

    def on_click(self) -> None:
        self.dismiss()


def _page(is_swarm: bool) -> Text:
    page = Text("Real prices, real processes, real votes: nothing here is made up.\n\n" if is_swarm else "\n")
    for key, meaning in PAGE if is_swarm else help_program.TOUR:
        page.append(f" {key:<{KEY_CELLS}} ", "bold")
        page.append(f"{meaning}\n")
    return page
