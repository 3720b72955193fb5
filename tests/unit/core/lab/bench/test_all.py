"""`tradetui bench all`: what it plans, how it goes on after a break, what it writes."""

from __future__ import annotations

import asyncio
import itertools
import json
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import numpy as np
import pytest
from rich.console import Console

from core.lab.bench.harness import Rows, collect
from core.lab.bench.published import all as all_module
from core.lab.bench.published import comparisons
from core.lab.bench.published.all import Part, bench_all, parts_of
from core.lab.bench.published.comparisons import library_rows, rows_of
from core.lab.bench.published.document import (
    BEGIN,
    END,
    PublishError,
    read_document,
    to_markdown,
    to_readme,
    write_readme,
)
from core.lab.bench.published.plan import TIME_UNIT, Comparison, tasks_of
from core.lab.bench.published.toggles import ALL_ON, IN_A_SWARM, KEYS, task_of
from core.lab.bench.resampled import STEPS, write_library, write_market
from core.lab.bench.rows import Row
from core.market.load import load_market
from core.model.toggles import BASELINE, FIELD_OF_KEY, OPTIMISED
from core.observe.analysis.designs import pair_design
from core.observe.analysis.interleaved import InterleavedExperiment, Plan
from core.session.settings import Settings
from core.session.store import SessionError
from core.strategy.patterns.library import mined_library
from tests.support.paths import REPOSITORY
from tests.support.recorded.sitting import load
from tests.support.simulation.virtual_network import run_virtually

QUIET = Console(quiet=True)
CONTRACT = {
    "all.cycles_per_s.0ms",
    "all.cycles_per_s.3ms",
    "all.quic_ms_per_cycle.3ms",
    "all.order_ms_per_cycle.3ms",
    *(f"toggle.{key}" for key in FIELD_OF_KEY),
}


def finished(comparison: Comparison):
    """A result of the recorded sitting's cycles, played in turn to whichever setting is wanted."""
    cycles = {toggles: [r for r in load()[0].cycles if r.toggles == toggles] for toggles in (BASELINE, OPTIMISED)}
    experiment = InterleavedExperiment(
        pair_design(comparison.first, comparison.second),
        Plan(2, 1, replicates_min=6, replicates_max=6, by_means=True),
        1,
    )
    number = 0
    while not experiment.finished:
        number += 1
        mine = cycles[experiment.wanted]
        record = mine[number % len(mine)]
        experiment.observe(type(record)(**{**_fields(record), "cycle": number, "leader": 0}))
    assert experiment.result is not None
    return experiment.result


def _fields(record) -> dict:
    return {name: getattr(record, name) for name in record.__dataclass_fields__}


def test_the_rows_that_others_rely_on_are_all_planned():
    for short in (True, False):
        names = set()
        for task in tasks_of(short):
            for comparison in task.comparisons:
                head, _, rest = comparison.row.partition(".")
                names |= {
                    f"{head}.{name}.{rest}" for name in ("cycles_per_s", "quic_ms_per_cycle", "order_ms_per_cycle")
                }
                names.add(comparison.row)
        assert names >= CONTRACT
        assert len({task.name for task in tasks_of(short)}) == len(tasks_of(short))


def test_every_planned_setting_is_a_valid_one():
    for task in tasks_of(False):
        Settings(**task.settings)
        assert task.seconds_max > 0
        for comparison in task.comparisons:
            assert comparison.first != comparison.second, comparison.row


def test_toggles_are_compared_alone():
    """A comparison from all off changes the one field that its row names."""
    off = BASELINE.as_dict()
    by_row = {c.row: c for task in tasks_of(True) for c in task.comparisons}
    for key, name in FIELD_OF_KEY.items():
        comparison = by_row[f"toggle.{key}"]
        assert comparison.first == BASELINE
        assert [field for field, value in comparison.second.as_dict().items() if value != off[field]] == [name], key


def test_rows_say_how_many_times_better_the_second_is():
    task, comparison = next((task, c) for task in tasks_of(True) for c in task.comparisons if c.row == "all.3ms")
    rows = {row.name: row for row in rows_of(task, comparison, finished(comparison))}
    assert set(rows) == {
        f"all.{name}.3ms"
        for name in (
            "cycles_per_s", "quic_ms_per_cycle", "order_ms_per_cycle", "serialization_ms_per_cycle", "dtw_ms_per_cycle",
        )
    }  # fmt: skip
    rate = rows["all.cycles_per_s.3ms"]
    assert rate.theirs is not None
    assert rate.ratio is not None
    assert rate.ours / rate.theirs == pytest.approx(rate.ratio, rel=1e-9)
    assert "mean cycle" in rate.unit, "it is no throughput"
    assert rate.ratio > 5
    quic = rows["all.quic_ms_per_cycle.3ms"]
    assert quic.theirs is not None
    assert quic.ratio is not None
    assert quic.theirs / quic.ours == pytest.approx(quic.ratio, rel=1e-9)


def test_rows_say_the_venue_latency_that_their_swarm_had():
    result = None
    for task in tasks_of(True):
        comparison = task.comparisons[0]
        result = result or finished(comparison)
        slow = "venue_latency_ms" in task.settings
        assert all((row.against or "").endswith("; venue 3 ms") == slow for row in rows_of(task, comparison, result))
        assert slow or not task.name.startswith("toggles")


def works(done: list[str], failing: set[str], names: tuple[str, ...] = ("one", "two", "three")) -> dict[str, Part]:
    async def work(name: str) -> Rows:
        if name in failing:
            raise SessionError("the swarm stopped")
        await asyncio.sleep(3_600 if name == "hangs" else 0)
        done.append(name)
        yield [Row(f"all.{name}.3ms", "ms", 1.0, "all off", 2.0, 2.0, 1.5, 2.5)]

    return {name: Part(partial(work, name)) for name in names}


def row_names(path: Path) -> list[str]:
    return [row["name"] for row in read_document(path)["rows"]]


@pytest.mark.parametrize(("limit", "kept"), [("SHORT_TASK_LIMIT_S", ["one", "two"]), ("SHORT_LIMIT_S", ["one"])])
def test_the_short_form_stops_at_its_limits_and_keeps_the_rest(tmp_path, monkeypatch, limit, kept):
    durations_s = []

    async def timed(task):
        clock = asyncio.get_running_loop().time
        began_s = clock()
        try:
            return await task
        finally:
            durations_s.append(clock() - began_s)

    monkeypatch.setattr(all_module, "uvloop", Mock(run=lambda task: run_virtually(timed(task))))
    monkeypatch.setattr(all_module, "time", Mock(monotonic=lambda: sum(durations_s)))
    monkeypatch.setattr(all_module, limit, 2.0)
    failed = bench_all(True, tmp_path / "all.json", "", QUIET, works([], set(), ("one", "hangs", "two")))
    assert failed[0] == "hangs: stopped at the time limit of --short"
    assert row_names(tmp_path / "all.json") == [f"all.{name}.3ms" for name in kept]


def test_what_failed_or_was_broken_off_is_taken_up_and_nothing_twice(tmp_path):
    path = tmp_path / "all.json"
    done: list[str] = []
    failed = bench_all(True, path, "", QUIET, works(done, {"two"}))
    assert failed == ["two: the swarm stopped"]
    assert row_names(path) == ["all.one.3ms", "all.three.3ms"]
    assert json.loads(path.read_text(encoding="utf-8"))["settings"]["missing"] == ["two"]
    run = read_document(path)["settings"]["run"]
    partial = tmp_path / "all.json.partial"
    # the machine went down while a line was written
    partial.write_text(partial.read_text(encoding="utf-8") + '{"task": "tw', encoding="utf-8")
    failed = bench_all(True, path, "", QUIET, works(done, set()))
    assert not failed
    assert done == ["one", "three", "two"]
    assert row_names(path) == ["all.one.3ms", "all.two.3ms", "all.three.3ms"], "in the order of the plan"
    document = json.loads(path.read_text(encoding="utf-8"))
    assert document["settings"]["missing"] == []
    assert set(document["settings"]["tasks"]) == {"one", "two", "three"}
    assert document["settings"]["run"] == run, "a resumed run keeps its identity"
    assert not partial.exists()


def test_one_task_can_be_run_alone_and_another_form_is_not_mixed_in(tmp_path):
    path, done = tmp_path / "all.json", []
    bench_all(True, path, "thr", QUIET, works(done, set()))
    assert done == ["three"]
    with pytest.raises(SessionError, match="different options, packages or hardware"):
        bench_all(False, path, "", QUIET, works(done, set()))
    with pytest.raises(SessionError, match="the tasks are one, two, three"):
        bench_all(True, path, "four", QUIET, works(done, set()))


def test_the_document_holds_the_settings_of_every_swarm(tmp_path):
    names = ("toggles from all off", "all 0 ms", "order latency")
    planned = parts_of(True, Mock())
    parts = {name: Part(part.measure, planned[name].settings) for name, part in works([], set(), names).items()}
    bench_all(True, tmp_path / "all.json", "", QUIET, parts)
    tasks = json.loads((tmp_path / "all.json").read_text(encoding="utf-8"))["settings"]["tasks"]
    assert [tasks[name]["settings"] for name in names] == [{"venue_latency_ms": 3.0}, {}, {}]


def row_of_key(key: str) -> str:
    return task_of(key, short=True).comparisons[0].row


def document_of(tmp_path: Path) -> Path:
    path = tmp_path / "all.json"
    bench_all(True, path, "", QUIET, works([], set()))
    return path


def test_readme_shows_the_headlines_of_the_file_and_keeps_the_rest(tmp_path):
    document = read_document(document_of(tmp_path))
    measured = [(row_of_key("9"), 13.52, 12.96), (row_of_key("b"), 2.94, 2.34), (row_of_key("o"), 1.06, 0.97)]
    measured.append(("toggle.b", 1.8, 1.5))
    document["rows"] = [asdict(Row(name, "ms", 1.0, "off", 2.0, ratio, low, 20.0)) for name, ratio, low in measured]
    readme = tmp_path / "README.md"
    readme.write_text(f"# before\n{BEGIN}\nold\n{END}\nafter\n", encoding="utf-8")
    write_readme(readme, document)
    text = readme.read_text(encoding="utf-8")
    assert text == f"# before\n{to_readme(document)}\nafter\n"
    assert "| `9` all on, for nodes that you trust | 13.5× faster (13.0–20.0) |" in text
    assert (
        "| `b` batching | 1.8× faster (1.5–20.0) | 2.9× faster (2.3–20.0) | many proposals (20 instruments) |" in text
    )
    assert "| `o` optimistic execution | not measured | unclear (0.97–20.00) |" in text
    assert document["machine"]["processor"] in text
    assert document["settings"]["taken"][:10] in text
    write_readme(readme, document)
    assert readme.read_text(encoding="utf-8") == text
    readme.write_text("no marks", encoding="utf-8")
    with pytest.raises(PublishError, match="must contain these two markers"):
        write_readme(readme, document)


@pytest.mark.parametrize(
    ("ratio", "text"),
    [
        ((2.0, 1.5, 3.0), "2.0× faster (1.5–3.0)"),
        ((2.0, 0.9, 3.0), "unclear (0.90–3.00)"),
        ((1.0, 0.99, 1.01), "no difference (0.99–1.01)"),
        ((0.5, None, None), "2.00× slower (no interval)"),
    ],
)
def test_the_page_and_the_readme_use_the_monitors_words(tmp_path, ratio, text):
    document = read_document(document_of(tmp_path))
    document["rows"] = [asdict(Row(row_of_key("b"), "ms", 1.0, "off", 2.0, *ratio))]
    assert f"| {text} |" in to_readme(document)
    assert f"| {text} |" in to_markdown(document)


@pytest.mark.parametrize("key", IN_A_SWARM)
def test_every_gain_under_a_condition_is_planned_and_published(tmp_path, key):
    assert f"toggle {key} under its condition" in parts_of(True, Mock())
    document = read_document(document_of(tmp_path))
    document["rows"] = [asdict(Row(row_of_key(key), "ms", 1.0, "off", 2.0, 2.0, 1.5, 2.5))]
    assert f"| `{key}` " in to_readme(document)
    assert f"| `{key}`: cycle" in to_markdown(document)


def test_no_comparison_is_measured_twice():
    parts = parts_of(True, Mock())
    keys = [key for key in (*IN_A_SWARM, ALL_ON) if f"toggle {key} under its condition" in parts]
    measured = [
        (each.first, each.second, Settings(**task.settings | {"toggles": "baseline"}), task.instruments, task.patterns)
        for task in (*tasks_of(True), *(task_of(key, short=True) for key in keys))
        for each in task.comparisons
    ]
    assert [each for each in measured if measured.count(each) > 1] == []


def test_a_rare_slow_cycle_counts_as_in_the_monitor(monkeypatch):
    """With batching, every third cycle takes 7 ms instead of 1 ms. Medians would show a gain of 6, and not of 2."""
    task = task_of("b", short=True)
    (comparison,) = task.comparisons
    recorded = load()[0].cycles[-1]

    async def run_experiment(client, experiment, on_error):
        for number in itertools.takewhile(lambda _: not experiment.finished, itertools.count(1)):
            wall_ms = 6.0 if not experiment.wanted.batching else 1.0 if number % 3 else 7.0
            times = {name: 0 * getattr(recorded, name) + wall_ms for name in ("inclusive_ms", "exclusive_ms")}
            experiment.observe(replace(recorded, cycle=number, toggles=experiment.wanted, wall_ms=wall_ms, **times))

    monkeypatch.setattr(comparisons, "run_experiment", run_experiment)
    (row,) = rows_of(task, comparison, asyncio.run(comparisons._compare(Mock(), task, comparison)))
    assert (row.theirs, row.ours, row.ratio) == pytest.approx((6.0, 3.0, 2.0))


def test_the_ends_of_an_interval_stand_beside_their_figure(tmp_path):
    document = read_document(document_of(tmp_path))
    values = {"mode.raft.delays": 2.0, "mode.raft.delays.low": 1.9, "mode.raft.delays.high": 2.1}
    document["rows"] = [asdict(Row(name, "message delays", value, "off", 2 * value)) for name, value in values.items()]
    assert to_markdown(document).endswith("| Raft: whole cycle | message delays | 2 (1.9–2.1) | off | 4 (3.8–4.2) |\n")


def test_the_stored_results_have_a_gain_for_every_key():
    block = to_readme(read_document(REPOSITORY / "docs" / "reference" / "bench.json"))
    assert [key for key in KEYS if f"| `{key}` " not in block] == []
    assert "not measured" not in block


def test_the_readme_compares_the_order_latency_only_if_a_baseline_was_measured(tmp_path):
    document = read_document(document_of(tmp_path))
    document["rows"] = [asdict(Row("latency.p50", "ms", 30.2, "ccxt.pro loop", 6.1, 0.2, 0.1, 0.3))]
    assert "30 ms after a bar closes, against 6 ms for the baseline (ccxt.pro loop)" in to_readme(document)
    document["rows"] = [asdict(Row("latency.p50", "ms", 30.2))]
    assert "after a bar closes" not in to_readme(document)


def test_a_loss_is_reported_as_a_loss(tmp_path):
    document = read_document(document_of(tmp_path))
    document["rows"] = [asdict(Row("toggle.x", TIME_UNIT, 393.2, "off; 72 cycles", 349.7, 0.889, 0.854, 0.919))]
    document["rows"].append(document["rows"][0] | {"name": row_of_key("o")})
    assert "| `o` optimistic execution | not measured | 1.12× slower (1.09–1.17) |" in to_readme(document)
    row = "| `x`: stream multiplexing on | ms per cycle | 393.2 | off | 349.7 | 1.12× slower (1.09–1.17) | 72 |"
    assert row in to_markdown(document)


def test_the_benchmark_page_is_generated_from_the_stored_results_with_a_title_for_each_row():
    document = read_document(REPOSITORY / "docs" / "reference" / "bench.json")
    page = (REPOSITORY / "docs" / "reference" / "bench.md").read_text(encoding="utf-8")
    assert page == to_markdown(document)
    assert "## Other results" not in page
    rows = [Row(**row) for row in document["rows"]]
    shown = [row for row in rows if not row.name.endswith((".low", ".high"))]
    assert page.count("\n| ") - 2 * page.count("\n| case |") == len(shown)


def test_the_whole_table_has_every_row(tmp_path):
    text = to_markdown(read_document(document_of(tmp_path)))
    assert "| `all.two.3ms` | ms | 1 | all off | 2 | 2.0× faster (1.5–2.5) |" in text
    assert "short form" in text


def test_what_was_not_measured_is_said(tmp_path):
    path = tmp_path / "all.json"
    bench_all(True, path, "", QUIET, works([], {"two"}))
    assert "Not measured: two." in to_markdown(read_document(path))


def test_another_file_is_refused(tmp_path):
    path = tmp_path / "x.json"
    for text in ("{", "[]", '{"rows": []}', '{"rows": [{"name": 1}], "settings": {"tasks": {}}}'):
        path.write_text(text, encoding="utf-8")
        with pytest.raises(PublishError, match="not written by"):
            read_document(path)
    with pytest.raises(PublishError, match="No such file"):
        read_document(tmp_path / "nothing.json")


def test_our_own_readme_shows_the_figures_that_are_kept():
    """README and the file of figures come from one run: `make bench`."""
    kept, readme = (
        REPOSITORY / "docs" / "reference" / "bench.json",
        (REPOSITORY / "README.md").read_text(encoding="utf-8"),
    )
    shown = readme[readme.index(BEGIN) : readme.index(END) + len(END)]
    if kept.exists():
        assert shown == to_readme(read_document(kept))
    else:
        assert "×" not in shown, "figures without the file that they came from"


@pytest.mark.slow
def test_a_resampled_market_loads_like_any_other(tmp_path):
    path = tmp_path / "market.parquet"
    write_market(path, 64, seed=1)
    data = load_market(path)
    assert len(data.spec.instruments) == 64
    assert data.layout.steps_total == STEPS
    returns = np.diff(np.log(data.closes(0, STEPS)), axis=1)
    real = load_market("us-stocks")
    spread = np.diff(np.log(real.closes(0, real.layout.steps_total)), axis=1).std()
    assert 0.6 * spread < returns.std() < 1.6 * spread, "it moves as much as what it was drawn from"
    again = tmp_path / "again.parquet"
    write_market(again, 64, seed=1)
    assert np.array_equal(load_market(again).closes(0, STEPS), data.closes(0, STEPS))


@pytest.mark.slow
def test_a_library_row_compares_kernels_that_agree():
    (row,) = asyncio.run(collect(library_rows(2_000), []))
    assert row.name == "scale.library.2000.resampled"
    assert row.ratio is not None
    assert row.ours > 0.0


def test_a_resampled_library_is_taken_as_a_mined_one(tmp_path):
    path = tmp_path / "library.npz"
    write_library(path, 3_000, 64, seed=1)
    library = mined_library(path, 64)
    assert library.patterns.shape == (3_000, 64)
    assert np.allclose(library.patterns.mean(axis=1), 0.0, atol=1e-4)
    assert np.allclose(library.patterns.std(axis=1), 1.0, atol=1e-2)
    assert len(np.unique(library.patterns[:, 10])) > 2_900
