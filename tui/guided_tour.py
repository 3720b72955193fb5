"""`T` and `tradetui tour`: starts and stops the guided tour, which ends on the table of results."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from textual.worker import Worker

from core.observe.analysis.tour import POLL_S, STEP_S, STEPS, Step, Tour, TourError, refusal
from tui.dialogs.guided_tour import TourQuestion
from tui.messages import Noted
from tui.monitor_base import MonitorBase, said_of
from tui.screens import CompareScreen, SwarmScreen
from tui.view import TourLine


class Visit(NamedTuple):
    """Another screen that the tour shows after a step."""

    screen: str
    step_share: float
    """The length of the visit, as a share of the length of a step."""
    explanation: str
    brief: str
    """The explanation for a window of 80 columns."""


_LAST_BYZANTINE, _FIRST_RAFT, _ALL_ON = STEPS[2:5]
VISITS: Final = {
    _LAST_BYZANTINE: Visit(
        screen="swarm",
        step_share=0.4,
        explanation="Screen 3 shows one real Byzantine vote. Count the trips between the leader and the other nodes.",
        brief="Screen 3 shows one real Byzantine vote. Count the trips.",
    ),
    _FIRST_RAFT: Visit(
        screen="swarm",
        step_share=0.6,
        explanation="Screen 3 again: a Raft vote below the Byzantine vote, on the same scale.",
        brief="Screen 3: a Raft vote below the Byzantine vote, on the same scale.",
    ),
    _ALL_ON: Visit(
        screen="signals",
        step_share=0.6,
        explanation="Screen 7 shows what the strategy wanted, why it traded or did not, and which limit is nearest.",
        brief="Screen 7 shows why the swarm traded, and which limit is nearest.",
    ),
}


class _VisitingTour(Tour):
    """A tour that shows other screens between its steps."""

    def __init__(self, app: MonitorBase, step_s: float) -> None:
        super().__init__(app.swarm, step_s)
        self._app = app
        self.visit: Visit | None = None

    async def _after(self, step: Step) -> None:
        visit = VISITS.get(step)
        if visit is None or not self._is_showing("monitor"):
            return
        self.visit = visit
        self._app.action_show(visit.screen)
        if isinstance(self._app.front, SwarmScreen):
            self._app.front.show_tab("vote")
        await self._stay(visit.step_share * self._step_s)
        self.visit = None
        if self._is_showing(visit.screen):
            self._app.action_show("monitor")

    def _is_showing(self, screen: str) -> bool:
        """Return whether `screen` is on top. The tour never takes the user away from another screen or a dialog."""
        return self._app.current_mode == screen and self._app.screen is self._app.front

    async def _stay(self, duration_s: float) -> None:
        end_s = time.monotonic() + duration_s
        toggles = self._swarm.cycles[-1].toggles
        while True:
            await asyncio.sleep(POLL_S)
            if reason := refusal(self._swarm.snapshot()):
                raise TourError(reason)
            if self._swarm.cycles[-1].toggles != toggles:
                raise TourError("another operator changed the toggles")
            if time.monotonic() >= end_s:
                return


class GuidedTour:
    """Runs at most one tour at a time for a monitor."""

    def __init__(self, app: MonitorBase) -> None:
        self._app = app
        self._tour: _VisitingTour | None = None
        self.work: Worker[None] | None = None
        self.step_s = STEP_S
        self.is_new_session = False
        """True if this command created the session; a tour of any other session is confirmed first."""
        self.is_wanted = False
        """True while a tour waits for the swarm's first cycle."""

    @property
    def is_running(self) -> bool:
        return self.work is not None and not self.work.is_finished

    @property
    def line(self) -> TourLine | None:
        if self._tour is None or not self.is_running:
            return None
        step = self._tour.visit or STEPS[self._tour.number - 1]
        texts = ("Restoring the toggles…",) if self._tour.is_restoring else (step.explanation, step.brief)
        return TourLine(self._tour.number, len(STEPS), texts)

    def blocks_keys(self) -> bool:
        """Return whether a tour is running, and if so, show a note that the key is ignored."""
        if self.is_running:
            self._app.say("ignored: the tour is running; escape stops it")
        return self.is_running

    def request(self, obstacle: Callable[[], str]) -> None:
        """Start the guided tour, after asking the user for confirmation unless the session is new. `obstacle()` returns
        the reason why no tour can start now, or an empty string."""

        def start(is_confirmed: bool | None) -> None:
            if is_confirmed and self._is_allowed(obstacle()):  # much can change while the question is open
                self._tour = _VisitingTour(self._app, self.step_s)
                self.work = self._app.run_worker(self._run(self._tour), group="tour", exit_on_error=False)
                self._app.action_show("monitor")

        if self.is_new_session:
            start(True)
        elif self._is_allowed(obstacle()) and not isinstance(self._app.screen, TourQuestion):
            self._app.push_screen(TourQuestion(), start)

    def _is_allowed(self, obstacle: str) -> bool:
        source = self._app.source
        if source.read_only:
            reason = "this monitor is read-only"
        elif not source.may_stop:  # a remote monitor cannot verify the venue or kill the leader
            reason = "the swarm runs on another machine, and may trade at an outside venue"
        else:
            reason = refusal(source.snapshot()) or obstacle
        if reason:
            self._app.notify(
                f"{reason[0].upper()}{reason[1:]}.", title="no tour", severity="warning", timeout=15, markup=False
            )
        return not (reason or self.is_running)

    def stop(self) -> None:
        if self.work is not None and not self.work.is_cancelled:
            self.work.cancel()
            self._app.post_message(Noted("tour stopped: restoring the toggles"))

    async def _run(self, tour: Tour) -> None:
        try:
            await tour.run(self._app.warn_toggles_not_restored)
        except Exception as error:  # report any error and keep the monitor running
            reason = str(error) if isinstance(error, TourError) else said_of(error)
            self._app.notify(reason, title="tour ended early", severity="warning", timeout=15, markup=False)
        else:
            self._show_results()
            self._app.notify(tour.ending, title="the tour has ended", timeout=10, markup=False)

    def _show_results(self) -> None:
        if self._app.screen is not self._app.front:  # switching would hide an open question
            self._app.post_message(Noted("the tour's results are on screen 2"))
            return
        self._app.action_show(CompareScreen.MODE)
        if self._app.front is not None:
            self._app.front.show_tab("results")
