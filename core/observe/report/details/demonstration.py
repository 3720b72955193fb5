"""The sections that mean something only for the built-in agents: the reference profile, and whether a GPU would pay."""

from __future__ import annotations

from core.observe.analysis.stages import plain_name
from core.observe.report.layout import Items, Paragraph, ReportTable, Section
from core.observe.report.report import Report


def demonstration_sections(report: Report) -> tuple[Section, ...]:
    return Section("Would a GPU help?", (Paragraph(report.gpu.text),)), _reference(report)


def _reference(report: Report) -> Section:
    rows = tuple(
        (
            plain_name(row.name),
            f"{row.reference_ms:.3f}",
            f"{row.ms:.3f}",
            f"{row.reference_inclusive_share:.1%}",
            f"{row.inclusive_share:.1%}",
            f"{row.reference_exclusive_share:.1%}",
            f"{row.exclusive_share:.1%}",
        )
        for row in report.compared
    )
    columns = ("operation", "ref. ms", "ms", "ref. total share", "total share", "ref. own share", "own share")
    return Section(
        "Comparison with the reference profile",
        (
            Paragraph(
                "The reference profile was measured on the trading system that tradetui was modelled on, over 100"
                " cycles of the same operations: it shows where the time went there."
            ),
            ReportTable(columns, rows, "Per cycle. Columns marked 'ref.' show the reference, counted the same way."),
            Paragraph("Caveats about the reference profile's own figures:"),
            Items(report.flaws),
        ),
    )
