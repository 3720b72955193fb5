"""The sections that mean something only for the built-in agents: the reference profile, and whether a GPU would pay."""

from __future__ import annotations

from typing import Final

from core.observe.analysis.stages import CONSENSUS, MATCHING, ORDERS, plain_name
from core.observe.report.details.cycle import footing
from core.observe.report.layout import Paragraph, ReportTable, Section
from core.observe.report.report import Report

_COMPARED_SPANS: Final = (MATCHING.span, CONSENSUS.span, ORDERS.span)


def demonstration_sections(report: Report) -> tuple[Section, ...]:
    return Section("Would a GPU help?", (Paragraph(report.gpu.text),)), _reference(report)


def _reference(report: Report) -> Section:
    rows = tuple(
        (plain_name(row.name), f"{row.reference_inclusive_share:.1%}", f"{row.inclusive_share:.1%}")
        for row in report.compared
        if row.name in _COMPARED_SPANS
    )
    origin = (
        "The reference profile was measured on the trading system that tradetui was modelled on. Its votes and fills"
        " were timed waits, so only shares are comparable."
    )
    table = ReportTable(("share of the cycle", "reference", "here"), rows, f"Here: {footing(report)}.")
    return Section("Comparison with the reference profile", (Paragraph(origin), table))
