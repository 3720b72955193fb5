"""The keys `a` and `A`: set up, run and end an interleaved experiment."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from functools import cached_property, partial

from textual import work
from textual.worker import Worker, WorkerError

from core.analysis.designs import Design, chosen_design, pair_design
from core.analysis.experiment_log import ExperimentState, to_dict
from core.analysis.experiment_run import STOPPED_BY_HAND, run_experiment
from core.analysis.results.change import Change
from core.client.other_load import OwnLoadCheck, measuring_other_load
from core.model.program import ProgramState
from core.model.toggles import DtwKernel, Toggles, listed, name_of
from core.report.experiment_words import harm_of_keeping
from core.report.results.row_text import context_text
from tui.dialogs.experiment import ExperimentDialog, SwarmExperimentDialog, WorseFillsDialog
from tui.dialogs.new_code import after_warning, before_running, before_switching_to
from tui.dialogs.venue import ask_first, consensus_risk, switch_question
from tui.experiments import Started, plan_words, project
from tui.messages import ExperimentEnded, SettingKept
from tui.monitor_base import MonitorBase, said_of
from tui.screens import CompareScreen
from tui.view import View
from tui.widgets.toggles import preset_of

SETTLE_S = 30.0
"""How long to wait on exit for the toggles to be restored. A swarm without a quorum never restores them."""


class ExperimentActions(MonitorBase):
    """Runs one experiment at a time, and stores its result in the session."""

    def action_experiment(self, key: str = "") -> None:
        """Stop the running experiment or, if none is running, open the dialog that starts one. The dialog preselects
        the toggle `key`, or by default the toggle that was changed last."""
        if self._experiments.running is not None:
            ask_first(self, "Stop the experiment, and restore the toggles from before it?", self._end_experiment)
        elif obstacle := self._experiment_obstacle("a"):
            self._say(obstacle)
        elif not isinstance(self.screen, ExperimentDialog):
            live = self._live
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
            self.push_screen(dialog, partial(self._confirm_experiment, dialog))

    def _confirm_experiment(self, dialog: ExperimentDialog, keys: tuple[str, ...] | None) -> None:
        """Start the experiment that `dialog` chose, after a warning if it would run slow or unchecked code."""
        if not keys:
            return
        design = chosen_design(self._live.snapshot.toggles, keys, dialog.sides)
        start = partial(self._ask_to_run, design, partial(self._start_experiment, keys, dialog.sides))
        slow = [side for side in dialog.sides["d"] if side.dtw_kernel is DtwKernel.PYTHON]
        if "d" in keys and slow:
            before_switching_to(self, slow[0], start)
        else:
            after_warning(self, set(keys) - {"d"}, start)

    def _ask_to_run(self, design: Design, start: Callable[[], object]) -> None:
        snapshot = self._live.snapshot
        loop = snapshot.loop
        if len(design.cells) == 2:
            action = f"alternates “{loop.in_words(design.cells[0])}” and “{loop.in_words(design.cells[1])}”"
        else:
            action = f"keeps switching {listed([name_of(key, loop.switches) for key in design.keys])}"
        risk = consensus_risk(snapshot.toggles, *design.cells)
        ask_first(self, f"Start an experiment that {action} while the swarm trades?{risk}", start)

    def action_settle(self) -> None:
        """Start an experiment on the selected row of the results, or else on the last toggle change."""
        results = self._live.key_results
        row = self.front.selected_row if isinstance(self.front, CompareScreen) else None
        change = self._live.change
        if change is not None and change.context.condition is not results.context.condition:
            change = None
        if row is None and change is None:
            row = results.present_row
        if obstacle := self._experiment_obstacle("A"):
            self._say(obstacle)
        elif row is not None and row.context.condition is not results.context.condition:
            self._say(f"not started: that row was measured {context_text(row.context)}; press i to choose that first")
        elif row is not None and row.reference is not None:
            self._settle_pair(row.reference, row.toggles)
        elif row is not None and len(results.present.rows) > 1:
            self._say("nothing to settle in this row: select one with a key on screen 2")
        elif change is None:
            self._say("nothing to settle: press a toggle's key first, or a to choose an experiment")
        elif change.after != self._live.snapshot.toggles and not change.is_experiment:
            self._say("not started: no cycle has ended since the last key; press A again")
        else:
            self._settle_pair(change.before, change.after)

    def _settle_pair(self, before: Toggles, after: Toggles) -> None:
        start = partial(self._ask_to_run, pair_design(before, after), partial(self._start_settling, before, after))
        before_running(self, (before, after), start)

    def _experiment_obstacle(self, key: str) -> str:
        """Return why pressing `key` cannot start an experiment now, or an empty string."""
        program = self._live.snapshot.program
        if self._experiments.running is not None:
            return "an experiment is already running: press a to stop it"
        if self._client.read_only:
            return "no experiment started: read-only monitor"
        if self._profiling:
            return "cannot run an experiment while profiling"
        if not (self._live.started and self._live.snapshot.cycles_total):
            return "nothing to compare: no cycle has run yet"
        if not self._live.snapshot.loop.keys:
            return "nothing to compare: start the program with --try OLD=NEW"
        if program is not None and program.state is not ProgramState.RUNNING:
            return "no experiment started: the program is not running"
        if self._live.is_experiment_elsewhere:
            return "another operator's experiment is running: wait until it ends"
        if unknown := self._toggles_unknown():
            return f"not started: {unknown}; press {key} again"
        return ""

    def _start_settling(self, before: Toggles, after: Toggles) -> None:
        if obstacle := self._experiment_obstacle("A"):  # a warning may have been open for a while
            self._say(obstacle)
        else:
            self._launch_experiment(self._experiments.start_settling(self._live, before, self._clock_ns(), after=after))

    def _start_experiment(self, keys: tuple[str, ...], sides: Mapping[str, tuple[Toggles, Toggles]]) -> None:
        if obstacle := self._experiment_obstacle("a"):  # the palette can open over the dialog and change toggles
            self._say(obstacle)
        else:
            design = chosen_design(self._live.snapshot.toggles, keys, sides)
            self._launch_experiment(self._experiments.start_design(self._live, design, keys, self._clock_ns()))

    @cached_property
    def _own_load(self) -> OwnLoadCheck:
        return OwnLoadCheck(self._client)

    def _is_own_load(self, view: View) -> bool:
        """Return whether `view` shows an overload that the swarm causes itself. Measures only during an overload."""
        return view.overload_share is not None and self.is_swarm and self._own_load.is_alone(view.now_ns / 1e9)

    def _launch_experiment(self, started: Started) -> None:
        self._experiment_work = self._experiment(started)
        self.action_show("compare")
        if isinstance(self.front, CompareScreen):
            self.front.clear_selection()  # enter now belongs to the experiment

    @work(group="experiment", exclusive=True, exit_on_error=False)
    async def _experiment(self, started: Started) -> None:
        reason = ""
        try:
            with measuring_other_load(self._client, started.experiment):
                await run_experiment(self._client, started.experiment, self._warn_toggles_not_restored)
        except asyncio.CancelledError:
            if started.experiment.failure == STOPPED_BY_HAND and not started.is_stopped_by_hand:
                started.experiment.give_up("the monitor was closed")
            raise
        except Exception as error:  # report any error and keep the monitor running
            reason = said_of(error)
            started.experiment.give_up(reason)
        finally:
            try:
                self._client.keep_experiment(to_dict(self._experiments.end(self._clock_ns())))
            except OSError as error:
                reason = f"could not save the result in the session: {error}"
            if (accepted := started.experiment.accepted) is not None:
                self.post_message(SettingKept(started.experiment.design.restored, accepted))
            self.post_message(ExperimentEnded(reason or started.experiment.failure))

    def action_accept_experiment(self) -> None:
        """Switch to the setting that an experiment found to be significantly faster. This ends a running experiment
        early; if none is running, the last experiment's result is used."""
        running, last = self._experiments.running, self._live.experiment
        if running is None and last is not None and (faster := last.offers(self._live.snapshot.toggles)):
            self._after_fill_warning(last, faster, partial(self.action_switch_to, faster))
        elif running is None and self.front is not None and len(self._live.key_results.rows) > 1:
            self._say(self.front.lead_to_rows())
        elif running is None:
            self._say("no experiment is running: press a to start one")
        elif running.experiment.finished:
            self._say("the experiment is over: the toggles are being set")
        elif len(running.experiment.design.cells) != 2:
            self._say("several toggles are being compared: wait for the end, or press a to stop")
        elif (certain := running.experiment.certain) is not None:
            question = f"End the experiment, and keep {self._live.snapshot.loop.in_words(certain)}?"
            question += consensus_risk(running.experiment.design.restored, certain)
            accept = partial(ask_first, self, question, partial(self._accept, running, certain))
            self._after_fill_warning(running.state(), certain, accept)
        else:
            self._say("no significant difference yet")

    def action_switch_to(self, toggles: Toggles) -> None:
        """Set all toggles at once, as for a row of the results or an entry of the palette."""
        snapshot = self._client.snapshot()
        if self._client.read_only:
            self._say("not switched: read-only monitor")
        elif self._experiments.running is not None or self._pairing:
            self._say("not switched: an experiment or an A/B profile sets the toggles")
        elif toggles == snapshot.toggles:
            self._say("this setting is already running")
        else:
            question = switch_question(snapshot.toggles, toggles, snapshot.loop)
            before_switching_to(self, toggles, partial(ask_first, self, question, partial(self._keep, toggles)))

    def _after_fill_warning(self, state: ExperimentState, toggles: Toggles, keep: Callable[[], object]) -> None:
        """Call `keep`, but ask first if the experiment found that `toggles` delay or lose fills."""

        def answered(is_confirmed: bool | None) -> None:
            if is_confirmed:
                keep()

        if harm := harm_of_keeping(state, toggles):
            self.push_screen(WorseFillsDialog(harm), answered)
        else:
            keep()

    def _accept(self, started: Started, toggles: Toggles) -> None:
        if self._experiments.running is None:  # it ended while a warning was open
            self._keep(toggles)
        elif started.experiment.certain == toggles and started.experiment.accept():
            self._say(f"ending the experiment: keeping {self._live.snapshot.loop.in_words(toggles)}")
        else:
            self._say("nothing kept: the result changed meanwhile; press enter again")

    @work(group="keys", exit_on_error=False)
    async def _keep(self, toggles: Toggles) -> None:
        async with self._press_order:
            before = self._client.snapshot().toggles
            try:
                self._say(await self._client.set_toggles(toggles))
                self.post_message(SettingKept(before, toggles))
            except Exception as error:  # report any error and keep the monitor running
                self._say(said_of(error))

    def _end_experiment(self) -> None:
        if self._experiments.running is not None:
            self._experiments.running.is_stopped_by_hand = True
        if self._experiment_work is not None:
            self._experiment_work.cancel()
        self._say("ending the experiment: restoring the toggles")

    def on_experiment_ended(self, message: ExperimentEnded) -> None:
        is_shown = isinstance(self.front, CompareScreen)  # its panel also says why an experiment ended early
        is_unsaved = message.reason != self._experiments.states()[-1].failure
        if message.reason and (is_unsaved or not is_shown):
            self.notify(message.reason, title="experiment ended early", severity="warning", timeout=15, markup=False)
        elif not is_shown:
            self._say("the experiment has ended: screen 2 has its result")
        self.redraw()

    @property
    def unsettled(self) -> list[Worker[None]]:
        """The experiment and profile workers that are still using the swarm or restoring its toggles."""
        return [each for each in (self._experiment_work, self._export_work) if each and not each.is_finished]

    async def settle(self) -> list[str]:
        """Cancel the remaining workers after the UI has closed, and wait up to `SETTLE_S` for the toggles' restoration.

        Return the warnings to show if the toggles were not restored, or a profile was discarded.
        """
        works = self.unsettled
        for each in works:
            if not each.is_cancelled:  # Textual cancels them with the screen
                each.cancel()
        ends = [asyncio.ensure_future(_end(each)) for each in works]
        # Unlike `wait_for`, `asyncio.wait` cancels nothing on timeout; a cancelled worker would still run to its end.
        _, pending = await asyncio.wait(ends, timeout=SETTLE_S) if ends else ((), ())
        warnings = self._pending_warnings
        self._pending_warnings = []
        if self._profiling and self._export_work is not None and self._export_work.is_cancelled:
            warnings.append("the unfinished profile was discarded")
        if pending:
            warnings.append(f"the previous toggles were not restored within {SETTLE_S:g} s: check them")
        return warnings


def _suggested(change: Change | None) -> tuple[str, ...]:
    """Return the keys to preselect in the experiment dialog: that of the toggle that was changed last. If the last
    change applied a preset, return the key of the other preset."""
    if change is None or len(change.keys) < 2:
        return () if change is None else change.keys
    preset = preset_of(change.after)
    return () if preset is None else ("0",) if preset == "optimised" else ("9",)


async def _end(worker: Worker[None]) -> None:
    with contextlib.suppress(WorkerError):
        await worker.wait()
