"""The key `T` and `tradetui tour`: tune the swarm with captions on the first screen, and end on the conclusion."""

from __future__ import annotations

from functools import partial
from typing import Final

from textual.worker import Worker

from core.model.text.plain_text import plain
from core.model.toggles import toggles_text
from core.observe.analysis.experiment_log import ExperimentState, to_dict
from core.observe.analysis.experiment_run import STOPPED_BY_HAND
from core.observe.analysis.results.measures import Figures
from core.observe.analysis.tuning.tuner import Tuner
from core.observe.client.swarm_facts import market_of
from core.observe.client.tuning import new_tuner, refusal, run_tuning
from core.observe.report.tuning_words import activity, answer_sentences, experiment_line
from tui.experiments import Experiments
from tui.monitor_base import MonitorBase, said_of
from tui.screens import CompareScreen, MonitorScreen
from tui.view import TuningProgress

ANSWERS_SHOWN_S: Final = 120.0


class TuningControl:
    """Runs at most one tuning at a time for a monitor."""

    def __init__(self, app: MonitorBase, experiments: Experiments) -> None:
        self._app = app
        self._experiments = experiments
        self._tuner: Tuner | None = None
        self._taken = 0
        """How many of the tuner's experiments have been passed to `_experiments`."""
        self.work: Worker[None] | None = None
        self.is_wanted = False
        """True while `tradetui tour` waits for the swarm's first cycle."""

    @property
    def is_running(self) -> bool:
        return self.work is not None and not self.work.is_finished

    def blocks_keys(self) -> bool:
        """Return whether a tuning is running, and if so, show a note that the key is ignored."""
        if self.is_running:
            self._app.say("ignored: the tuning sets the toggles until it has ended")
        return self.is_running

    def start(self, obstacle: str) -> None:
        """Start a tuning, unless the swarm must not be tuned or the monitor has an `obstacle`."""
        source = self._app.source
        if source.read_only:
            reason = "this monitor is read-only"
        elif not source.may_stop:  # a remote monitor cannot verify the venue
            reason = "the swarm runs on another machine, and may trade at an outside venue"
        else:
            reason = refusal(source.snapshot()) or obstacle
        if reason:
            sentence = f"{reason[0].upper()}{reason[1:]}."
            self._app.notify(sentence, title="cannot tune", severity="warning", timeout=15, markup=False)
            return
        snapshot = source.snapshot()
        self._tuner = new_tuner(snapshot, is_bot=market_of(snapshot) is not None)
        self._taken = 0
        self.work = self._app.start_work(partial(self._run, self._tuner), group="tuning")
        self._app.action_show(MonitorScreen.MODE)

    def stop(self) -> None:
        if self._tuner is not None:
            self._tuner.give_up(STOPPED_BY_HAND)

    def experiments(self) -> tuple[ExperimentState, ...]:
        """Return all of the session's experiments, oldest first, including the tuning's running one."""
        tuner = self._tuner
        if tuner is None:
            return self._experiments.states()
        self._experiments.take(to_dict(state) for state in tuner.experiments[self._taken :])
        self._taken = len(tuner.experiments)
        running = tuner.running
        return self._experiments.states() if running is None else (*self._experiments.states(), running)

    def progress(self) -> TuningProgress | None:
        tuner = self._tuner
        if tuner is None or not self.is_running:
            return None
        settings = {"first": tuner.first}
        if tuner.toggles_after != tuner.first:
            settings["best"] = tuner.toggles_after
        elif tuner.trial is not None:
            settings["trial"] = tuner.trial.after
        cycles = {name: tuner.schedule.cycles_under(toggles) for name, toggles in settings.items()}
        return TuningProgress(
            activities=tuple(map(plain, activity(tuner))),
            last_result=plain(experiment_line(tuner, tuner.experiments[-1])) if tuner.experiments else "",
            left_s=max(0.0, tuner.schedule.left_s),
            bars={name: Figures.of(each, crowded=1.0) for name, each in cycles.items() if each},
        )

    async def _run(self, tuner: Tuner) -> None:
        try:
            await run_tuning(self._app.source, tuner, self._app.warn_toggles_not_restored)
        except Exception as error:  # report any error and keep the monitor running
            self._app.notify(said_of(error), title="tuning failed", severity="error", timeout=15, markup=False)
            return
        lines = [*answer_sentences(tuner), f"The swarm now runs with {toggles_text(tuner.toggles_after)}."]
        self._app.notify("\n".join(lines), title="tuned · esc closes", timeout=ANSWERS_SHOWN_S, markup=False)
        # After a key, the user is doing something else; and switching screens would hide an open question.
        if not tuner.failure and self._app.screen is self._app.front:
            self._app.action_show(CompareScreen.MODE)
            if self._app.front is not None:
                self._app.front.show_tab("results")
