"""Names the rows of the table of results, and puts their gains into words."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from core.model.conditions import Condition
from core.model.loop import Loop, function_of
from core.model.text.plain_text import byte_count, duration, duration_change, plain
from core.model.toggles import BASELINE, OPTIMISED, Toggles, changed_keys, listed, pressed
from core.observe.analysis.experiments.fills import fill_time_text
from core.observe.analysis.ratios import ratio_text
from core.observe.analysis.results.change import UNDISTURBED, Context
from core.observe.analysis.results.measures import Gain
from core.observe.analysis.results.ranking import Ranking, rank_rows
from core.observe.analysis.results.table import ResultRow, ResultTable
from core.observe.report.toggle_names import option_name, setting_name

TITLE: Final = "What each key did"
FACTORIAL_NOTE: Final = "A factorial experiment averages each toggle's times over the others."
UNKNOWN: Final = "–"
LOWER_BOUND: Final = "≥ marks a lower bound: some orders expired or were overdue."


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
    return "" if row.gain is None else row.gain.basis.value


def harm_of(row: ResultRow) -> str:
    return "" if row.gain is None else row.gain.harm


def is_overloaded(row: ResultRow) -> bool:
    return any(each is not None and each.is_overloaded for each in (row.figures, row.gain))


def _result(row: ResultRow) -> str:
    """State a measured row's gain with everything that qualifies it."""
    assert row.gain is not None
    return f"{gain_clause(row.gain)}, on an overloaded machine" if row.gain.is_overloaded else gain_clause(row.gain)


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

    @property
    def has_lower_bound(self) -> bool:
        """Whether a row's time to the fill is marked with ≥."""
        return any(row.figures and row.figures.orders and row.figures.orders.lost for row in self.table.rows)

    def name(self, toggles: Toggles) -> str:
        if self.loop.is_swarm:
            return setting_name(toggles, self.loop.switches)
        return plain(self.loop.in_words(toggles))

    def short_name(self, toggles: Toggles) -> str:
        """Name a swarm's setting by its keys, as in `b + s + m` or `all on but c`."""
        switched_on = changed_keys(BASELINE, toggles)
        lacking = changed_keys(OPTIMISED, toggles)
        if not switched_on or not lacking or not self.loop.is_swarm:
            return self.name(toggles)
        return f"all on but {', '.join(lacking)}" if len(lacking) < len(switched_on) else " + ".join(switched_on)

    def setting(self, row: ResultRow) -> str:
        return self.name(row.toggles)

    def start(self, row: ResultRow) -> str:
        """Name the setting that a row's change started from; empty for a row that is only a reference."""
        return "" if row.reference is None else self.name(row.reference)

    def label(self, row: ResultRow) -> str:
        """Name a row by the keys that lead to it from its reference, as in `b batching` or `m Raft`."""
        return self.setting(row) if row.reference is None else self.change_name(row.reference, row.toggles)

    def change_name(self, before: Toggles, after: Toggles) -> str:
        """Name a change: `b batching`, `9 all on`, or `batching + Raft` for several keys."""
        keys = changed_keys(before, after)
        options = [option_name(after, key, self.loop.switches) for key in keys]
        if len(keys) == 1:
            return f"{keys[0]} {options[0]}"
        for key, preset in (("0", BASELINE), ("9", OPTIMISED)):
            if pressed(before, key) == after:
                return f"{key} {self.loop.in_words(preset)}"
        return " + ".join(options)

    def short_label(self, row: ResultRow) -> str:
        """Name a row by its keys alone if cutting its label would hide what changed, as in `b + s + m`."""
        if row.reference is None:
            return self.short_name(row.toggles)
        label = self.label(row)
        keys = " + ".join(row.keys)
        if set(row.keys).isdisjoint(changed_keys(BASELINE, row.toggles)):
            return f"{keys} off"
        return label if len(row.keys) == 1 else keys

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
        ranking = rank_rows(self.table)
        known = {self.label(each) for row in ranking.measured for each in (row, row.turned())}
        rows = (row for row in self.table.rows if row.reference is not None and not row.is_measured_elsewhere)
        unknown = [f"“{label}”" for label in dict.fromkeys(map(self.label, rows)) if label not in known]
        missing = f"No gain is measured yet for {listed(unknown)}." if unknown else ""
        if not known:
            return missing
        verdict = self._verdict(ranking)
        return f"Of those measured, {verdict[0].lower()}{verdict[1:]} {missing}" if missing else verdict

    def _verdict(self, ranking: Ranking) -> str:
        best = ranking.best
        if best is None:
            if ranking.worst is None:
                return "No key has clearly changed the cycle time."
            return f"No key has clearly helped. {self._quoted(ranking.worst)} made cycles {_result(ranking.worst)}."
        sentences = [f"{self._quoted(best)} helped most: cycles are {_result(best)}."]
        if ranking.best_key is not None and ranking.best_key is not best:
            sentences.append(f"The best single key is {self._quoted(ranking.best_key)}: {_result(ranking.best_key)}.")
        if ranking.rival is not None:
            sentences.append(f"{self._quoted(ranking.rival)} may have helped as much.")
        return " ".join(sentences)

    def _quoted(self, row: ResultRow) -> str:
        """Name a row in the headline, so that the reader can find it in the table."""
        label = self.label(row)
        if row not in self.table.rows:
            return f"“{label}” (row {row.number} in reverse)"
        if row.reference is not None and sum(self.label(each) == label for each in self.table.rows) > 1:
            return f"“{label}” from {self.short_name(row.reference)}"
        return f"“{label}”"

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

    def warnings(self, *, with_overload: bool = True, with_lower_bound: bool = True) -> Iterator[str]:
        rows = self.table.rows
        for row in rows:
            against = f" against row {row.reference_number}" if row.is_continuation else ""
            if harm := harm_of(row):
                yield f"Row {row.number}{against}: {harm}."
        for toggles, *ends in self.table.load_changes():
            shortest, longest = (f"{duration(each.cycle_ms)} in row {each.row.number}" for each in ends)
            yield f"The load changed: “{self.short_name(toggles)}” took {shortest}, but {longest}."
        if brief := [row for row in rows if row.is_brief]:
            yield f"{_rows_text(brief)} ran too few cycles to be compared."
        if with_overload and (overloaded := list(filter(is_overloaded, rows))):
            yield f"{_rows_text(overloaded)}: the machine was overloaded, so times are inflated."
        if compiling := [row for row in rows if row.figures is not None and row.figures.is_compiling]:
            yield f"{_rows_text(compiling)}: kernels were still being compiled, so times are rough."
        if with_lower_bound and self.has_lower_bound:
            yield LOWER_BOUND
        if passed := self.table.passed_settings:
            yield f"Too brief to get a row: {passed} {'setting' if passed == 1 else 'settings'}."
