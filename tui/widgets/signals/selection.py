"""The step and the instrument that the signals screen shows, and what is known of them. It does no I/O."""

from __future__ import annotations

from typing import Final, NamedTuple

from core.model.signals import InstrumentSignal, Missing, Outcome, Seek, SignalDetail, StepSignals
from tui.view import View

STEP_INTERVAL_NS: Final = 1_000_000_000
"""Interval between requests. A past step is requested again too, because its orders may end later."""


class StepRequest(NamedTuple):
    step: int | None
    """None for the latest step."""
    seek: Seek = Seek.AT_OR_BEFORE


LATEST: Final = StepRequest(None)


class Failure(NamedTuple):
    """A request that failed."""

    message: str


class SignalSelection:
    """The state that the panels of the signals screen share. `tui.actions.signals` fills it."""

    def __init__(self) -> None:
        self.request = LATEST
        self.symbol = ""
        self.step: StepSignals | None = None
        self.problem: Missing | Failure | None = None
        """Why the last request brought no step. After a failure, `step` is still the last one received."""
        self.uses_patterns = True
        self.has_sources = True
        """Whether a signal has several parts. Like `uses_patterns`, it outlasts a detail, to keep the layout still."""
        self.is_in_flight = False
        self._detail: SignalDetail | Missing | Failure | None = None
        self._detail_of: tuple[int, str] | None = None
        self._requested_ns: int | None = None
        self._frozen_ns: int | None = None
        self._unfinished_step: int | None = None

    @property
    def is_following(self) -> bool:
        return self.request.step is None

    @property
    def instrument(self) -> InstrumentSignal | None:
        return None if self.step is None else self.instrument_in(self.step)

    def instrument_in(self, step: StepSignals) -> InstrumentSignal:
        """Return the selected instrument, or else the first."""
        return next((each for each in step.instruments if each.symbol == self.symbol), step.instruments[0])

    @property
    def detail(self) -> SignalDetail | Missing | Failure | None:
        """What made the signal that is shown; None until the response arrives."""
        return None if self.step is None else self.detail_at(self.step)

    def detail_at(self, step: StepSignals) -> SignalDetail | Missing | Failure | None:
        is_current = self._detail_of == (step.step, self.instrument_in(step).symbol)
        return self._detail if is_current else None

    # -- moving through steps

    def go_to(self, request: StepRequest) -> None:
        self.request = request
        self._requested_ns = None

    def move(self, steps: int) -> bool:
        """Select the kept step that is `steps` later. Return False if the selection is already at that end."""
        if self.step is None:
            return False
        current = self.step.step if self.request.step is None else self.request.step
        if steps < 0 and current > self.step.first_step:
            self.go_to(StepRequest(max(self.step.first_step, current + steps)))
        elif steps > 0 and current < self.step.last_step:
            self.go_to(StepRequest(min(self.step.last_step, current + steps), Seek.AT_OR_AFTER))
        else:
            return False
        return True

    def notice_freeze(self, frozen: View | None, now_ns: int) -> None:
        """Hold the step of a newly frozen view, and follow the latest step again when the view is released."""
        frozen_ns = None if frozen is None else frozen.now_ns
        if frozen_ns == self._frozen_ns:
            return
        was_watched = self._frozen_ns is None and not self._is_older_than(2 * STEP_INTERVAL_NS, now_ns)
        self._frozen_ns = frozen_ns
        if frozen is None or not frozen.snapshot.cycles:
            self.go_to(LATEST)
        elif was_watched and self.step is not None:
            self.go_to(StepRequest(self.step.step))
        else:
            self.go_to(StepRequest(frozen.snapshot.cycles[-1].step))

    def notice_seek(self, frozen: View | None) -> None:
        """Show the latest step at a replay's new position."""
        self._frozen_ns = None if frozen is None else frozen.now_ns
        self.go_to(LATEST)

    # -- requests and responses

    def is_step_due(self, now_ns: int) -> bool:
        return self._is_older_than(STEP_INTERVAL_NS, now_ns)

    def _is_older_than(self, age_ns: int, now_ns: int) -> bool:
        return self._requested_ns is None or abs(now_ns - self._requested_ns) >= age_ns

    def note_request(self, now_ns: int) -> None:
        self._requested_ns = now_ns

    def defer_if_unfinished(self, latest: StepSignals) -> bool:
        """Return whether to show the step before `latest`. A step is deferred only once, because it may be stuck."""
        is_unfinished = any(each.trade.outcome is Outcome.UNDECIDED for each in latest.instruments)
        if not is_unfinished or latest.step in (latest.first_step, self._unfinished_step):
            return False
        self._unfinished_step = latest.step
        return True

    def receive_step(self, request: StepRequest, response: StepSignals | Missing | Failure) -> None:
        """Keep `response`, unless the user has moved on since `request`."""
        if request != self.request:
            return
        if isinstance(response, StepSignals):
            self.step = response
            self.problem = None
            if not self.is_following:
                self.request = StepRequest(response.step)
        else:
            self.problem = response
            if isinstance(response, Missing):
                self.step = None

    def receive_detail(self, step: int, symbol: str, response: SignalDetail | Missing | Failure) -> None:
        self._detail_of = (step, symbol)
        self._detail = response
        if isinstance(response, SignalDetail):
            self.uses_patterns = response.match is not None
            self.has_sources = len(response.contributions) > 1 or bool(response.news or response.memory)
