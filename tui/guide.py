"""`T` and `tradetui tour`: starts and stops the guided tour, and shows its result."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from textual.worker import Worker

from core.analysis.tour import STEP_S, STEPS, Tour, TourError, refusal
from tui.dialogs.guide import StaircaseScreen, TourQuestion
from tui.messages import Noted
from tui.monitor_base import MonitorBase, said_of
from tui.view import TourLine


class Guide:
    """Runs at most one tour at a time for a monitor."""

    def __init__(self, app: MonitorBase, directory: Path, tell_not_restored: Callable[[str], None]) -> None:
        self._app, self._directory, self._tell_not_restored = app, directory, tell_not_restored
        self._tour: Tour | None = None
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
        step = STEPS[self._tour.number - 1]
        texts = ("Restoring the toggles…",) if self._tour.is_restoring else (step.explanation, step.brief)
        return TourLine(self._tour.number, len(STEPS), texts)

    def request(self, obstacle: Callable[[], str]) -> None:
        """Start the guided tour, after asking the user for confirmation unless the session is new. `obstacle()` returns
        the reason why no tour can start now, or an empty string."""

        def start(is_confirmed: bool | None) -> None:
            if is_confirmed and self._is_allowed(obstacle()):  # much can change while the question is open
                self._tour = Tour(self._app.swarm, self.step_s)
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
            await tour.run(self._tell_not_restored)
        except Exception as error:  # report any error and keep the monitor running
            reason = str(error) if isinstance(error, TourError) else said_of(error)
            self._app.notify(reason, title="tour ended early", severity="warning", timeout=15, markup=False)
        else:
            self._app.push_screen(StaircaseScreen(tour, self._app.shown(), self._directory))
