"""The page's section on what each key did: each gain with its interval."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from core.model.loop import Loop
from core.model.text.plain_text import duration
from core.observe.analysis.results.table import ResultRow, Results, ResultTable
from core.observe.report.layout import Block, Items, Paragraph, Picture, ReportTable, Section
from core.observe.report.page.pictures import GainMark, Label, gain_plot
from core.observe.report.results.row_text import ResultWords, context_text, gain_text, harm_of, times_text

GAINS_SHOWN: Final = 10
OTHERS_SHOWN: Final = 4
_NO_GAINS: Final = (
    "No two settings were compared. To measure a key, press it in the monitor, or run `tradetui experiment`."
)


def keys_section(table: ResultTable, loop: Loop) -> Section:
    """Return the gains of `table`. The section has no blocks if the loop has no keys."""
    words = ResultWords(table, loop)
    compared = _compared(table)
    if not compared:
        return Section(words.title, (Paragraph(_NO_GAINS),) if loop.keys else ())
    shown = _largest(compared, GAINS_SHOWN)
    marks = [_mark(words, row) for row in shown]
    caption = "A key switches an optimisation. Each row has its speed-up of the mean cycle, with the 95 % interval."
    if _has_setting_with_two_times(shown):
        caption += " Each row compares its own cycles, so one setting can show different times."
    if len(shown) < len(compared):
        caption += f" These are the {len(shown)} largest of {len(compared)} changes."
    rows = tuple((words.label(row), words.start(row), times_text(row), gain_text(row)) for row in shown)
    markdown = ReportTable(("key", "from", "cycle", "gain"), rows, caption, text_columns=2)
    blocks: list[Block] = [Picture(gain_plot(marks), caption, markdown)]
    if warnings := tuple(words.warnings(with_overload=False, with_lower_bound=False)):
        blocks.append(Items(warnings))
    return Section(words.title, tuple(blocks))


def other_results(results: Results, loop: Loop, drawn: ResultTable) -> list[Block]:
    """Return the largest gains that the page lacks, for the folded part. The page has drawn the table `drawn`."""
    on_page = _largest(_compared(drawn), GAINS_SHOWN)
    others = [row for table in results.tables for row in _compared(table) if row not in on_page]
    words = ResultWords(drawn, loop)
    rows = tuple(
        (words.label(row), context_text(row.context), times_text(row), gain_text(row))
        for row in _largest(others, OTHERS_SHOWN)
    )
    caption = f"The {len(rows)} largest of {len(others)}; `--json` has all." if len(rows) < len(others) else ""
    blocks: list[Block] = []
    if rows:
        blocks.append(ReportTable(("key", "measured", "cycle", "gain"), rows, caption, text_columns=2, wrapped=(1,)))
    if results.omissions:
        blocks.append(Items(results.omissions))
    return blocks


def _compared(table: ResultTable) -> list[ResultRow]:
    return [row for row in table.rows if row.reference is not None and not row.is_measured_elsewhere]


def _largest(rows: Sequence[ResultRow], count: int) -> list[ResultRow]:
    """Return the `count` rows with the largest clear gains or losses, in their order."""
    largest = sorted(rows, key=lambda row: -max(row.clear_ratio, 1 / row.clear_ratio))[:count]
    return [row for row in rows if row in largest]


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
    origin = f"from {words.short_name(row.reference)}"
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
