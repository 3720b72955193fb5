"""Whatever an operator does, each key has one result: on screen 1, on screen 2, in the export and in the report.

No verdict or advice contradicts the table of those results.
"""

from __future__ import annotations

import asyncio
import contextlib
import csv
import json
import random
import re
from dataclasses import replace
from math import inf, nan
from statistics import fmean
from types import SimpleNamespace

import pytest

from core.commands.research.experiment.running import lines_of
from core.model.conditions import Condition
from core.model.order_times import OrderTimes
from core.model.text.plain_text import duration_change
from core.model.toggles import changed_keys, pressed, word_of
from core.observe.analysis.conclusion import conclude
from core.observe.analysis.designs import toggle_design
from core.observe.analysis.experiment_log import state_of, to_dict
from core.observe.analysis.interleaved import InterleavedExperiment, Plan
from core.observe.analysis.what_if import Projection
from core.observe.recorder.recording import Moment, SessionRecording
from core.observe.report.document import document_of
from core.observe.report.evidence import read_evidence
from core.observe.report.layout import to_markdown
from core.observe.report.report import make_report
from core.observe.report.report import to_dict as report_values
from core.observe.report.results.conclusion import conclusion_text
from core.observe.report.results.document import results_values, write_results
from core.observe.report.results.row_text import ResultWords, speed_text
from core.session.store import Session
from tests.support.tiers import sized
from tests.support.tui.fixtures import FakeSession
from tui.experiments import Experiments
from tui.view import ViewBuilder
from tui.widgets.compare.results import ResultsPanel
from tui.widgets.overview.effect import EffectPanel

pytestmark = pytest.mark.slow
KEYS = "bsmopc09"
PLAN = Plan(block_cycles=4, warm_up_cycles=1, replicates_min=6, replicates_max=6, by_means=True)
KEPT_CYCLES = 40
"""The number of cycles that a snapshot holds."""
MS_PER_UNIT = {"µs": 1e-3, "ms": 1.0, "s": 1e3}
RESULT = re.compile(
    r"(?P<before>[\d.]+)(?: (?P<before_unit>µs|ms|s))? → (?P<after>[\d.]+) (?P<unit>µs|ms|s)[ !|]+"
    r"(?P<verdict>(?:(?P<factor>[\d.]+)× (?P<word>faster|slower)|unclear|no difference) "
    r"\((?P<low>[\d.]+)–(?P<high>[\d.]+)\))"
)


def results_in(lines):
    """Return the two times and the verdict of each line that states a gain, and check that the times give it."""
    found = []
    for match in filter(None, map(RESULT.search, lines)):
        before_ms = float(match["before"]) * MS_PER_UNIT[match["before_unit"] or match["unit"]]
        after_ms = float(match["after"]) * MS_PER_UNIT[match["unit"]]
        quotient = after_ms / before_ms if match["word"] == "slower" else before_ms / after_ms
        if match["factor"]:
            rounding = 0.5 * 10.0 ** -len(match["factor"].partition(".")[2])
            assert abs(quotient - float(match["factor"])) <= rounding + 0.011 * quotient, match[0]
        else:
            assert float(match["low"]) - 0.02 <= quotient <= float(match["high"]) + 0.02, match[0]
        found.append((before_ms, after_ms, match["verdict"]))
    return found


def is_same_result(first, second):
    """Return whether two results are equal, or describe opposite directions of one comparison."""
    if first[:2] != second[1::-1] or first[0] == first[1]:
        return first == second or first[0] == first[1] == second[0] == second[1]
    opposite = {"faster": "slower", "slower": "faster"}
    if "×" not in first[2]:
        return first[2].partition("(")[0] == second[2].partition("(")[0]
    return re.sub("faster|slower", lambda word: opposite[word[0]], first[2]) == second[2]


def drawn(panel, view):
    return ["".join(part.text for part in row) for row in panel.rows(view, 160, 400)]


class Sitting:
    """An invented swarm with its recording, and a monitor that an operator uses at random."""

    def __init__(self, folder, seed):
        self.random = random.Random(seed)
        self.session = Session(folder)
        self.session.settings_file.touch()
        self.swarm = FakeSession(seed)
        self.condition = Condition.NONE
        self.load = 1.0
        self.earlier_toggles = []
        self.cycles = []
        self.unrecorded = []
        self.stored = []
        self.running = ()
        self.builder = ViewBuilder()
        self.template = replace(self.swarm.snapshot(), orders=(), traced=None)
        self.run(30)

    def cycle(self):
        """Run a cycle. Asynchronous confirmation delays its fills, and a condition or load stretches it."""
        self.swarm.advance(1)
        record = self.swarm.cycles[-1]
        fill_ms = record.wall_ms * (4.0 if record.toggles.async_confirmation else 0.8)
        added_ms = 0.0
        if self.condition is not Condition.NONE:
            added_ms = 20.0 if record.toggles.parallel_orders else 120.0
        added_ms += (self.load - 1.0) * record.wall_ms
        self.swarm.now_ns += int(added_ms * 1e6)
        record = replace(
            record,
            wall_ms=record.wall_ms + added_ms,
            condition=self.condition,
            order_times=OrderTimes((fill_ms,) * record.orders_sent),
        )
        self.cycles.append(record)
        return record

    def snapshot(self):
        return replace(
            self.template,
            taken_ns=self.swarm.now_ns,
            toggles=self.swarm.toggles,
            condition=self.condition,
            cycles=tuple(self.cycles[-KEPT_CYCLES:]),
            cycles_total=len(self.cycles),
        )

    def look(self):
        experiments = (*Experiments(self.stored).states(), *self.running)
        return self.builder.update(self.snapshot(), self.swarm.now_ns, experiments)

    def push(self, fresh):
        self.unrecorded.append(Moment(self.snapshot(), tuple(fresh)))
        self.look()

    def run(self, count):
        while count:
            batch = min(count, self.random.randint(5, KEPT_CYCLES))
            self.push([self.cycle() for _ in range(batch)])
            count -= batch

    def wait(self):
        self.run(self.random.choice((1, 4, 12, 12, 40)))

    def press(self):
        self.earlier_toggles.append(self.swarm.toggles)
        self.swarm.press(self.random.choice(KEYS))
        self.wait()

    def undo(self):
        if self.earlier_toggles:
            self.swarm.toggles = self.earlier_toggles.pop()
        self.wait()

    def inject(self):
        self.condition = self.random.choice((Condition.NONE, Condition.REGION, Condition.SLOW_EXCHANGE))
        self.wait()

    def change_load(self):
        self.load = self.random.choice((1.0, 3.0, 10.0))
        self.wait()

    def experiment(self, *, is_own=True):
        """Run an experiment on one or two keys. The monitor learns of another client's only when it has ended."""
        original = self.swarm.toggles
        keys = self.random.sample("bpc", self.random.choice((1, 1, 2)))
        experiment = InterleavedExperiment(toggle_design(original, keys), PLAN)
        about = (experiment, Projection(nan, ""), (), self.swarm.now_ns)
        self.running = (state_of(*about),) if is_own else ()
        while not experiment.finished:
            fresh = []
            while not experiment.finished and len(fresh) < KEPT_CYCLES:
                self.swarm.toggles = experiment.wanted
                fresh.append(self.cycle())
                experiment.observe(fresh[-1])
            self.push(fresh)
        self.swarm.toggles = original
        self.running = ()
        self.stored.append(to_dict(state_of(*about, self.swarm.now_ns)))
        self.run(12)
        if not is_own:
            self.read_recording()

    def foreign_experiment(self):
        self.experiment(is_own=False)

    def attach(self):
        watched = self.look().key_results
        self.builder = ViewBuilder()
        self.look()
        self.read_recording()
        assert self.look().key_results == watched

    def read_recording(self):
        self.write_session()
        asyncio.run(self.builder.results.complete(SimpleNamespace(session=self.session)))

    def write_session(self):
        with contextlib.closing(SessionRecording(self.session.recording_file)) as recording:
            if self.unrecorded:
                recording.append(self.unrecorded)
        self.unrecorded = []
        self.session.experiments_file.write_text("".join(json.dumps(each) + "\n" for each in self.stored), "utf-8")


def check_monitor_and_export(sitting, view, folder):
    """Return the results that screen 2 states, after comparing them with screen 1 and the export."""
    results = view.key_results
    table = results_in(line for line in drawn(ResultsPanel(), view) if "“" not in line and "cycles/s" not in line)
    measured = [row for row in results.rows if row.gain and row.gain.interval]
    assert len(table) == len(measured)
    for each in results.tables:
        settings = [row.toggles for row in each.rows if not row.is_continuation]
        assert len(set(settings)) == len(settings)

    first_screen = drawn(EffectPanel(), view)
    assert not (table and "No change to compare yet" in first_screen[0])
    last_key = results_in(line for line in first_screen if line.startswith("whole cycle"))
    assert bool(last_key) == (results.newest_row in measured)
    if last_key:
        assert is_same_result(last_key[0], table[measured.index(results.newest_row)])
        if view.change.after == results.newest_row.toggles:
            assert results.newest_row.gain.harm in first_screen[0].lower()

    folder.mkdir()
    write_results(folder, results, view.snapshot.loop, ())
    if table:
        assert results_in((folder / "results.md").read_text("utf-8").splitlines()) == table
        for row in csv.DictReader((folder / "results.csv").read_text("utf-8").splitlines()):
            check_against_cycles(row, sitting.cycles)
    return table


def check_against_cycles(row, cycles):
    if row["ratio"]:
        assert float(row["ratio"]) == pytest.approx(float(row["reference_ms"]) / float(row["cycle_ms"]))
    if row["basis"] == "before/after":
        for time, side in (("cycle_ms", ""), ("reference_ms", "reference_")):
            compared = cycles[int(row[f"{side}first_cycle"]) - 1 : int(row[f"{side}last_cycle"])]
            assert float(row[time]) == pytest.approx(fmean(each.wall_ms for each in compared))
            assert {(each.toggles, each.condition) for each in compared} == {(compared[0].toggles, row["condition"])}


@pytest.mark.parametrize("seed", range(sized(2, full=40)))
def test_every_view_states_the_same_results_and_none_disappears(seed, tmp_path):
    sitting = Sitting(tmp_path, seed)
    rare = [sitting.experiment, sitting.foreign_experiment, sitting.attach]
    steps = [*[sitting.press] * 7, *[sitting.undo, sitting.inject] * 2, *rare] * sized(1, full=3)
    sitting.random.shuffle(steps)
    known = set()
    for number, step in enumerate(steps):
        experiments = len(sitting.stored)
        step()
        view = sitting.look()
        table = check_monitor_and_export(sitting, view, tmp_path / f"export-{number}")
        rows = (row for row in view.key_results.rows if row.gain and row.gain.interval)
        measured = {(row.context, frozenset((row.reference, row.toggles))) for row in rows}
        assert known <= measured
        known = measured
        if len(sitting.stored) > experiments and len(view.experiment.cells) == 2:
            printed = lines_of(view.experiment)[0]
            gain = view.change.gain
            assert speed_text(gain) in printed
            assert duration_change(gain.before.cycle_ms, gain.after.cycle_ms) in printed

    sitting.write_session()
    report = make_report(read_evidence(sitting.session), {})
    assert report.evidence.results == view.key_results
    page = [line for line in to_markdown(document_of(report)).splitlines() if line.startswith("|")]
    assert set() < set(results_in(page)) <= set(table)
    stated = conclusion_text(report.evidence.conclusion, view.snapshot.loop)
    screen = " ".join(drawn(ResultsPanel(), view))
    assert all(each[1:] in screen for each in (stated.total, stated.keys, stated.bottleneck))
    assert report_values(report)["results"] == results_values(view.key_results, view.snapshot.loop)
    assert len(table) >= 3


def check_conclusion(conclusion):
    total = conclusion.total
    assert (total is None) == (conclusion.first == conclusion.last)
    if total is not None and total.interval is not None:
        assert total.interval.ratio == pytest.approx(total.before.cycle_ms / total.after.cycle_ms)
    keys = [key for row in conclusion.keys for key in row.keys]
    assert len(set(keys)) == len(keys)
    assert set(keys) <= set(changed_keys(conclusion.first, conclusion.last))


def check_load_warning(table, loop):
    words = ResultWords(table, loop)
    times_ms = {}
    for row in table.rows:
        if row.gain and row.gain.basis != "factorial":
            times_ms.setdefault(row.reference, []).append(row.gain.before.cycle_ms)
            times_ms.setdefault(row.toggles, []).append(row.gain.after.cycle_ms)
    if any(max(each) > 1.5 * min(each) for each in times_ms.values()):
        assert "The load changed" in " ".join(words.warnings())


def is_measured(table, toggles, key):
    """Return whether some row has an interval for the values between which `key` switches."""
    after = pressed(toggles, key)
    keys = changed_keys(toggles, after)

    def values(*settings):
        return {tuple(word_of(setting, each) for each in keys) for setting in settings}

    rows = (row for row in table.rows if row.keys == keys and row.gain and row.gain.interval)
    return any(values(row.reference, row.toggles) == values(toggles, after) for row in rows)


def check_advice(report):
    evidence = report.evidence
    table = next((each for each in evidence.results.tables if each.context.condition is evidence.condition), None)
    values = report_values(report)
    for each in values["keys_to_try"] if table else ():
        assert not is_measured(table, evidence.toggles, each["key"])
    limits = {each["key"]: each["projected"] or inf for each in values["optimisations"]}
    for each in values["keys_to_try"]:
        assert each["goal"] != "cycle time" or each["gain"] <= limits.get(each["key"], inf)


@pytest.mark.parametrize("seed", range(sized(4, full=60)))
def test_no_verdict_or_advice_contradicts_its_table(seed, tmp_path):
    sitting = Sitting(tmp_path, seed)
    steps = [*[sitting.press] * 9, *[sitting.undo, sitting.change_load] * 2, sitting.inject, sitting.experiment]
    sitting.random.shuffle(steps)
    for step in steps:
        step()
        view = sitting.look()
        results = view.key_results
        for table in results.tables:
            check_load_warning(table, view.snapshot.loop)
        check_conclusion(conclude(results, view.snapshot))
        screen = " ".join(drawn(ResultsPanel(), view))
        for key in re.findall(r"Next: press (\w)", screen):
            row = results.present.measurement_of(view.snapshot.toggles, pressed(view.snapshot.toggles, key))
            assert row is None or row.clear_ratio > 1.0 or row.gain.are_fills_sooner
    sitting.write_session()
    check_advice(make_report(read_evidence(sitting.session), {}))
