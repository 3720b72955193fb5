"""The keys `a` and `A`: set up, run and end an interleaved experiment."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial

from textual.worker import Worker

from core.model.program import ProgramState
from core.model.toggles import DtwKernel, Toggles, listed, name_of
from core.observe.analysis.designs import Design, chosen_design, pair_design
from core.observe.analysis.experiment_log import ExperimentState, to_dict
from core.observe.analysis.experiment_run import STOPPED_BY_HAND, run_experiment
from core.observe.analysis.results.change import Change
from core.observe.client.other_load import measuring_other_load
from core.observe.report.experiment_words import harm_of_keeping
from core.observe.report.results.row_text import context_text
from tui.actions.pending_keys import PendingKeys
from tui.actions.profile import ProfileControl
from tui.actions.toggles import ToggleControl
from tui.actions.tuning import TuningControl
from tui.dialogs.experiment import ExperimentDialog, SwarmExperimentDialog, WorseFillsDialog
from tui.dialogs.new_code import act_if_confirmed, after_warning, before_running, before_switching_to
from tui.dialogs.venue import ask_first, consensus_risk
from tui.experiments import Experiments, Started, plan_words, project
from tui.monitor_base import MonitorBase, said_of
from tui.screens import CompareScreen
from tui.widgets.toggles import preset_of


class ExperimentControl:
    """Runs one experiment at a time, and stores its result in the session."""

    def __init__(
        self,
        app: MonitorBase,
        experiments: Experiments,
        *,
        pending: PendingKeys,
        toggles: ToggleControl,
        profiles: ProfileControl,
        tuning: TuningControl,
    ) -> None:
        self._app = app
        self._experiments = experiments
        self._pending = pending
        self._toggles = toggles
        self._profiles = profiles
        self._tuning = tuning
        self.work: Worker[None] | None = None

    def start_or_stop(self, key: str = "") -> None:
        """Stop the running experiment or, if none is running, open the dialog that starts one. The dialog preselects
        the toggle `key`, or by default the toggle that was changed last."""
        if self._tuning.blocks_keys():
            return
        if self._experiments.running is not None:
            ask_first(self._app, "Stop the experiment, and restore the toggles from before it?", self._end_experiment)
        elif obstacle := self._experiment_obstacle("a"):
            self._app.say(obstacle)
        elif not isinstance(self._app.screen, ExperimentDialog):
            live = self._app.live
            chosen = (key,) if key else _suggested(live.change)
            loop = live.snapshot.loop
            dialog: ExperimentDialog
            if loop.is_swarm:
                dialog = SwarmExperimentDialog(live, chosen)
            else:
                dialog = ExperimentDialog(
                    live.snapshot.toggles,
                    chosen or loop.keys[:1],
                    project=partial(project, live),
                    switches=loop.switches,
                    describe=partial(plan_words, live),
                )
            self._app.push_screen(dialog, partial(self._confirm_experiment, dialog))

    def _confirm_experiment(self, dialog: ExperimentDialog, keys: tuple[str, ...] | None) -> None:
        """Start the experiment that `dialog` chose, after a warning if it would run slow or unchecked code."""
        if not keys:
            return
        design = chosen_design(self._app.live.snapshot.toggles, keys, dialog.sides)
        start = partial(self._ask_to_run, design, partial(self._start_experiment, keys, dialog.sides))
        slow = [side for side in dialog.sides["d"] if side.dtw_kernel is DtwKernel.PYTHON]
        if "d" in keys and slow:
            before_switching_to(self._app, slow[0], start)
        else:
            after_warning(self._app, set(keys) - {"d"}, start)

    def _ask_to_run(self, design: Design, start: Callable[[], object]) -> None:
        snapshot = self._app.live.snapshot
        loop = snapshot.loop
        if len(design.cells) == 2:
            action = f"alternates “{loop.in_words(design.cells[0])}” and “{loop.in_words(design.cells[1])}”"
        else:
            action = f"keeps switching {listed([name_of(key, loop.switches) for key in design.keys])}"
        risk = consensus_risk(snapshot.toggles, *design.cells)
        ask_first(self._app, f"Start an experiment that {action} while the swarm trades?{risk}", start)

    def settle(self) -> None:
        """Start an experiment on the selected row of the results, or else on the last toggle change."""
        if self._tuning.blocks_keys():
            return
        results = self._app.live.key_results
        row = self._app.front.selected_row if isinstance(self._app.front, CompareScreen) else None
        change = self._app.live.change
        if change is not None and change.context.condition is not results.context.condition:
            change = None
        if row is None and change is None:
            row = results.present_row
        if obstacle := self._experiment_obstacle("A"):
            self._app.say(obstacle)
        elif row is not None and row.context.condition is not results.context.condition:
            self._app.say(
                f"not started: that row was measured {context_text(row.context)}; press i to choose that first"
            )
        elif row is not None and row.reference is not None:
            self._settle_pair(row.reference, row.toggles)
        elif row is not None and len(results.present.rows) > 1:
            self._app.say("nothing to settle in this row: select one with a key on screen 2")
        elif change is None:
            self._app.say("nothing to settle: press a toggle's key first, or a to choose an experiment")
        elif change.after != self._app.live.snapshot.toggles and not change.is_experiment:
            self._app.say("not started: no cycle has ended since the last key; press A again")
        else:
            self._settle_pair(change.before, change.after)

    def _settle_pair(self, before: Toggles, after: Toggles) -> None:
        start = partial(self._ask_to_run, pair_design(before, after), partial(self._start_settling, before, after))
        before_running(self._app, (before, after), start)

    def _experiment_obstacle(self, key: str) -> str:
        """Return why pressing `key` cannot start an experiment now, or an empty string."""
        program = self._app.live.snapshot.program
        if self._experiments.running is not None:
            return "an experiment is already running: press a to stop it"
        if self._app.source.read_only:
            return "no experiment started: read-only monitor"
        if self._profiles.is_running:
            return "cannot run an experiment while profiling"
        if not (self._app.live.started and self._app.live.snapshot.cycles_total):
            return "nothing to compare: no cycle has run yet"
        if not self._app.live.snapshot.loop.keys:
            return "nothing to compare: start the program with --try OLD=NEW"
        if program is not None and program.state is not ProgramState.RUNNING:
            return "no experiment started: the program is not running"
        if self._app.live.is_experiment_elsewhere:
            return "another operator's experiment is running: wait until it ends"
        if unknown := self._pending.why_unknown(self._app.live):
            return f"not started: {unknown}; press {key} again"
        return ""

    def _start_settling(self, before: Toggles, after: Toggles) -> None:
        if obstacle := self._experiment_obstacle("A"):  # a warning may have been open for a while
            self._app.say(obstacle)
        else:
            self._launch_experiment(
                self._experiments.start_settling(self._app.live, before, self._app.clock_ns(), after=after)
            )

    def _start_experiment(self, keys: tuple[str, ...], sides: Mapping[str, tuple[Toggles, Toggles]]) -> None:
        if obstacle := self._experiment_obstacle("a"):  # the palette can open over the dialog and change toggles
            self._app.say(obstacle)
        else:
            self._launch_experiment(self._experiments.start(self._app.live, keys, self._app.clock_ns(), sides))

    def _launch_experiment(self, started: Started) -> None:
        self.work = self._app.run_worker(
            partial(self._experiment, started), group="experiment", exclusive=True, exit_on_error=False
        )
        self._app.action_show("compare")
        if isinstance(self._app.front, CompareScreen):
            self._app.front.clear_selection()  # enter now belongs to the experiment

    async def _experiment(self, started: Started) -> None:
        reason = ""
        try:
            with measuring_other_load(self._app.source, started.experiment):
                await run_experiment(self._app.source, started.experiment, self._app.warn_toggles_not_restored)
        except asyncio.CancelledError:
            if started.experiment.failure == STOPPED_BY_HAND and not started.is_stopped_by_hand:
                started.experiment.give_up("the monitor was closed")
            raise
        except Exception as error:  # report any error and keep the monitor running
            reason = said_of(error)
            started.experiment.give_up(reason)
        finally:
            try:
                self._app.source.keep_experiment(to_dict(self._experiments.end(self._app.clock_ns())))
            except OSError as error:
                reason = f"could not save the result in the session: {error}"
            if (accepted := started.experiment.accepted) is not None:
                self._app.call_later(self._toggles.undo_stack.add, started.experiment.design.restored, accepted)
            self._app.call_later(self._ended, reason or started.experiment.failure)

    def accept(self) -> None:
        """Switch to the setting that an experiment found to be significantly faster. This ends a running experiment
        early; if none is running, the last experiment's result is used."""
        if self._tuning.blocks_keys():
            return
        running, last = self._experiments.running, self._app.live.experiment
        if running is None and last is not None and (faster := last.offers(self._app.live.snapshot.toggles)):
            self._after_fill_warning(last, faster, partial(self._toggles.switch_to, faster))
        elif running is None and self._app.front is not None and len(self._app.live.key_results.rows) > 1:
            self._app.say(self._app.front.lead_to_rows())
        elif running is None:
            self._app.say("no experiment is running: press a to start one")
        elif running.experiment.finished:
            self._app.say("the experiment is over: the toggles are being set")
        elif len(running.experiment.design.cells) != 2:
            self._app.say("several toggles are being compared: wait for the end, or press a to stop")
        elif (certain := running.experiment.certain) is not None:
            question = f"End the experiment, and keep {self._app.live.snapshot.loop.in_words(certain)}?"
            question += consensus_risk(running.experiment.design.restored, certain)
            accept = partial(ask_first, self._app, question, partial(self._accept, running, certain))
            self._after_fill_warning(running.state(), certain, accept)
        else:
            self._app.say("no significant difference yet")

    def _after_fill_warning(self, state: ExperimentState, toggles: Toggles, keep: Callable[[], object]) -> None:
        """Call `keep`, but ask first if the experiment found that `toggles` delay or lose fills."""
        harm = harm_of_keeping(state, toggles)
        act_if_confirmed(self._app, WorseFillsDialog(harm) if harm else None, keep)

    def _accept(self, started: Started, toggles: Toggles) -> None:
        if self._experiments.running is None:  # it ended while a warning was open
            self._toggles.keep(toggles)
        elif started.experiment.certain == toggles and started.experiment.accept():
            self._app.say(f"ending the experiment: keeping {self._app.live.snapshot.loop.in_words(toggles)}")
        else:
            self._app.say("nothing kept: the result changed meanwhile; press enter again")

    def _end_experiment(self) -> None:
        if self._experiments.running is not None:
            self._experiments.running.is_stopped_by_hand = True
        if self.work is not None:
            self.work.cancel()
        self._app.say("ending the experiment: restoring the toggles")

    def _ended(self, reason: str) -> None:
        """Report the end. `reason` says why the experiment failed or was stopped, and is empty otherwise."""
        is_shown = isinstance(self._app.front, CompareScreen)  # its panel also says why an experiment ended early
        is_unsaved = reason != self._experiments.states()[-1].failure
        if reason and (is_unsaved or not is_shown):
            self._app.notify(reason, title="experiment ended early", severity="warning", timeout=15, markup=False)
        elif not is_shown:
            self._app.say("the experiment has ended: screen 2 has its result")
        self._app.redraw()


def _suggested(change: Change | None) -> tuple[str, ...]:
    """Return the keys to preselect in the experiment dialog: that of the toggle that was changed last. If the last
    change applied a preset, return the key of the other preset."""
    if change is None or len(change.keys) < 2:
        return () if change is None else change.keys
    preset = preset_of(change.after)
    return () if preset is None else ("0",) if preset == "optimised" else ("9",)
