"""What every front page says: a swarm's, a trader's, a program's, and that of an export."""

from __future__ import annotations

from dataclasses import replace
from statistics import fmean

import pytest

from core.model.text.plain_text import duration
from core.model.toggles import BASELINE, OPTIMISED
from core.observe.analysis.results.table import Results
from core.observe.report.document import document_of
from core.observe.report.evidence import read_evidence
from core.observe.report.export import PAGE_FILE, finish_export
from core.observe.report.layout import Headline, Section, to_html
from core.observe.report.overload import overload_of
from core.observe.report.page.bottleneck import opening_section
from core.observe.report.program import document as program_document
from core.observe.report.program.findings import make_program_report
from core.observe.report.report import make_report
from tests.support.program import FakeProgram
from tests.support.report_pages import must_be_one_page, words_of
from tests.support.sessions.recorded import recorded_session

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


def exported(folder, snapshot, results=None) -> str:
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


def unclear(table):
    """Return `table` without clear gains, so that a page opens with the stages of one setting."""
    rows = (replace(row, gain=row.gain and replace(row.gain, interval=None)) for row in table.rows)
    return replace(table, rows=tuple(rows))


def test_the_tile_has_the_mean_of_its_row_or_says_why_not(evidence):
    table = unclear(evidence.results.present)
    row = table.row_between(BASELINE, OPTIMISED)
    cycles = evidence.by_toggles[OPTIMISED]
    later = [replace(each, cycle=each.cycle + 1000, wall_ms=3 * each.wall_ms) for each in cycles]

    *_, bars, tiles = opening_section([*cycles, *later], table, evidence.end).blocks
    assert dict(tiles.figures)["mean cycle"] == duration(row.figures.cycle_ms)
    assert f"those of row {row.number}" in bars.caption

    *_, bars, tiles = opening_section(later, table, evidence.end).blocks
    assert dict(tiles.figures)["mean cycle"] == duration(fmean(each.wall_ms for each in later))
    assert f"Row {row.number} of the keys has {duration(row.figures.cycle_ms)}" in bars.caption


def test_an_export_leaves_out_the_same_warm_up_as_the_report(evidence, tmp_path):
    count = len(evidence.by_toggles[evidence.end.toggles])
    assert f"Mean of {count} cycles" in front(exported(tmp_path, evidence.end))
