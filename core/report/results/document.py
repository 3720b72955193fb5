"""The table of results as a section of a report, as plain values, and as the files of an export."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from core.analysis.results.table import ResultRow
from core.client.profile_snapshot import add_to_index
from core.report.layout import Block, Document, Headline, Items, ReportTable, Section, to_markdown
from core.report.results.row_text import METHOD, ResultWords, basis_text, gain_text, harm_of, is_overloaded
from core.report.spreadsheet import write_table


def results_section(words: ResultWords) -> Section:
    """Return the section of a report. It has no blocks if only one setting has run."""
    if len(words.table.rows) < 2:
        return Section(words.title, ())
    columns = ("row", "key", *words.figure_names, "gain", "measured", "setting")
    rows = tuple(
        (str(row.number), words.label(row), *words.figures(row), gain_text(row), _basis(words, row), words.setting(row))
        for row in words.table.rows
    )
    table = ReportTable(columns, rows, METHOD, text_columns=2, wrapped=(len(columns) - 1,))
    blocks: list[Block] = [Headline(words.headline()), table]
    if notes := tuple(filter(None, (words.overall(), *words.warnings(), *words.table.omissions))):
        blocks.append(Items(notes))
    return Section(words.title, tuple(blocks))


def _basis(words: ResultWords, row: ResultRow) -> str:
    times = words.compared_times(row)
    return f"{basis_text(row)}: {times}" if times else basis_text(row)


def row_values(words: ResultWords, row: ResultRow) -> dict[str, str | float | None]:
    """Return a row for CSV or JSON, with the cycle numbers needed to check it. A ratio above 1 means faster."""
    figures = row.figures
    swarm = figures if words.loop.is_swarm else None
    gain = row.gain
    interval = gain.interval if gain else None
    reference = gain.reference if gain else None
    return {
        "row": row.number,
        "key": words.label(row),
        "cycle_ms": figures.cycle_ms if figures else None,
        "fill_ms": swarm.fills.summary.mean_ms if swarm and swarm.fills.summary else None,
        "rounds": swarm.rounds if swarm else None,
        "bytes": swarm.bytes_on_wire if swarm else None,
        "ratio": interval.ratio if interval else None,
        "low": interval.low if interval else None,
        "high": interval.high if interval else None,
        "basis": gain.basis.value if gain else None,
        "reference_row": row.reference_number if gain else None,
        "setting": words.setting(row),
        "condition": words.table.context.condition.value,
        "disturbances": "; ".join(words.table.context.disturbances),
        "cycles": figures.cycles if figures else None,
        "first_cycle": figures.first_cycle if figures else None,
        "last_cycle": figures.last_cycle if figures else None,
        "reference_first_cycle": reference.first_cycle if reference else None,
        "reference_last_cycle": reference.last_cycle if reference else None,
        "harm_to_fills": harm_of(gain),
        "overloaded": is_overloaded(row),
    }


def table_values(words: ResultWords) -> list[dict[str, str | float | None]]:
    return [row_values(words, row) for row in words.table.rows]


def write_results(folder: Path, words: ResultWords, captions: Sequence[str]) -> None:
    """Add the table to the export in `folder`, unless only one setting has run. Raises OSError."""
    section = results_section(words)
    if not section.blocks:
        return
    values = table_values(words)
    document = Document("Results", ", ".join(captions) or words.loop.name, (section,))
    (folder / "results.md").write_text(to_markdown(document), encoding="utf-8")
    write_table(folder / "results.csv", list(values[0]), [list(row.values()) for row in values])
    add_to_index(folder, ("results.md", "results.csv"))
