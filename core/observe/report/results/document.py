"""The results of a session as sections of a report, as plain values, and as the files of an export."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from core.model.loop import Loop
from core.model.text.plain_text import plain
from core.observe.analysis.captions import CaptionKind
from core.observe.analysis.results.table import ResultRow, Results
from core.observe.report.layout import Block, Document, Items, ReportTable, Section, to_markdown
from core.observe.report.results.row_text import (
    FACTORIAL_NOTE,
    ResultWords,
    basis_text,
    gain_text,
    harm_of,
    is_overloaded,
    times_text,
)
from core.observe.report.spreadsheet import write_table

METHOD: Final = (
    "Times are means; brackets hold 95 % intervals. “Before/after” compares two settings that ran next to each other, "
    "and misses small gains. An experiment alternates them, so that the machine's changing speed cancels out. "
    + FACTORIAL_NOTE
)
RowValues = dict[str, str | float | None]


def results_sections(results: Results, loop: Loop) -> list[Section]:
    """Return a section for each context in which at least two settings have run."""
    tables = [table for table in results.tables if len(table.rows) > 1]
    return [_section(ResultWords(table, loop), results.omissions if table is tables[0] else ()) for table in tables]


def _section(words: ResultWords, omissions: Sequence[str]) -> Section:
    rows = words.table.rows
    columns = ("key", "from", "cycle", "gain", *words.figures(rows[0]), "measured", "setting")
    cells = tuple(
        (
            words.label(row),
            words.start(row),
            times_text(row),
            gain_text(row),
            *words.figures(row).values(),
            basis_text(row),
            "as above" if row.is_continuation else words.setting(row),
        )
        for row in rows
    )
    blocks: list[Block] = [ReportTable(columns, cells, METHOD, text_columns=2, wrapped=(1, len(columns) - 1))]
    if notes := (*words.warnings(), *omissions):
        blocks.append(Items(notes))
    return Section(words.title, tuple(blocks))


def row_values(words: ResultWords, row: ResultRow) -> RowValues:
    """Return a row for CSV or JSON, with the cycle numbers needed to check it. A ratio above 1 means faster."""
    figures = row.figures
    swarm = figures if words.loop.is_swarm else None
    gain = row.gain
    interval = gain.interval if gain else None
    reference = gain.before if gain else None
    return {
        "row": row.number,
        "key": words.label(row),
        "cycle_ms": figures.cycle_ms if figures else None,
        "fill_ms": swarm.orders.mean_ms if swarm and swarm.orders else None,
        "rounds": swarm.rounds if swarm else None,
        "bytes": swarm.bytes_on_wire if swarm else None,
        "ratio": interval.ratio if interval else None,
        "low": interval.low if interval else None,
        "high": interval.high if interval else None,
        "basis": gain.basis.value if gain else None,
        "reference_row": row.reference_number if gain else None,
        "setting": plain(words.loop.in_words(row.toggles)),
        "condition": row.context.condition.value,
        "disturbances": "; ".join(row.context.disturbances),
        "cycles": figures.cycles if figures else None,
        "first_cycle": figures.first_cycle if figures else None,
        "last_cycle": figures.last_cycle if figures else None,
        "reference_first_cycle": reference.first_cycle if reference else None,
        "reference_last_cycle": reference.last_cycle if reference else None,
        "harm_to_fills": harm_of(row),
        "overloaded": is_overloaded(row),
        "reference_ms": reference.cycle_ms if reference else None,
        "reference_setting": None if row.reference is None else plain(words.loop.in_words(row.reference)),
    }


def results_values(results: Results, loop: Loop) -> list[list[RowValues]]:
    """Return the rows of each table, for JSON."""
    return [[row_values(ResultWords(table, loop), row) for row in table.rows] for table in results.tables]


def write_results(folder: Path, results: Results, loop: Loop, captions: Sequence[str]) -> None:
    """Add the results to the export in `folder`, unless only one setting has run. Raises OSError."""
    sections = results_sections(results, loop)
    if not sections:
        return
    # The conditions and faults of the moment do not apply to every table, and each table names its own.
    lasting = [each for each in captions if CaptionKind.of(each) not in (CaptionKind.CONDITION, CaptionKind.FAULT)]
    document = Document("Results", ", ".join(lasting) or loop.name, tuple(sections))
    (folder / "results.md").write_text(to_markdown(document), encoding="utf-8")
    values = [row for table in results_values(results, loop) for row in table]
    write_table(folder / "results.csv", list(values[0]), [list(row.values()) for row in values])
