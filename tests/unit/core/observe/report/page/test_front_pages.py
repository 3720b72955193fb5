"""What every front page says: a swarm's, a trader's, a program's, and that of an export."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from tempfile import mkdtemp

import pytest
from msgspec.structs import replace as replace_struct

from core.model.hangs import Hang, HangState
from core.model.traced_cycles import CycleCause
from core.observe.analysis.experiments.fills import OrderTotals
from core.observe.analysis.results.table import Results
from core.observe.report.document import document_of
from core.observe.report.evidence import read_evidence
from core.observe.report.export import PAGE_FILE, finish_export
from core.observe.report.layout import Headline, Section, to_html
from core.observe.report.overload import overload_of
from core.observe.report.page.functions import functions_section, hot_functions
from core.observe.report.page.opening import opening_section
from core.observe.report.program import document as program_document
from core.observe.report.program.findings import make_program_report
from core.observe.report.report import make_report, to_dict
from core.observe.report.results.conclusion import conclusion_text
from core.timing.stacks import flame
from tests.support.program import FakeProgram
from tests.support.report_pages import must_be_one_page, words_of
from tests.support.sessions.recorded import recorded_session
from tests.support.sessions.traced import slow

pytestmark = pytest.mark.slow

LEDGER = (Section("", (Headline("The strategy earned 1.00."),)),)


@pytest.fixture(scope="module")
def evidence(tmp_path_factory):
    return read_evidence(recorded_session(tmp_path_factory.mktemp("front") / "session"))


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    return make_program_report(FakeProgram().record(tmp_path_factory.mktemp("front") / "bot", 60))


def front(page: str) -> str:
    return " ".join(words_of(page.partition("<details")[0]))


def exported(parent, snapshot, results=None) -> str:
    folder = Path(mkdtemp(dir=parent))
    finish_export(folder, snapshot, results or Results(), profile=None, summary=None, with_slow_cycles=False)
    return (folder / PAGE_FILE).read_text(encoding="utf-8")


def swarm_pages(evidence, folder) -> list[str]:
    report = make_report(evidence, {})
    reports = [to_html(document_of(report, ledger=ledger)) for ledger in ((), LEDGER)]
    return [*reports, exported(folder, evidence.end, evidence.results)]


def program_pages(report, folder) -> list[str]:
    return [to_html(program_document.document_of(report)), exported(folder, report.run.end)]


def waiting(cycles, share):
    return tuple(replace(each, run_queue_ms=share * each.wall_ms, cpu_ms=0.1 * each.wall_ms) for each in cycles)


@pytest.mark.parametrize(("share", "is_overloaded"), [(0.72, True), (0.01, False)])
def test_overload_is_stated_between_the_bottleneck_and_its_picture(evidence, program, tmp_path, share, is_overloaded):
    swarm = replace(evidence, end=replace(evidence.end, cycles=waiting(evidence.end.cycles, share)))
    run = replace(program.run, end=replace(program.run.end, cycles=waiting(program.run.end.cycles, share)))
    pages = program_pages(replace(program, run=run), tmp_path)
    assert ("Halving" not in pages[0]) == is_overloaded
    must_be_one_page(pages[0])
    pages += swarm_pages(swarm, tmp_path) + swarm_pages(replace(swarm, results=Results()), tmp_path)
    for page in pages:
        opening = front(page.partition("<figure")[0])
        assert ("The machine was overloaded: cycles waited 72% of their time for a CPU." in opening) == is_overloaded


def test_an_overload_that_has_passed_is_stated_with_its_extent(evidence):
    cycles = evidence.end.cycles[:120]
    overload = overload_of(replace(evidence.end, cycles=waiting(cycles[:30], 0.8) + waiting(cycles[30:], 0.0)))
    assert overload.sentence().startswith("The machine was overloaded in about")
    assert not overload.is_prevailing


def test_every_front_page_has_the_same_conclusion(evidence, tmp_path):
    text = conclusion_text(evidence.conclusion, evidence.end.loop)
    assert text.total.startswith("Total: ")
    for page in map(front, swarm_pages(evidence, tmp_path)):
        assert all(each in page for each in (text.total, text.keys, text.bottleneck, text.next_step))
    assert to_dict(make_report(evidence, {}))["in_short"]["headline"] == " ".join(text.sentences)


def test_a_hang_has_the_cause_from_its_trace_and_only_the_users_places(evidence, tmp_path):
    ours = "core.node.leader.coordination:Coordinator.commit:106"
    hangs = (
        Hang("node-1", 33, 0, 24e3, CycleCause.UNKNOWN, (ours,), 1400.0, HangState.ENDED),
        Hang("node-1", 40, 0, 12e3, CycleCause.COMPUTING, ("mine:signal:7", ours), 1400.0, HangState.ENDED),
    )
    traced = (replace_struct(slow(33, 23e3, CycleCause.CPU_QUEUE, process="node-2"), process="node-1"),)
    end = replace(evidence.end, hangs=hangs, traced=traced)
    for text in map(front, swarm_pages(replace(evidence, end=end, final=end), tmp_path)):
        assert "Cycle 33 hung for 24 s, then continued: waiting for a CPU, on node 2; usually 1.40 s." in text
        assert "computing in signal (mine, line 7), on node 1" in text
        assert "Coordinator" not in text


def test_noise_and_the_profiler_are_not_top_functions():
    folded = b"c;a a.py:1 5\nc;StackSampler.unsubscribe stack_sampler.py:114;len 95\nc;[waiting for a CPU] 900\n"
    profile = flame(folded)
    (paragraph,) = functions_section(hot_functions(profile), "").blocks
    assert paragraph.text == "No function takes 1% of the sampled time."
    (picture,) = functions_section(hot_functions(flame(folded + b"c;b b.py:2 50\n")), "").blocks
    assert [name for name, *_ in picture.table.rows] == ["b"]


def test_a_lower_bound_is_explained_on_the_front_page_that_shows_it(evidence, tmp_path):
    def with_lost_order(figures):
        return replace(figures, orders=OrderTotals(orders=9, unfilled=0, expired=1, waiting=0, mean_ms=50.0))

    table = evidence.results.present
    first, row = table.rows
    row = replace(row, gain=replace(row.gain, before=with_lost_order(row.gain.before)))
    table = replace(table, rows=(replace(first, figures=with_lost_order(first.figures)), row))
    for shown, has_bound in ((table, True), (replace(table, last=table.first), False)):
        results = replace(evidence.results, tables=(shown,))
        for text in map(front, swarm_pages(replace(evidence, results=results), tmp_path)):
            assert ("≥" in text.replace("≥ marks", "")) == has_bound
            assert ("≥ marks a lower bound" in text) == has_bound


def test_an_export_says_with_what_it_was_measured(program, tmp_path):
    end = replace(program.run.end, captions=("an automatically chosen cycle",))
    assert "Measured with an automatically chosen cycle." in front(exported(tmp_path, end))


@pytest.mark.parametrize(("recorded", "is_cut"), [(20_000, False), (100_000, True)])
def test_a_front_page_says_if_only_the_last_cycles_were_read(evidence, program, tmp_path, recorded, is_cut):
    *pages, _ = swarm_pages(replace(evidence, cycles_recorded=recorded), tmp_path)
    run = replace(program.run, cycles_recorded=recorded)
    pages.append(to_html(program_document.document_of(replace(program, run=run))))
    for text in map(front, pages):
        assert (f"the last 20,000 of the {recorded:,} recorded cycles" in text) == is_cut


def test_a_gain_without_recorded_orders_has_no_tile_for_their_fills(evidence):
    table = evidence.results.present
    first, row = table.rows
    gain = replace(row.gain, before=replace(row.gain.before, orders=None), after=replace(row.gain.after, orders=None))
    table = replace(table, rows=(first, replace(row, gain=gain)))
    conclusion = replace(evidence, results=replace(evidence.results, tables=(table,))).conclusion
    tiles = opening_section(conclusion, evidence.end).blocks[-1]
    assert [name for name, _ in tiles.figures] == ["consensus rounds", "leader's traffic"]
