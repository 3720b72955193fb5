"""Comparing two profiles: a slowdown of one span is found, two profiles of the same code pass."""

from __future__ import annotations

import json
import re
from dataclasses import asdict, replace
from itertools import combinations
from pathlib import Path

import numpy as np
import pytest

from core.commands.results.compare import size, verdict, word
from core.model.conditions import Condition
from core.model.loop import SWARM_SPANS
from core.model.spans import INDEX
from core.model.toggles import BASELINE, OPTIMISED
from core.observe.analysis.stages import STAGES, plain_name
from core.observe.report.comparison import (
    FORMAT,
    ROWS,
    ProfileSeries,
    Regression,
    RunFacts,
    SpanChange,
    compare,
    load_series,
    save_series,
)
from core.session.store import SessionError
from tests.support.command_line import said
from tests.support.recorded.sitting import load
from tests.support.recorded.spans import drawn_own_ms, recorded_own_ms, slowed
from tests.support.sessions.recorded import recorded_session
from tests.support.tiers import sized

CYCLES = 300
REPEATS = sized(5, full=20)
SPAN = "market_data_ingestion"


@pytest.mark.slow
def test_ten_per_cent_in_one_span_of_300_cycles_is_found():
    found = 0
    for seed in range(REPEATS):
        before, after = drawn_own_ms(CYCLES, seed), drawn_own_ms(CYCLES, 1_000 + seed)
        result = compare(before, slowed(after, SPAN, 0.10), seed, resamples=500)
        found += SPAN in [change.name for change in result.slowdowns]
        assert result.before_cycles == result.after_cycles == CYCLES
    assert found >= REPEATS - 1


@pytest.mark.slow
def test_pairs_of_the_same_code_pass():
    """One false alarm of 20 in any of the 30 rows is what a family error of 5 % lets happen."""
    alarms = []
    for seed in range(REPEATS):
        result = compare(drawn_own_ms(CYCLES, 2_000 + seed), drawn_own_ms(CYCLES, 3_000 + seed), seed, resamples=500)
        alarms += [change.name for change in result.slowdowns]
    assert len(alarms) <= 1, alarms


@pytest.mark.slow
def test_a_profile_does_not_differ_from_itself():
    own_ms = drawn_own_ms(CYCLES, 1)
    result = compare(own_ms, own_ms, 1)
    assert not any(change.significant for change in result.changes)
    assert {change.ratio for change in result.changes} <= {1.0, None}


def test_the_same_seed_gives_the_same_intervals():
    before, after = drawn_own_ms(60, 1), drawn_own_ms(60, 2)
    assert compare(before, after, 7) == compare(before, after, 7)


def test_what_is_sure_and_small_does_not_count():
    random = np.random.default_rng(1)
    before = np.exp(random.normal(0, 0.001, (100, len(ROWS))))
    after = before.copy()
    after[:, 5] *= 1.03
    after[:, 6] *= 1.08
    after[:, 7] *= 0.50
    result = compare(before, after, 1)
    assert [change.name for change in result.slowdowns] == [ROWS[6]]
    assert [change.name for change in result.changes if change.significant] == [ROWS[5], ROWS[6], ROWS[7]]
    assert [change.name for change in compare(before, after, 1, threshold=0.0).slowdowns] == [ROWS[5], ROWS[6]]


def test_a_span_that_does_not_run_has_no_ratio():
    own_ms = drawn_own_ms(60, 1)
    own_ms[:, 4] = 0.0
    change = compare(own_ms, own_ms, 1).changes[4]
    assert change.ratio is None
    assert not change.slowdown


def test_a_span_that_took_nothing_and_is_expensive_now_is_a_slowdown():
    before, after = drawn_own_ms(60, 1), drawn_own_ms(60, 2)
    cycle_ms = before[:, 0].mean()
    before[:, 4] = 0.0
    after[:, 4] = 0.2 * cycle_ms
    after[::2, 5] = before[::2, 5] = before[:, 6] = 0.0
    after[:, 6] = 0.001 * cycle_ms  # new, and not worth a word
    result = compare(before, after, 1)
    change = result.changes[4]
    assert change.slowdown
    assert change.ratio is None
    assert change.difference_ms == pytest.approx(0.2 * cycle_ms)
    assert change.difference_low_ms is not None
    assert change.difference_low_ms > 0.0
    assert word(change) == "SLOWER"
    assert f"{plain_name(ROWS[4])} 0.000 → " in verdict(result, SWARM_SPANS)
    assert (result.changes[6].significant, result.changes[6].slowdown) == (True, False)
    gone = compare(after, before, 1).changes[4]
    assert (gone.slowdown, word(gone)) == (False, "faster")


@pytest.mark.filterwarnings("error")
def test_a_span_that_ran_in_just_over_half_of_the_cycles_has_a_finite_interval():
    before, after = drawn_own_ms(60, 1), drawn_own_ms(60, 2)
    before[:29, 4] = after[:29, 4] = 0.0
    result = compare(before, after, 1)
    json.dumps([asdict(change) for change in result.changes], allow_nan=False)
    assert result.changes[4].difference_ms is not None
    assert not result.changes[4].slowdown


def test_bad_tables_are_refused():
    good = drawn_own_ms(60, 1)
    with pytest.raises(ValueError, match="the `after` span times: expected at least"):
        compare(good, good[:29], 1)
    with pytest.raises(ValueError, match="the `before` span times: expected at least"):
        compare(good[:, :-1], good, 1)


@pytest.mark.slow
def test_a_kept_profile_says_the_same_as_its_session(tmp_path):
    session = recorded_session(tmp_path / "session")
    sides = load_series(session.directory)
    assert list(sides) == [OPTIMISED, BASELINE]
    save_series(sides[OPTIMISED], tmp_path / "kept.json")
    kept = load_series(tmp_path / "kept.json")[OPTIMISED]
    assert np.allclose(kept.times_ms, sides[OPTIMISED].times_ms, atol=1e-6)
    assert replace(kept, times_ms=None) == replace(sides[OPTIMISED], times_ms=None)
    stages_ms = kept.times_ms[:, [ROWS.index(name) for name in STAGES]]
    assert np.allclose(stages_ms.sum(axis=1), kept.times_ms[:, 0], atol=1e-3), "the stages sum to the wall time"
    values = json.loads((tmp_path / "kept.json").read_text(encoding="utf-8"))
    del values["running_ns"]["news_fetching"]
    (tmp_path / "older.json").write_text(json.dumps(values), encoding="utf-8")
    older = load_series(tmp_path / "older.json")[OPTIMISED]
    assert not older.times_ms[:, ROWS.index("news_fetching")].any(), "from before that span was added"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"format": "something else"}, FORMAT),
        ({"running_ns": {}}, "the profile's span names do not match"),
        ({"running_ns": {row: [1] * 5 for row in ROWS}}, "at least 20 cycles"),
        ({"running_ns": {row: [-1] * 50 for row in ROWS}}, "non-negative numbers"),
        ({"facts": {"period": 0}}, "period"),
        ({"facts": {"orders": [[1, 1, 0, 0, 0]]}}, "orders of every cycle"),
        ({"toggles": {"turbo": True}}, "turbo"),
    ],
)
def test_a_damaged_profile_is_refused_with_its_name(tmp_path, change, said):
    session = recorded_session(tmp_path / "session")
    path = tmp_path / "kept.json"
    save_series(load_series(session.directory)[OPTIMISED], path)
    path.write_text(json.dumps(json.loads(path.read_text(encoding="utf-8")) | change), encoding="utf-8")
    with pytest.raises(SessionError, match=said) as raised:
        load_series(path)
    assert "kept.json" in str(raised.value)


def test_json_of_another_kind_is_refused_with_its_name(tmp_path):
    path = tmp_path / "numbers.json"
    path.write_text("[1, 2]", encoding="utf-8")
    with pytest.raises(SessionError, match=r"numbers\.json is not a saved profile"):
        load_series(path)


@pytest.fixture
def run(capsys, monkeypatch):
    """`tradetui compare` with some words: its exit code, and all that it says."""
    monkeypatch.setenv("COLUMNS", "1000")  # or a long path is broken over two lines

    def compared(*words: str | Path) -> tuple[int, str]:
        code, out, err = said(capsys, monkeypatch, "compare", *map(str, words))
        return code, " ".join((out + err).split())

    return compared


def test_a_ratio_reads_as_one_of_an_experiment():
    """Above 1 is faster; in JSON it stays the time after by the time before."""
    change = SpanChange(SPAN, 1.0, 2.0, 2.0, 1.6, 2.5, True, True)
    assert size(change) == ("0.500", "0.400–0.625")
    assert (
        verdict(Regression((change,), 300, 300, 0.05), SWARM_SPANS) == "slower by 5% or more: market data 0.50× as fast"
    )


@pytest.mark.slow
def test_the_exit_code_tells_a_slowdown(tmp_path, run):
    """As CI uses it: a kept baseline against a session; one span made three times as slow."""
    cycles = [record for record in load()[0].cycles if record.toggles == OPTIMISED]
    span = INDEX["risk_exposure_checks"]
    slow = []
    for record in cycles:
        own = record.exclusive_ms.copy()
        further = own[span] * 2 + record.wall_ms * 0.01
        own[span] += further
        running = record.inclusive_ms.copy()
        running[[0, INDEX["risk_calculations"], span]] += further
        slow.append(replace(record, exclusive_ms=own, inclusive_ms=running, wall_ms=record.wall_ms + further))
    before, after = recorded_session(tmp_path / "a", cycles), recorded_session(tmp_path / "b", slow)
    code, said = run(before.directory, "--keep", tmp_path / "kept.json")
    assert code == 0, said
    assert "kept.json" in said
    assert run(before.directory, before.directory)[0] == 0
    code, said = run(tmp_path / "kept.json", after.directory, "--json", tmp_path / "out.json")
    assert code == 1
    assert "slower by 5% or more: limit checks" in said
    assert "ms; the largest changes are limit checks +" in said
    document = json.loads((tmp_path / "out.json").read_text(encoding="utf-8"))
    assert [row["name"] for row in document["spans"] if row["slowdown"]] == [
        "risk_calculations",
        "risk_exposure_checks",
    ]
    assert run(tmp_path / "kept.json", after.directory, "--print-only")[0] == 0


@pytest.mark.slow
def test_the_command_says_what_it_cannot_compare(tmp_path, run):
    session = recorded_session(tmp_path / "session")
    assert run(session.directory) == (
        2,
        "tradetui: compare needs two sessions or profiles, or one session and --keep FILE to save its profile",
    )
    code, said = run(session.directory, session.directory, "--toggles", "optimised,b=off")
    assert code == 2
    assert "no combination of toggles ran for enough cycles" in said
    code, said = run(tmp_path / "nothing.json", session.directory)
    assert code == 2
    assert "No such file" in said


@pytest.mark.slow
def test_the_ranges_hold_on_noise_in_time_order():
    held = []
    for before, after in combinations(np.array_split(recorded_own_ms(), 4), 2):
        held += [not each.exceeds_drift for each in compare(before, after, 1, resamples=200).changes if each.ratio]
    assert np.mean(held) >= 0.95


def saved(path, own_ms, **facts):
    save_series(ProfileSeries(path.name, BASELINE, {}, {}, (), own_ms, facts=RunFacts(**facts)), path)
    return path


@pytest.mark.slow
def test_another_load_or_condition_and_worse_fills_are_named(tmp_path, run):
    own_ms = recorded_own_ms()[:60]
    before = saved(tmp_path / "a", own_ms, waiting_share=0.1, orders=((20.0, 2, 0, 0, 0),) * 60)
    late = ((8_020.0, 2, 0, 1, 0),) * 60
    after = saved(tmp_path / "b", own_ms, waiting_share=0.4, orders=late, condition=Condition.REGION)
    code, text = run(before, after)
    assert code == 3, "the load could hide a slowdown"
    assert "not the same machine load: cycles waited 10 %, then 40 %" in text
    assert "not the same injected condition: none, then one region" in text
    assert "but fills come 401.00× later and 60 of 120 orders expired" in text
    assert "load" not in run(before, before)[1]


@pytest.mark.slow
@pytest.mark.parametrize("period", [5, 7, 20])
def test_slower_trading_cycles_count_even_if_they_are_few(tmp_path, run, period):
    paths = []
    for orders_ms in (150.0, 1_000.0):
        own_ms = recorded_own_ms()[:140] / 20
        own_ms[::period, [0, ROWS.index("order_placement")]] += orders_ms
        paths.append(saved(tmp_path / str(orders_ms), own_ms, period=period))
    code, text = run(*paths)
    assert code == 1
    assert "but the mean cycle takes" in text
    assert re.search(r"mean cycle time: \S+ is [\d.]+× slower", text)
    assert re.search(r"mean cycle time: \S+ is [\d.]+× faster", run(*reversed(paths))[1])


def steady_own_ms(seed: int):
    """Return 80 cycles of 100 ms, in which every span takes 2 ms."""
    own_ms = np.random.default_rng(seed).normal(2.0, 0.002, (80, len(ROWS)))
    own_ms[:, 0] += 98.0
    return own_ms


@pytest.mark.slow
def test_a_slowdown_that_drift_could_explain_is_unclear(tmp_path, run):
    after = steady_own_ms(2)
    after[:, 5] *= 1.2
    after[:10, 5] *= 3.0
    code, text = run(saved(tmp_path / "a", steady_own_ms(1)), saved(tmp_path / "b", after))
    assert "SLOWER?" in text
    assert "cannot tell this from drift" in text
    assert code == 3


@pytest.mark.slow
def test_a_slowdown_of_a_negligible_span_is_shown_but_does_not_fail(tmp_path, run):
    before = steady_own_ms(1)
    after = steady_own_ms(2)
    before[:, 5] *= 0.001
    after[:, 5] *= 0.002
    code, text = run(saved(tmp_path / "a", before), saved(tmp_path / "b", after))
    assert "fetching news 0.50× as fast this does not count" in text
    assert code == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first_share", "second_share", "fails"), [(0.1, 0.1, True), (0.6, 0.1, True), (0.1, 0.3, False), (0.6, 0.6, False)]
)
def test_a_slowdown_fails_unless_the_load_could_explain_it(tmp_path, run, first_share, second_share, fails):
    before = saved(tmp_path / "a", steady_own_ms(1), waiting_share=first_share)
    after = saved(tmp_path / "b", 2 * steady_own_ms(2), waiting_share=second_share)
    code, text = run(before, after)
    assert code == (1 if fails else 3)
    assert ("cannot tell" in text) is not fails
