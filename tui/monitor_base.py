"""State shared by the parts of the monitor's app: the swarm client, the current view and notifications."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import cast

from rich.segment import Segment
from textual.app import App
from textual.color import Color
from textual.filter import LineFilter
from textual.worker import Worker

from core.client.quote_reading import QuoteReader
from core.client.source import CycleSource
from core.model.spans import ROOT
from core.runtime.plain_text import without_controls
from core.runtime.session import SessionError
from tui.experiments import Experiments
from tui.messages import ChartTaken, LadderTaken, NotBack, Noted, TraceTaken
from tui.panel_screen import PanelScreen
from tui.session import SwarmClient
from tui.view import ProfileShown, View

NOTE_S = 5.0
NEWS_NS = 300_000_000
"""Behind a key's answer so much later news tells of what it brought: nodes push theirs ten times a second."""


class PlainLines(LineFilter):
    """Lets no control character of a symbol, an event or an answer reach the terminal, whatever widget shows it."""

    def apply(self, segments: list[Segment], background: Color) -> list[Segment]:
        if all(segment.text.isprintable() for segment in segments):
            return segments
        return [segment._replace(text=without_controls(segment.text).translate(_IN_A_LINE)) for segment in segments]


_IN_A_LINE = {ord("\n"): None, ord("\t"): None}


def said_of(error: Exception) -> str:
    """The sentence that an error was raised with for a person; of any other error its kind too."""
    return str(error) if isinstance(error, SessionError) else f"{type(error).__name__}: {error}"


class MonitorBase(App[bool]):
    """State and the few methods that actions need; `tui.app` puts the parts together."""

    def __init__(self, client: CycleSource, export_directory: Path, clock_ns: Callable[[], int]) -> None:
        super().__init__()
        self._plain_lines = PlainLines()
        self._client = client
        self.is_swarm = client.snapshot().program is None
        """False for a profiled program. Screens choose their panels by it, so it never changes."""
        self._export_directory = export_directory
        self._table_directory = export_directory
        self._clock_ns = clock_ns
        self._live: View
        """The view of the last tick."""
        self._frozen: View | None = None
        self._asked: list[str] = []
        self._press_order = asyncio.Lock()
        self._profiling = False
        self._pairing = False
        self._profile: ProfileShown | None = None
        self._trace = TraceTaken(None)
        self._trace_asked_ns = 0
        self._book = LadderTaken("", None)
        self._quotes_of, self._quotes = "", QuoteReader()
        self._book_asked_ns = 0
        self._chart = ChartTaken("", None)
        self._chart_asked_ns = 0
        self._asking_chart = False
        self._steps_a_column = 1
        self._asking_book = False
        self._heat_of = ROOT
        self._experiments: Experiments
        self._experiment_work: Worker[None] | None = None
        self._export_work: Worker[None] | None = None
        self._untold: list[str] = []
        """Where the swarm did not go back, and no screen has said so yet."""
        self._answered_ns: int | None = None
        """When the last toggle key was answered."""
        self._was_in_control = False
        """Whether this monitor was in control at the last tick."""
        self._note = ""
        self._note_until_ns = 0
        self.own_keys: dict[str, str] = {}
        """What stands on the screen for a key of one's own, by the action as panels write it."""

    def get_line_filters(self) -> Sequence[LineFilter]:
        return [*super().get_line_filters(), self._plain_lines]

    @property
    def front(self) -> PanelScreen | None:
        """The screen that is shown, whatever dialog lies over it."""
        return next((screen for screen in self.screen_stack if isinstance(screen, PanelScreen)), None)

    @property
    def source(self) -> CycleSource:
        return self._client

    @property
    def swarm(self) -> SwarmClient:
        """The source as a swarm. Only actions that `check_action` disables for a program may use it."""
        assert self.is_swarm
        return cast(SwarmClient, self._client)

    @property
    def note(self) -> str:
        """The answer to the last key, for some seconds."""
        return self._note if self._clock_ns() < self._note_until_ns else ""

    def shown(self) -> View:
        """What the panels show: the frozen view, or the live one."""
        return self._frozen or self._live

    def tick(self, at_once: bool = True) -> None:
        """Take one snapshot and draw it."""
        raise NotImplementedError

    def redraw(self) -> None:
        """Have a frame drawn soon."""
        self.tick()

    def action_show(self, mode: str) -> None:
        self.switch_mode(mode)
        self.call_after_refresh(self.redraw)

    @property
    def _may_export(self) -> bool:
        """A page of `tradetui serve` is anybody's: unless it controls the swarm, it writes nothing on the server."""
        return not (self.is_web and self._client.read_only)

    def _not_back(self, sentence: str) -> None:
        """Told on the screen, or by `settle` where there is none any more."""
        self._untold.append(sentence)
        self.post_message(NotBack(sentence))

    def on_not_back(self, message: NotBack) -> None:
        if message.sentence in self._untold:
            self._untold.remove(message.sentence)
        self.notify(message.sentence, title="toggles not restored", severity="error", timeout=60, markup=False)

    def _toggles_unknown(self) -> str:
        """Why the toggles on the screen may not be those that the keys before this one brought; empty if they are."""
        if self._asked:
            return f"no response to {self._asked[-1]} yet"
        since = self._live.snapshot.taken_ns
        if self._answered_ns is not None and since - self._answered_ns < NEWS_NS:
            return "the last toggle change is not confirmed yet"
        return ""

    def on_noted(self, message: Noted) -> None:
        self._say(message.sentence)

    def _say(self, note: str) -> None:
        self._note, self._note_until_ns = note, self._clock_ns() + int(NOTE_S * 1e9)
        self.redraw()
