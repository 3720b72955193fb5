"""Which gains the table of results states, and how often its intervals are right on real noise."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from core.model.conditions import Condition
from core.model.toggles import BASELINE, parse_toggles, pressed
from core.observe.analysis.designs import pair_design, toggle_design
from core.observe.analysis.results.change import Context
from core.observe.analysis.results.log import REDUCING, ResultLog, disturbances_of
from core.observe.analysis.results.measures import Basis
from core.observe.analysis.results.table import build_results
from core.observe.report.results.document import row_values
from core.observe.report.results.row_text import gain_text, times_text
from tests.support.recorded import loads
from tests.support.sessions.interleaved import BATCHED
from tests.support.sessions.sitting import SNAPSHOT, Sitting
from tests.support.tiers import sized
from tui.widgets.compare.result_rows import ResultRows


@pytest.mark.slow
@pytest.mark.parametrize("load", sized(["changing"], full=[*loads.BUSY_PROCESSES, loads.SLOWED_HOST]))
def test_nine_of_ten_intervals_of_keys_without_effect_contain_one(load):
    cycles = loads.recorded_cycles(load)
    random = np.random.default_rng(0)
    intervals = []
    for _ in range(sized(20, full=200)):
        lengths = random.choice([10, 30, 100, len(cycles) // 6], 5)
        at = random.integers(len(cycles) - lengths.sum())
        log = ResultLog()
        toggles = BASELINE
        for key, length in zip("0bsmc", lengths, strict=True):
            toggles = pressed(toggles, key)
            log.add([replace(each, toggles=toggles) for each in cycles[at : at + length]], ())
            at += length
        intervals += [row.gain.interval for row in build_results(log, (), SNAPSHOT).rows[1:]]
    stated = [each for each in intervals if each is not None]
    assert len(stated) >= 0.9 * len(intervals)
    assert np.mean([not each.excludes_one for each in stated]) >= 0.9


def test_a_gain_is_against_the_neighbouring_cycles_and_not_against_the_older_row():
    sitting = Sitting().run("b", 20.0, 243).run("b", 60.0, 480).run("b,s", 60.0)
    _, batched, compact = sitting.table().rows
    assert (batched.figures.cycle_ms, batched.clear_ratio) == (20.0, 5.0)
    assert times_text(compact) == "60.0 → 60.0 ms"
    assert compact.is_unclear
    assert list(sitting.words().warnings()) == ["The load changed: “b” took between 20.0 ms and 60.0 ms."]


@pytest.mark.parametrize("between", [{"leader": 0}, {"idle_s": 60}, {"numpy_kernels": 1}])
def test_no_gain_is_stated_across_an_interruption(between):
    row = Sitting().run("b", 20.0, **between).table().rows[1]
    assert (gain_text(row), row.reference) == ("not compared", BASELINE)


def test_neither_a_long_bar_nor_the_election_after_m_is_an_interruption():
    assert Sitting(bar_s=3600).run("m=raft", 20.0, bar_s=3600, leader=0).table().rows[1].clear_ratio == 5.0


@pytest.mark.parametrize("other", [{"condition": Condition.REGION}, {"faults": ("fault: node 1 is paused",)}])
def test_each_condition_and_fault_has_its_own_table(other):
    sitting = Sitting().run("b", 20.0).run("b,s", 500.0, **other)
    assert [row.figures.cycle_ms for row in sitting.table().rows] == [500.0]
    assert [row.figures.cycle_ms for row in sitting.table(Context()).rows] == [100.0, 20.0]


def test_quick_presses_are_measured_together_and_counted():
    words = Sitting().run("b", 50.0, 2).run("b,p", 20.0).words()
    assert [words.label(row) for row in words.table.rows] == ["all off", "batching + parallel orders"]
    assert list(words.warnings()) == ["Too brief to get a row: 1 setting."]


def test_of_two_comparisons_the_longer_stays_although_the_shorter_looks_better():
    sitting = Sitting().run("b", 50.0).run("baseline", 900.0, 10)
    assert sitting.table().rows[1].clear_ratio == 2.0


def test_an_overall_gain_needs_a_comparison_of_its_own():
    sitting = Sitting().run("b", 20.0).run("b,t", 5.0)
    assert not any(row.is_continuation for row in sitting.table().rows)
    rows = sitting.run("baseline", 50.0).table().rows
    assert [(row.number, row.reference_number, row.is_continuation) for row in rows[2:]] == [
        (3, 2, False),
        (3, 1, True),
    ]
    assert (times_text(rows[3]), rows[3].clear_ratio) == ("50.0 → 5.00 ms", 10.0)


def test_two_rows_with_one_label_differ_by_their_start():
    words = Sitting().run("b", 20.0).run("optimised", 10.0).run("baseline", 100.0).words()
    rows = [(words.label(row), words.start(row)) for row in words.table.rows[2:]]
    assert rows == [("9 all on", "batching"), ("9 all on", "all off")]


def test_an_experiment_settles_its_row_in_either_direction_but_only_under_its_condition():
    backwards = pair_design(BATCHED, BASELINE)
    sitting = Sitting().run("b", 90.0).experiment(backwards, condition=Condition.REGION)
    assert sitting.table().rows[1].is_unclear
    row = sitting.experiment(backwards).table().rows[1]
    assert (row.gain.basis, row.clear_ratio) == (Basis.EXPERIMENT, pytest.approx(1.25))


def test_a_factorial_experiment_adds_a_row_per_key_and_none_for_its_blocks():
    sitting = Sitting()
    sitting.experiment(toggle_design(BASELINE, "bp"), started_ns=sitting.now_ns, ended_ns=sitting.now_ns + 4 * 10**9)
    rows = sitting.run("b,p", 80.0, 25).run("b", 80.0, 25).run("baseline", 100.0).table().rows
    assert [(row.keys, row.gain.basis) for row in rows[1:]] == [(("b",), Basis.FACTORIAL), (("p",), Basis.FACTORIAL)]
    assert [times_text(row) for row in rows[1:]] == ["100 → 80.0 ms", "89.4 → 89.4 ms"]


def test_the_rows_of_experiments_come_before_a_setting_that_ran_after_them():
    sitting = Sitting(count=2).trial("baseline", "b", (100.0, 20.0)).trial("b", "b,c", (20.0, 10.0))
    sitting.trial("b,c", "b,c,s", (10.0, 10.0)).trial("baseline", "b,c", (100.0, 10.0)).run("b,c", 10.0)
    assert ["".join(row.keys) for row in sitting.table().rows] == ["", "b", "c", "bc", "s"]


def test_a_brief_first_setting_keeps_its_row_so_that_the_first_key_can_be_settled():
    sitting = Sitting(count=4).run("b", 10.0).run("b,c", 2.0)
    words = sitting.words()
    assert [row.figures.cycle_ms for row in words.table.rows] == [100.0, 10.0, 2.0]
    assert words.unsettled(words.table.rows) == "“b batching” is unclear"
    assert sitting.experiment(pair_design(BASELINE, BATCHED)).table().rows[1].clear_ratio > 1.0


def test_a_key_that_was_undone_too_soon_is_named():
    words = Sitting().run("b", 10.0, 2).run("baseline", 100.0).run("c", 20.0).words()
    assert words.unsettled(words.table.rows) == "“b batching” is not compared"


@pytest.mark.parametrize("design", [pair_design(BATCHED, BASELINE), toggle_design(BATCHED, "b")])
def test_the_row_of_an_experiment_runs_from_off_to_on(design):
    words = Sitting("b").experiment(design).words()
    rows = [(words.label(row), times_text(row), words.start(row)) for row in words.table.rows]
    assert rows == [("all off", "100 ms", ""), ("b batching", "100 → 80.0 ms", "all off")]


def test_an_experiment_on_a_key_that_was_turned_off_leaves_one_gain_and_no_open_question():
    words = Sitting("b").run("baseline", 110.0).experiment(pair_design(BATCHED, BASELINE)).words()
    assert [times_text(row) for row in words.table.rows] == ["100 → 80.0 ms", "100 ms"]
    assert not words.unsettled(words.table.rows)


def test_a_limited_link_is_named_in_the_heading_and_in_each_exported_row():
    link = "links rate=800kbit (injected)"
    named = disturbances_of(("modelled liquidity", link), "active")
    words = Sitting(faults=named).run("b", 20.0, faults=named).words()
    assert words.title == f"What each key did, with {link}"
    assert [row_values(words, row)["disturbances"] for row in words.table.rows] == [link, link]


@pytest.mark.parametrize("lines", [1, 2])
def test_narrow_rows_show_the_changed_keys_and_the_times_behind_a_gain(lines):
    sitting = Sitting("b,s,m=raft").run("b,s,m=raft,p", 100.0).run("b,s,m=raft", 40.0, idle_s=60)
    words = sitting.run("b,s,m=raft,c", 10.0).words()
    assert words.label(words.table.rows[0]) == "batching + Cap'n Proto + Raft"
    layout = ResultRows(words, words.table.rows, width=76, lines=lines, mark=lambda row: ())
    text = "".join(part.text for row in words.table.rows for line in layout.draw(row) for part in line)
    assert "b + s + m " in text
    assert ("c async confirm   b + s + m" if lines == 1 else "from b + s + m") in text
    assert "40.0 → 10.0 ms  4.0× faster" in text


def test_a_setting_that_is_reached_in_two_ways_has_one_row():
    sitting = Sitting("optimised")
    for value, ms in (("msgpack-columns", 110.0), ("msgpack", 120.0), ("capnp", 90.0)):
        sitting.run(f"optimised,s={value}", ms)
    rows = sitting.table().rows
    assert [row.number for row in rows if not row.is_continuation] == [1, 2, 3]
    assert [times_text(row) for row in rows if row.number == 3] == ["110 → 120 ms", "90.0 → 120 ms"]


def test_the_newest_result_survives_an_experiment_and_an_undone_key():
    sitting = Sitting().run("b", 20.0).run("b,o", 20.0, 2).run("b", 20.0)
    assert (sitting.results().change.keys, sitting.results().change.gain.interval.ratio) == (("b",), 5.0)
    assert sitting.results().change.undone == parse_toggles("b,o")
    design = pair_design(BATCHED, parse_toggles("b,c"))
    change = sitting.experiment(design, started_ns=sitting.now_ns, ended_ns=sitting.now_ns + 1).results().change
    assert (change.keys, change.is_experiment, change.gain.basis) == (("c",), True, Basis.EXPERIMENT)


def test_undoing_a_key_shows_the_same_result_in_the_other_direction():
    results = Sitting().run("b", 50.0).run("baseline", 900.0, 10).results()
    assert results.change.gain == results.rows[1].gain.turned()
    assert not results.change.has_own_gain


def test_a_key_that_was_measured_under_a_condition_is_not_called_unmeasured_without_it():
    slow = {"condition": Condition.SLOW_EXCHANGE}
    sitting = Sitting().run("baseline", 400.0, **slow).run("p", 100.0, **slow).run("p", 90.0)
    words = sitting.words()
    assert not words.unsettled(words.table.rows)
    assert sitting.results().newest_row.clear_ratio == 4.0


def test_an_experiment_while_trading_only_reduces_counts_only_there():
    sitting = Sitting()
    sitting.experiment(pair_design(BASELINE, BATCHED), started_ns=sitting.now_ns, ended_ns=sitting.now_ns + 10**9)
    tables = sitting.run("b", 80.0, 5, faults=(REDUCING,)).results().tables
    assert [(table.context.disturbances, len(table.rows)) for table in tables] == [((REDUCING,), 2)]
