"""The details of the keys in one section: what was measured, what is left to gain, and what to do next."""

from __future__ import annotations

from core.observe.analysis.results.table import ResultTable
from core.observe.report.details.cycle import footing
from core.observe.report.layout import Block, Headline, Items, Paragraph, ReportTable, Section
from core.observe.report.optimisations import Optimisation, gain_words
from core.observe.report.page.keys import result_tables
from core.observe.report.report import Report


def key_details(report: Report, drawn: ResultTable) -> Section:
    """Return the section. The page has drawn the table `drawn`."""
    blocks = result_tables(report.evidence.results, report.evidence.end.loop, drawn)
    if report.experiments:
        blocks.append(_experiments(report))
    if report.optimisations:
        blocks += _limits(report)
    if advice := tuple(f"{each.text} ({each.evidence})" for each in report.recommendations):
        blocks += [Headline("What to do next"), Items(advice)]
    return Section("Keys: measurements, limits and advice", tuple(blocks))


def _experiments(report: Report) -> ReportTable:
    rows = tuple(
        (
            each.change,
            each.began_with,
            gain_words(each) + each.fill_clause + (f"; ended early: {each.failure}" if each.failure else ""),
            f"{each.cycles:,}",
            ", ".join(each.captions) or "none",
            each.fills,
        )
        for each in report.experiments
    )
    return ReportTable(
        ("changed", "from", "gain (95 % interval)", "cycles", "captions", "time to the fill"),
        rows,
        "Every experiment of this session, oldest first, in the direction in which it ran.",
        text_columns=2,
        wrapped=(0, 1, 2, 4, 5),
    )


def _limits(report: Report) -> list[Block]:
    """Return the most that each key which is off could gain, with the return on work where that applies."""
    has_work = report.has_own_days or not report.evidence.settings.strategy
    columns = ["key", "change", "acts on", "at most"]
    caption = f"The most that each key could speed up the cycle, by Amdahl's law; from {footing(report)}."
    optimisations = list(report.optimisations)
    if has_work:
        columns += ["ms saved", "from", "days of work", "risk", "ms saved per day"]
        caption += " Days and risk are estimates for a similar system; set your own days with `--days`."
        optimisations.sort(key=lambda each: (each.saved_ms_per_day is None, -(each.saved_ms_per_day or 0.0)))
    rows = tuple(_limit_cells(each) + (_work_cells(each) if has_work else ()) for each in optimisations)
    blocks: list[Block] = [Headline("Limits"), ReportTable(tuple(columns), rows, caption, text_columns=2)]
    if reasons := tuple(f"{each.name}: {each.why_different}." for each in optimisations if each.why_different):
        blocks += [Paragraph("Where an experiment differs from its limit by over 20 %:"), Items(reasons)]
    return blocks


def _limit_cells(each: Optimisation) -> tuple[str, ...]:
    is_single = len(each.key) == 1
    return (
        each.key if is_single else "all",
        f"{each.name} {each.change}" if is_single else f"{each.change} together",
        f"{each.share:.1%}",
        "no limit" if each.projected is None else f"{each.projected:.2f}×",
    )


def _work_cells(each: Optimisation) -> tuple[str, ...]:
    return (
        f"{each.saved_ms:.2f}",
        each.saved_from,
        f"{each.days:g}" if each.days else "–",
        each.risk or "–",
        "–" if each.saved_ms_per_day is None else f"{each.saved_ms_per_day:.2f}",
    )
