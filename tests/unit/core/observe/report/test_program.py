"""`tradetui report` and `tradetui compare` on the recordings of profiled programs."""

from __future__ import annotations

import json
import re
from dataclasses import replace

import numpy as np
import pytest

from core.model.hangs import Hang
from core.model.loop import Span, SpanTree, function_of
from core.model.program import Slowdown
from core.model.toggles import BASELINE, pressed
from core.model.traced_cycles import PROGRAM, CycleCause
from core.observe.report.comparison import ProfileSeries, common_rows, load_series, save_series
from tests.support.command_line import said
from tests.support.program import ANALYZE, FETCH, INDICATORS, ORDERS, PROCESS, TREE, WMA, FakeProgram, candle_bot

HOSTILE = "<script>$x^2$</script>|[a](b)"

pytestmark = pytest.mark.slow


def test_the_report_ranks_a_rare_stage_first_and_keeps_names_as_text(tmp_path, capsys, monkeypatch):
    tree = TREE.with_span(Span(HOSTILE, PROCESS, file=HOSTILE, line=1))
    program = FakeProgram(lambda *cycle: candle_bot(*cycle) | {HOSTILE: 1.0}, tree=tree)
    session = str(program.record(tmp_path / "bot", 240).directory)
    html, md, values = (tmp_path / name for name in ("r.html", "r.md", "r.json"))
    code, _, error = said(capsys, monkeypatch, "report", session, f"--html={html}", f"--md={md}", f"--json={values}")
    assert code == 0, error

    text, found = md.read_text(encoding="utf-8"), json.loads(values.read_text(encoding="utf-8"))
    assert f"**{function_of(WMA)} takes 65% of the total time.**" in text
    assert "One cycle in 12 is heavy" in text
    assert "thread, in fit, +2.4 s parallel" in text
    assert "no difference in 120 calls" in text
    assert "This is not a sandbox" in text
    assert not re.search(r"swarm|consensus|quic|venue|toggle", text, re.I)
    assert "<script>" not in html.read_text(encoding="utf-8")
    assert r"\<script>\$x^2\$\</script>\|\[a\](b)" in text

    first, by_name = found["ranking"][0], {stage["name"]: stage for stage in found["ranking"]}
    assert (first["name"], first["p50_ms"], first["line"]) == (WMA, 0.0, 12)
    assert first["low"] < first["exclusive_share"] < first["high"]
    assert by_name[FETCH]["gain_if_halved_is_bound"]
    assert [(each["cycle"] % 12, next(iter(each["own_ms"]))) for each in found["slowest_cycles"]] == [(0, WMA)] * 5


def test_the_report_names_a_recorded_slowdown(tmp_path, capsys, monkeypatch):
    program = FakeProgram()
    program.change(slowdowns=(Slowdown(WMA, 2.0, 62.0, 3, 22, is_before_a_bound=True),))
    session = str(program.record(tmp_path / "bot", 24).directory)
    said(capsys, monkeypatch, "report", session, f"--md={tmp_path / 'r.md'}", f"--json={tmp_path / 'r.json'}")
    text = (tmp_path / "r.md").read_text(encoding="utf-8")
    assert "slowed from at most 2.00 ms to 62.0 ms between cycles 3 and 22; memory is unknown." in text
    (found,) = json.loads((tmp_path / "r.json").read_text(encoding="utf-8"))["slowdowns"]
    assert (found["stage"], found["after_ms"], found["memory_grew"]) == (WMA, 62.0, None)


def test_a_hang_that_never_ended_is_the_headline(tmp_path, capsys, monkeypatch):
    program = FakeProgram()
    program.change(hangs=(Hang(PROGRAM, 25, 0, 106e3, CycleCause.NETWORK, ("bot:order:9",), 5.0),))
    session = str(program.record(tmp_path / "bot", 24).directory)
    said(capsys, monkeypatch, "report", session, f"--md={tmp_path / 'r.md'}")
    text = (tmp_path / "r.md").read_text(encoding="utf-8")
    assert "**Cycle 25 was still unfinished after 1 min 46 s" in text
    assert f"only the completed cycles: {function_of(WMA)} takes" in text
    assert "Left out: cycle 25" in text.partition("Why cycles were slow")[2]


def test_the_report_mentions_growth_of_unknown_cause(tmp_path, capsys, monkeypatch):
    program = FakeProgram()
    program.change(unclear_growth=Slowdown(WMA, 2.0, 62.0, 3, 22, cpu_queue_before_ms=1.0, cpu_queue_after_ms=50.0))
    session = str(program.record(tmp_path / "bot", 24).directory)
    said(capsys, monkeypatch, "report", session, f"--md={tmp_path / 'r.md'}", f"--json={tmp_path / 'r.json'}")
    assert "a busy machine caused this is unknown." in (tmp_path / "r.md").read_text(encoding="utf-8")
    result = json.loads((tmp_path / "r.json").read_text(encoding="utf-8"))
    assert result["slowdowns"] == []
    assert "waiting for a processor (1.00 ms → 50.0 ms in the whole cycle)" in result["notes"][0]


def test_one_cycle_is_enough_for_a_report_without_intervals(tmp_path, capsys, monkeypatch):
    session = str(FakeProgram().record(tmp_path / "bot", 1).directory)
    code, text, _ = said(capsys, monkeypatch, "report", session)
    assert code == 0
    assert "Confidence intervals need 20 cycles" in " ".join(text.split())
    code, _, error = said(capsys, monkeypatch, "report", session, "--toggles", "t")
    assert code != 0
    assert "it has 1 with the original code" in error


def test_compare_finds_a_rare_stage_that_became_slower(tmp_path, capsys, monkeypatch):
    faster = FakeProgram(lambda cycle, _: candle_bot(cycle, pressed(BASELINE, "t")))
    before = faster.record(tmp_path / "before", 240).directory
    after = FakeProgram(seed=2).record(tmp_path / "after", 240).directory
    save_series(load_series(before)[BASELINE], tmp_path / "kept.json")
    values = tmp_path / "c.json"
    code, text, _ = said(capsys, monkeypatch, "compare", str(tmp_path / "kept.json"), str(after), f"--json={values}")
    spans = json.loads(values.read_text(encoding="utf-8"))["spans"]
    assert code == 1
    assert {each["name"] for each in spans if each["slowdown"]} == {PROCESS, ANALYZE, INDICATORS, WMA, "untimed"}
    assert next(each["ratio"] for each in spans if each["name"] == WMA) == pytest.approx(5.0, rel=0.05)
    assert "mean time per cycle" in text


@pytest.mark.parametrize(("late", "others"), [(WMA, {"untimed"}), (ORDERS, set())])
def test_a_stage_that_only_one_run_timed_is_not_compared_nor_the_untimed_time_that_held_it(late, others):
    coarse = SpanTree(tuple(span for span in TREE.spans if span.name != late))
    before = ProfileSeries("a", BASELINE, {}, {}, (), np.ones((1, len(coarse) + 1)), tree=coarse)
    after = replace(before, times_ms=np.ones((1, len(TREE) + 1)), tree=TREE)
    assert set(common_rows(before, after)) == {*coarse.names, *others}
