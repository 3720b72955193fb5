"""Names the rows of the table of results, and puts their gains into words."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from math import hypot, log
from typing import Final

from core.analysis.before_after import changed_keys
from core.analysis.bootstrap import PairedRatio
from core.analysis.direction import inverse
from core.analysis.results.measures import Basis, Gain
from core.analysis.results.table import ResultRow, ResultTable
from core.analysis.verdict.outcome import ChangeOutcome
from core.model.conditions import Condition
from core.model.loop import Loop, function_of
from core.model.toggles import BASELINE, OPTIMISED, listed, name_of, pressed
from core.report.experiment_words import fill_harm
from core.report.toggle_names import NAME_OF_KEY, value_name
from core.runtime.plain_text import byte_count, duration, plain

TITLE: Final = "What each key did"
METHOD: Final = (
    "Times are means; brackets hold 95 % intervals. “Before/after” compares two settings that ran next to each other, "
    "and misses small gains. An experiment alternates them, so that the machine's changing speed cancels out."
)
UNKNOWN: Final = "–"
DRIFT_FACTOR: Final = 1.2
"""A gain that differs by more than this from the quotient of its two rows is shown with the times that it compared."""


def ratio_text(interval: PairedRatio) -> str:
    """Format a clear gain with a factor above 1, as in `6.6× faster (5.1–8.4)`."""
    if interval.ratio < 1.0:
        return ratio_text(inverse(interval)).replace("faster", "slower")
    return f"{interval.ratio:.{_decimals(interval)}f}× faster {_bounds(interval)}"


def _bounds(interval: PairedRatio) -> str:
    decimals = _decimals(interval)
    return f"({interval.low:.{decimals}f}–{interval.high:.{decimals}f})"


def _decimals(interval: PairedRatio) -> int:
    if interval.low >= 10.0:
        return 0
    is_wide = interval.high - interval.low >= 0.5
    return 1 if is_wide and interval.low >= 1.1 else 2


def gain_text(row: ResultRow) -> str:
    gain = row.gain
    if gain is None:
        if row.figures is None and row.reference is not None and not row.is_brief:
            return "measuring…"
        return "" if row.reference is None else "not compared"
    if gain.interval is None:
        is_compiling = gain.reference is not None and gain.reference.is_compiling
        return "unclear: was compiling" if is_compiling else "unclear: too few cycles"
    if gain.is_clear:
        return ratio_text(gain.interval)
    return f"{'no change' if gain.is_tight else 'unclear'} {_bounds(gain.interval)}"


def basis_text(row: ResultRow) -> str:
    return "" if row.gain is None else f"vs {row.reference_number}, {row.gain.basis}"


def harm_of(gain: Gain | None) -> str:
    """Return a clause that says how a change delayed or lost fills; empty if there is no sign of that."""
    if gain is None or gain.fills is None:
        return ""
    return gain.fills.harm if isinstance(gain.fills, ChangeOutcome) else fill_harm(gain.fills)


def is_overloaded(row: ResultRow) -> bool:
    return any(each is not None and each.is_overloaded for each in (row.figures, row.gain))


def _may_equal(smaller: PairedRatio, larger: PairedRatio) -> bool:
    if not smaller.excludes_one and smaller.high < larger.ratio:
        return False
    return log(larger.ratio / smaller.ratio) <= hypot(smaller.half_width, larger.half_width)


def _rows_text(rows: list[ResultRow]) -> str:
    return f"{'Row' if len(rows) == 1 else 'Rows'} {listed([str(row.number) for row in rows])}"


class ResultWords:
    """Describes one table. The names of a user's switches are outside text, and are made plain here."""

    def __init__(self, table: ResultTable, loop: Loop) -> None:
        self.table = table
        switches = tuple(replace(each, name=function_of(each.name)) for each in loop.switches)
        self.loop = replace(loop, switches=switches)

    @property
    def title(self) -> str:
        condition, disturbances = self.table.context
        named = disturbances if condition is Condition.NONE else (str(condition), *disturbances)
        return plain(f"{TITLE}, with {listed(named)}") if named else TITLE

    def setting(self, row: ResultRow) -> str:
        return plain(self.loop.in_words(row.toggles))

    def label(self, row: ResultRow) -> str:
        """Name a row by the keys that lead to it from its reference, as in `b batching` or `m Raft`."""
        if row.reference is None:
            return self.setting(row)
        if len(row.keys) == 1:
            return self._key_label(row, row.keys[0])
        for key, preset in (("0", BASELINE), ("9", OPTIMISED)):
            if pressed(row.reference, key) == row.toggles:
                return f"{key} {self.loop.in_words(preset)}"
        values = {value_name(row.toggles, key) for key in row.keys}
        return f"{' '.join(row.keys)} {values.pop() if len(values) == 1 else 'together'}"

    def short_label(self, row: ResultRow) -> str:
        """Name a row by its keys alone if cutting its label would hide what changed, as in `all off but b`."""
        label = self.label(row)
        if row.reference is not None:
            return f"{''.join(row.keys)} off" if label.endswith(" off") else label
        preset = min(BASELINE, OPTIMISED, key=lambda each: len(changed_keys(each, row.toggles)))
        keys = "".join(changed_keys(preset, row.toggles))
        if not keys or not self.loop.is_swarm:
            return label
        name = self.loop.in_words(preset)
        return f"{name if len(keys) <= 2 else name.removeprefix('all ')} but {keys}"

    def compared_times(self, row: ResultRow) -> str:
        """Return the two times behind a gain if the rows' own times suggest another gain; otherwise empty."""
        if row.gain is None or not row.gain.times_ms or row.figures is None or row.reference_number is None:
            return ""
        reference = self.table.rows[row.reference_number - 1].figures
        if reference is None:
            return ""
        before_ms, after_ms = row.gain.times_ms
        low, high = sorted((before_ms * row.figures.cycle_ms, after_ms * reference.cycle_ms))
        return f"{duration(before_ms)} → {duration(after_ms)}" if high > DRIFT_FACTOR * low else ""

    def _key_label(self, row: ResultRow, key: str) -> str:
        value = value_name(row.toggles, key, self.loop.switches)
        if key in ("s", "m"):
            return f"{key} {value}"
        name = "DTW" if key == "d" else NAME_OF_KEY.get(key) or plain(name_of(key, self.loop.switches))
        return f"{key} {name}" if value == "on" else f"{key} {name} {value}"

    @property
    def figure_names(self) -> tuple[str, ...]:
        return ("cycle", "to fill", "rounds", "bytes") if self.loop.is_swarm else ("cycle",)

    def figures(self, row: ResultRow) -> tuple[str, ...]:
        found = row.figures
        if found is None:
            return (UNKNOWN,) * len(self.figure_names)
        fill = UNKNOWN if found.fills.summary is None else found.fills.text(duration)
        cells = (duration(found.cycle_ms), fill, f"{found.rounds:,}", byte_count(found.bytes_on_wire))
        return cells[: len(self.figure_names)]

    def headline(self) -> str:
        """Say which key helped most, and name the keys that could not be ranked."""
        rows = [row.as_turned_on() for row in self.table.rows[1:] if not row.is_repeat or len(row.keys) == 1]
        known = {self.label(row) for row in rows if row.gain and row.gain.interval}
        unknown = [f"“{label}”" for label in dict.fromkeys(map(self.label, rows)) if label not in known]
        if not unknown:
            return self._ranking(rows)
        missing = f"No gain is measured yet for {listed(unknown)}."
        if not known:
            return missing
        ranking = self._ranking(rows)
        return f"Of those measured, {ranking[0].lower()}{ranking[1:]} {missing}"

    def _ranking(self, rows: list[ResultRow]) -> str:
        """Name the best of the measured `rows`, and another if the intervals cannot separate the two."""
        measured = [(row, row.gain.interval) for row in rows if row.gain and row.gain.interval]
        measured.sort(key=lambda each: -each[1].ratio)
        clear = [(row, interval) for row, interval in measured if interval.excludes_one]
        if not clear:
            return "No key has made a clear difference."
        best, interval = clear[0]
        if interval.ratio < 1.0:
            worst, loss = clear[-1]
            return f"No key has clearly helped. “{self.label(worst)}” made cycles {ratio_text(loss)}."
        sentence = f"“{self.label(best)}” helped most: cycles are {ratio_text(interval)}"
        if harm := harm_of(best.gain):
            sentence += f", but {harm}"
        rival = next((row for row, other in measured if row.keys != best.keys and _may_equal(other, interval)), None)
        return f"{sentence}." if rival is None else f"{sentence}. “{self.label(rival)}” may have helped as much."

    def overall(self) -> str:
        row = self.table.overall
        if row is None or row.gain is None or not row.gain.is_clear:
            return ""
        harm = harm_of(row.gain)
        sentence = f"Row {row.number} against row 1, {row.gain.basis}: {gain_text(row)}"
        return f"{sentence}, but {harm}." if harm else f"{sentence}."

    def unclear(self) -> str:
        """Name the rows that an experiment could settle, without a full stop; empty if there are none."""
        rows = [row for row in self.table.rows if row.is_unclear]
        if len(rows) == 1:
            return f"“{self.label(rows[0])}” is unclear"
        return f"{_rows_text(rows)} are unclear" if rows else ""

    def evidence(self, row: ResultRow) -> str:
        """Say which cycles a row's gain rests on. They may differ from those of the reference's own row."""
        gain = row.gain
        if gain is None:
            if row.figures is None:
                return "It has no measured cycles yet."
            measured = f"Measured over {row.figures.cycles:,} cycles."
            if row.reference_number is None:
                return measured
            if self.table.rows[row.reference_number - 1].is_brief:
                return f"{measured} Row {row.reference_number} ended too soon, so no gain is stated."
            return f"{measured} It did not run next to row {row.reference_number} undisturbed, so no gain is stated."
        if gain.basis is Basis.FACTORIAL:
            return f"Its gain is averaged over the other toggles of an experiment of {gain.cycles:,} cycles."
        where = "around the change" if gain.basis is Basis.ADJACENT else "of an experiment"
        times = " → ".join(map(duration, gain.times_ms))
        return f"From row {row.reference_number}: {times}, in {gain.cycles:,} cycles {where}."

    def warnings(self) -> Iterator[str]:
        rows = self.table.rows
        for row in rows:
            if harm := harm_of(row.gain):
                yield f"Row {row.number}: {harm}."
        if brief := [row for row in rows if row.is_brief]:
            yield f"{_rows_text(brief)} ran too few cycles to be compared."
        if overloaded := list(filter(is_overloaded, rows)):
            yield f"{_rows_text(overloaded)}: the machine was overloaded, so times are inflated."
        if compiling := [row for row in rows if row.figures is not None and row.figures.is_compiling]:
            yield f"{_rows_text(compiling)}: kernels were still being compiled, so times are rough."
        if any(row.figures and row.figures.fills.summary and row.figures.fills.summary.lost for row in rows):
            yield "≥ marks a lower bound: some orders expired or were overdue."
