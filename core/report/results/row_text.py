"""Names the rows of the table of results, and puts their gains into words."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from math import hypot, log
from typing import Final

from core.analysis.bootstrap import PairedRatio
from core.analysis.experiments.fills import fill_time_text
from core.analysis.ratios import ratio_text
from core.analysis.results.change import UNDISTURBED, Context
from core.analysis.results.measures import Gain
from core.analysis.results.table import ResultRow, ResultTable
from core.model.conditions import Condition
from core.model.loop import Loop, function_of
from core.model.toggles import BASELINE, OPTIMISED, changed_keys, listed, pressed
from core.report.toggle_names import option_name, setting_name, value_name
from core.runtime.plain_text import byte_count, duration, duration_change, plain

TITLE: Final = "What each key did"
FACTORIAL_NOTE: Final = "A factorial experiment averages each toggle's times over the others."
UNKNOWN: Final = "–"


def context_text(context: Context) -> str:
    """Name a context, as in `with a slow exchange`."""
    condition, disturbances = context
    named = disturbances if condition is Condition.NONE else (str(condition), *disturbances)
    return plain(f"with {listed(named)}") if named else "with no injected condition"


def speed_text(gain: Gain) -> str:
    """State a gain's verdict on the cycle, or why it has none."""
    if gain.interval is None:
        return "unclear: was compiling" if gain.is_compiling else "unclear: too few cycles"
    return ratio_text(gain.interval, is_tight=gain.is_tight)


def gain_clause(gain: Gain) -> str:
    """State a gain's verdict on the cycle, followed by any harm to the fills."""
    return f"{speed_text(gain)}, but {gain.harm}" if gain.harm else speed_text(gain)


def gain_text(row: ResultRow) -> str:
    if row.is_measuring and row.reference is not None:
        return "measuring…"
    if row.gain is not None:
        return speed_text(row.gain)
    if row.is_measured_elsewhere:
        return "see another condition"
    return "" if row.reference is None else "not compared"


def times_text(row: ResultRow) -> str:
    """Format the two cycle times whose quotient is the row's gain, or the row's own time if it has no gain."""
    if row.figures is None:
        return UNKNOWN
    if row.gain is None:
        return duration(row.figures.cycle_ms)
    return duration_change(row.gain.before.cycle_ms, row.gain.after.cycle_ms)


def basis_text(row: ResultRow) -> str:
    """Say how the gain was measured. Name the reference's row only if that row shows the gain's first time."""
    if row.gain is None:
        return ""
    if row.reference_row_ms is None or duration(row.reference_row_ms) != duration(row.gain.before.cycle_ms):
        return row.gain.basis.value
    return f"vs {row.reference_number}, {row.gain.basis}"


def harm_of(row: ResultRow) -> str:
    return "" if row.gain is None else row.gain.harm


def is_overloaded(row: ResultRow) -> bool:
    return any(each is not None and each.is_overloaded for each in (row.figures, row.gain))


def _may_equal(smaller: PairedRatio, larger: PairedRatio) -> bool:
    if not smaller.excludes_one and smaller.high < larger.ratio:
        return False
    return log(larger.ratio / smaller.ratio) <= hypot(smaller.half_width, larger.half_width)


def _rows_text(rows: Sequence[ResultRow]) -> str:
    numbers = list(dict.fromkeys(str(row.number) for row in rows))
    return f"{'Row' if len(numbers) == 1 else 'Rows'} {listed(numbers)}"


class ResultWords:
    """Describes one table. The names of a user's switches are outside text, and are made plain here."""

    def __init__(self, table: ResultTable, loop: Loop) -> None:
        self.table = table
        switches = tuple(replace(each, name=function_of(each.name)) for each in loop.switches)
        self.loop = replace(loop, switches=switches)

    @property
    def title(self) -> str:
        return TITLE if self.table.context == UNDISTURBED else f"{TITLE}, {context_text(self.table.context)}"

    def setting(self, row: ResultRow) -> str:
        if self.loop.is_swarm:
            return setting_name(row.toggles, self.loop.switches)
        return plain(self.loop.in_words(row.toggles))

    def label(self, row: ResultRow) -> str:
        """Name a row by the keys that lead to it from its reference, as in `b batching` or `m Raft`."""
        if row.reference is None:
            return self.setting(row)
        if len(row.keys) == 1:
            return f"{row.keys[0]} {option_name(row.toggles, row.keys[0], self.loop.switches)}"
        for key, preset in (("0", BASELINE), ("9", OPTIMISED)):
            if pressed(row.reference, key) == row.toggles:
                return f"{key} {self.loop.in_words(preset)}"
        values = {value_name(row.toggles, key) for key in row.keys}
        return f"{' '.join(row.keys)} {values.pop() if len(values) == 1 else 'together'}"

    def short_label(self, row: ResultRow) -> str:
        """Name a row by its keys alone if cutting its label would hide what changed, as in `b + s + m`."""
        label = self.label(row)
        if row.reference is not None:
            return f"{''.join(row.keys)} off" if label.endswith(" off") else label
        switched_on = changed_keys(BASELINE, row.toggles)
        lacking = changed_keys(OPTIMISED, row.toggles)
        if not switched_on or not lacking or not self.loop.is_swarm:
            return label
        return f"all on but {', '.join(lacking)}" if len(lacking) < len(switched_on) else " + ".join(switched_on)

    def figures(self, row: ResultRow) -> dict[str, str]:
        """Return a swarm's figures other than the cycle time, by heading."""
        if not self.loop.is_swarm:
            return {}
        texts = dict.fromkeys(("to fill", "rounds", "bytes"), UNKNOWN)
        found = row.figures
        if found is not None and found.orders is not None and found.orders.orders:
            texts["to fill"] = fill_time_text(found.orders, duration)
        if found is not None and found.rounds is not None and found.bytes_on_wire is not None:
            texts["rounds"] = f"{found.rounds:,}"
            texts["bytes"] = byte_count(found.bytes_on_wire)
        return texts

    def headline(self) -> str:
        """Say which key helped most, and name the keys that could not be ranked. Empty if there is nothing to say."""
        rows = [row for row in self.table.rows if row.reference is not None and not row.is_measured_elsewhere]
        rows = [row.as_turned_on() for row in rows]
        rows = [row for row in rows if not row.is_continuation or len(row.keys) == 1]
        known = {self.label(row) for row in rows if row.gain and row.gain.interval}
        unknown = [f"“{label}”" for label in dict.fromkeys(map(self.label, rows)) if label not in known]
        missing = f"No gain is measured yet for {listed(unknown)}." if unknown else ""
        if not known:
            return missing
        ranking = self._ranking(rows)
        return f"Of those measured, {ranking[0].lower()}{ranking[1:]} {missing}" if missing else ranking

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
        assert best.gain is not None
        sentence = f"{self._quoted(best)} helped most: cycles are {gain_clause(best.gain)}"
        rival = next((row for row, other in measured if row.keys != best.keys and _may_equal(other, interval)), None)
        return f"{sentence}." if rival is None else f"{sentence}. {self._quoted(rival)} may have helped as much."

    def _quoted(self, row: ResultRow) -> str:
        """Name a row in the headline, and point to the table's row if that states the opposite change."""
        name = f"“{self.label(row)}”"
        return name if row in self.table.rows else f"{name} (row {row.number} in reverse)"

    def unsettled(self, rows: Sequence[ResultRow]) -> str:
        """Name those of `rows` that an experiment could settle, without a full stop; empty if there are none."""
        unclear = [row for row in rows if row.is_unclear]
        uncompared = [row for row in rows if row.is_uncompared]
        clauses = []
        for found, word in ((unclear, "unclear"), (uncompared, "not compared")):
            if len({row.number for row in found}) == 1:
                clauses.append(f"“{self.label(found[0])}” is {word}")
            elif found:
                clauses.append(f"{_rows_text(found).lower()} are {word}")
        text = ", and ".join(clauses)
        return text[:1].upper() + text[1:]

    def warnings(self, *, with_overload: bool = True) -> Iterator[str]:
        rows = self.table.rows
        for row in rows:
            against = f" against row {row.reference_number}" if row.is_continuation else ""
            if harm := harm_of(row):
                yield f"Row {row.number}{against}: {harm}."
        if brief := [row for row in rows if row.is_brief]:
            yield f"{_rows_text(brief)} ran too few cycles to be compared."
        if with_overload and (overloaded := list(filter(is_overloaded, rows))):
            yield f"{_rows_text(overloaded)}: the machine was overloaded, so times are inflated."
        if compiling := [row for row in rows if row.figures is not None and row.figures.is_compiling]:
            yield f"{_rows_text(compiling)}: kernels were still being compiled, so times are rough."
        if any(row.figures and row.figures.orders and row.figures.orders.lost for row in rows):
            yield "≥ marks a lower bound: some orders expired or were overdue."
        if passed := self.table.passed_settings:
            yield f"Too brief to get a row: {passed} {'setting' if passed == 1 else 'settings'}."
