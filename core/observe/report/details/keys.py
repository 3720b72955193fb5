"""The details of the keys: the results that the page does not draw, and the return on work if the user asks for it."""

from __future__ import annotations

from core.model.text.plain_text import counted
from core.observe.analysis.results.table import ResultTable
from core.observe.report.details.cycle import footing
from core.observe.report.layout import Paragraph, ReportTable, Section
from core.observe.report.optimisations import Optimisation
from core.observe.report.page.keys import other_results
from core.observe.report.report import Report


def key_details(report: Report, drawn: ResultTable) -> Section:
    """Return the section. The page has drawn the table `drawn`."""
    evidence = report.evidence
    blocks = other_results(evidence.results, evidence.end.loop, drawn)
    if failed := [each for each in evidence.experiment_states if each.failure]:
        count = counted(len(failed), "experiment")
        blocks.append(Paragraph(f"{count} ended early. The last was {failed[-1].label}: {failed[-1].failure}."))
    if report.has_own_days:
        blocks.append(_return_on_work(report))
    return Section("More on the keys", tuple(blocks))


def _return_on_work(report: Report) -> ReportTable:
    estimated = [each for each in report.optimisations if each.saved_ms_per_day is not None]
    estimated.sort(key=lambda each: -(each.saved_ms_per_day or 0.0))
    columns = ("key", "ms saved", "from", "days of work", "ms saved per day")
    return ReportTable(columns, tuple(map(_work_cells, estimated)), f"Per cycle; {footing(report)}.")


def _work_cells(each: Optimisation) -> tuple[str, ...]:
    return (
        f"{each.key} {each.name}" if len(each.key) == 1 else each.name,
        f"{each.saved_ms:.2f}",
        each.saved_from,
        f"{each.days:g}",
        f"{each.saved_ms_per_day:.2f}",
    )
