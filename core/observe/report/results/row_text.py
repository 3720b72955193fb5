"""Names the rows of the table of results, and puts their gains into words."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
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
from core.observe.analysis.results.table import ResultRow, ResultTable
from core.observe.report.toggle_names import option_name, setting_name

TITLE: Final = "What each key did"
FACTORIAL_NOTE: Final = "A factorial experiment averages each toggle's times over the others."
OVERLOADED: Final = "The machine was overloaded, so times are inflated."
ROWS_NAMED: Final = 3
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


def _some_of(names: Sequence[str]) -> str:
    rest = len(names) - ROWS_NAMED
    return listed([*names[:ROWS_NAMED], f"{rest} more"] if rest > 1 else names)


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
        keys = " + ".join(switched_on)
        if set(lacking) & set(switched_on):  # “All on but m” would hide that m is set to Raft.
            return keys
        return min(keys, f"all on but {', '.join(lacking)}", key=len)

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

    def unsettled(self, rows: Sequence[ResultRow]) -> str:
        """Name those of `rows` that an experiment could settle, without a full stop; empty if there are none."""
        unclear = [row for row in rows if row.is_unclear]
        uncompared = [row for row in rows if row.is_uncompared]
        clauses = []
        for found, word in ((unclear, "unclear"), (uncompared, "not compared")):
            if names := self._quoted(found):
                clauses.append(f"{_some_of(names)} {'is' if len(names) == 1 else 'are'} {word}")
        return ", and ".join(clauses)

    def _quoted(self, rows: Iterable[ResultRow]) -> list[str]:
        return list(dict.fromkeys(f"“{self.label(row)}”" for row in rows))

    def warnings(self, *, with_overload: bool = True, with_lower_bound: bool = True) -> Iterator[str]:
        rows = self.table.rows
        for row in rows:
            if harm := harm_of(row):
                yield f"“{self.label(row)}”: {harm}."
        if changes := list(self.table.load_changes()):
            toggles, shortest_ms, longest_ms = max(changes, key=lambda change: change[2] / change[1])
            times = f"between {duration(shortest_ms)} and {duration(longest_ms)}"
            yield f"The load changed: “{self.short_name(toggles)}” took {times}."
        if brief := self._quoted(row for row in rows if row.is_brief):
            yield f"{_some_of(brief)} ran too few cycles to be compared."
        if with_overload and any(map(is_overloaded, rows)):
            yield OVERLOADED
        if compiling := self._quoted(row for row in rows if row.figures is not None and row.figures.is_compiling):
            yield f"{_some_of(compiling)}: kernels were still being compiled, so times are rough."
        if with_lower_bound and self.has_lower_bound:
            yield LOWER_BOUND
        if passed := self.table.passed_settings:
            yield f"Too brief to get a row: {passed} {'setting' if passed == 1 else 'settings'}."
