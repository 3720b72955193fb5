"""The page's section on what each key did: the table's verdict, and each gain with its interval."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from core.model.conditions import Condition
from core.model.loop import Loop
from core.model.text.plain_text import duration
from core.observe.analysis.results.change import Context
from core.observe.analysis.results.table import ResultRow, Results, ResultTable
from core.observe.report.layout import Block, Headline, Items, Note, Paragraph, Picture, ReportTable, Section
from core.observe.report.page.pictures import GainMark, Label, gain_plot
from core.observe.report.results.document import results_sections
from core.observe.report.results.row_text import LOWER_BOUND, ResultWords, gain_text, harm_of, times_text

GAINS_SHOWN: Final = 10
_NO_GAINS: Final = (
    "No two settings were compared. To measure a key, press it in the monitor, or run `tradetui experiment`."
)


def table_to_draw(results: Results, condition: Condition) -> ResultTable:
    """Return the table under `condition` that has the most gains, preferring one without disturbances."""

    def merit(table: ResultTable) -> tuple[bool, bool, int]:
        gains = sum(row.gain is not None for row in table.rows)
        return gains > 0, not table.context.disturbances, gains

    tables = [table for table in results.tables if table.context.condition is condition and len(table.rows) > 1]
    return max(tables, key=merit, default=ResultTable(context=Context(condition, ())))


def keys_section(table: ResultTable, loop: Loop) -> Section:
    """Return the gains of `table`. The section has no blocks if the loop has no keys."""
    words = ResultWords(table, loop)
    compared = [row for row in table.rows if row.reference is not None and not row.is_measured_elsewhere]
    if not compared:
        return Section(words.title, (Paragraph(_NO_GAINS),) if loop.keys else ())
    largest = sorted(compared, key=lambda row: -max(row.clear_ratio, 1 / row.clear_ratio))[:GAINS_SHOWN]
    shown = [row for row in compared if row in largest]
    marks = [_mark(words, row) for row in shown]
    caption = "A key switches an optimisation. Each row has its speed-up of the mean cycle, with the 95 % interval."
    if _has_setting_with_two_times(shown):
        caption += " Each row compares its own cycles, so one setting can show different times."
    if len(shown) < len(compared):
        caption += f" These are the {len(shown)} largest of {len(compared)} changes."
    rows = tuple(
        (str(row.number), words.label(row), words.start(row), times_text(row), gain_text(row)) for row in shown
    )
    markdown = ReportTable(("row", "key", "from", "cycle", "gain"), rows, caption, text_columns=3)
    blocks: list[Block] = [Picture(gain_plot(marks), caption, markdown)]
    if verdict := words.headline():
        blocks.insert(0, Paragraph(verdict))
    if warnings := tuple(words.warnings(with_lower_bound=False)):
        blocks.append(Items(warnings))
    return Section(words.title, tuple(blocks))


def result_tables(results: Results, loop: Loop, drawn: ResultTable) -> list[Block]:
    """Return every table of results in full, for the folded part. The page has the verdict on `drawn` already."""
    blocks: list[Block] = []
    words = ResultWords(drawn, loop)
    for section in results_sections(replace(results, omissions=()), loop):
        if section.title == words.title:
            blocks += [block for block in section.blocks if isinstance(block, ReportTable)]
            if words.has_lower_bound:
                blocks.append(Note(LOWER_BOUND))
        else:
            blocks += [Headline(f"{section.title}."), *section.blocks]
    return [*blocks, Items(results.omissions)] if blocks and results.omissions else blocks


def _has_setting_with_two_times(rows: Sequence[ResultRow]) -> bool:
    times = set()
    for row in rows:
        if row.gain is not None:
            times.add((row.reference, duration(row.gain.before.cycle_ms)))
            times.add((row.toggles, duration(row.gain.after.cycle_ms)))
    return len(times) > len({setting for setting, _ in times})


def _mark(words: ResultWords, row: ResultRow) -> GainMark:
    name = words.label(row)
    key, _, rest = name.partition(" ")
    assert row.reference is not None
    origin = f"row {row.number}, from {words.short_name(row.reference)}"
    if len(row.keys) == 1 or key in ("0", "9"):
        label = Label(key=key, text=rest, note=origin)
    else:
        label = Label(text=name, note=origin)
    return GainMark(
        label=label,
        value=Label(text=gain_text(row), note=times_text(row)),
        interval=None if row.gain is None else row.gain.interval,
        colour=_colour(row),
    )


def _colour(row: ResultRow) -> str:
    if row.clear_ratio == 1.0:
        return "muted"
    if row.clear_ratio < 1.0:
        return "bad"
    return "warn" if harm_of(row) else "good"
