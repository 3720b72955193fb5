"""The table of results: what each key did, under a sentence that says which helped most."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from core.analysis.results.table import ResultRow
from core.report.results.document import row_values
from core.report.results.row_text import METHOD, ResultWords
from tui.view import View
from tui.widgets.compare.result_rows import ResultRows
from tui.widgets.panel import EMPTY, Part, Row, fold, key_part
from tui.widgets.table import Column, RowKey, Table, Value
from tui.widgets.table_panel import TablePanel
from tui.widgets.waiting import blames_overload

_ROWS_MIN = 5
"""Warnings give way to this many rows. A row with a warning keeps its mark."""


class ResultsPanel(TablePanel):
    """One row for each setting that has run under the present condition."""

    is_read_only = False
    _hidden = ""

    def new_table(self) -> Table[ResultRow]:
        return Table(_key_of, (), newest_last=True)

    def heading(self, view: View) -> str:
        return ResultWords(view.key_results, view.snapshot.loop).title

    def remark(self) -> str:
        return self._hidden + super().remark()

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        results = view.key_results
        words = ResultWords(results, view.snapshot.loop)
        top = [line for sentence in self._answer(view, words) for line in fold((sentence,), width, 0)]
        if not results.rows:
            return top
        names = row_values(words, results.rows[0])
        self.table.columns = tuple(Column(name, partial(_value, words, name)) for name in names)
        notes = [*(f"! {each}" for each in words.warnings()), *results.omissions]
        warnings = fold((Part(" ".join(notes), "warning"),), width) if notes else []
        keys = [] if self.is_read_only else [self._keys(view)]

        count = len(results.rows)
        room = height - len(top) - 1 - len(keys)
        kept_warnings = warnings[: max(0, room - min(count, _ROWS_MIN))]
        room -= len(kept_warnings)
        lines = _lines_per_row(count, room)
        if lines == 3:
            top.append(EMPTY)
        layout = ResultRows(words, width, lines)
        shown = self.table.show(results.rows, len(top) + 1, max(1, room), lambda _: lines)
        page = [*top, layout.head()]
        for row in shown:
            page += layout.draw(row, is_selected=_key_of(row) == self.table.cursor)
        self._note_hidden(len(self.table.rows) - len(shown), layout.is_complete and kept_warnings == warnings)

        room = height - len(keys) - len(kept_warnings)
        for detail in self._details(view, words, layout, is_spacious=lines == 3):
            folded = fold(detail, width, 0)
            if len(page) + len(folded) <= room:
                page += folded
        return [*page, *[EMPTY] * (room - len(page)), *kept_warnings, *keys]

    def _note_hidden(self, rows: int, is_complete: bool) -> None:
        self._hidden = f" · {rows} hidden" if rows else ""
        if not is_complete:
            self._hidden += " · more in a larger panel (Z)"

    def _answer(self, view: View, words: ResultWords) -> Iterator[Part]:
        if len(words.table.rows) > 1:
            yield Part(words.headline(), "strong")
            if unclear := words.unclear():
                key = self.own_keys.get("app.settle", "A")
                remedy = "" if self.is_read_only else f": select the row (↑↓), and press {key} to settle it"
                yield Part(f"{unclear}{remedy}.")
        elif not view.snapshot.loop.keys:
            yield Part("This program has nothing to switch.", "strong")
            yield Part("Start it with --try OLD=NEW, or mark alternatives with tradetui.probe.switch.")
        elif self.is_read_only or (view.experiment is not None and view.experiment.running):
            yield Part("No two settings have been compared yet.", "strong")
        else:
            keys = (self.own_keys.get(f"app.press('{key}')", key) for key in view.snapshot.loop.keys)
            yield Part(f"Press a toggle's key ({' '.join(keys)}). Each setting keeps a row here.", "strong")
            yield from self._advice(view)
        if view.is_experiment_elsewhere:
            yield Part("Another operator's experiment is running.", "warning")

    def _advice(self, view: View) -> Row:
        is_experimenting = view.is_experiment_elsewhere or (view.experiment is not None and view.experiment.running)
        if self.is_read_only or is_experimenting or not view.advice or blames_overload(view):
            return EMPTY
        best = view.advice[0]
        return (Part(f"Next to try: {best.key}, to {best.purpose}.", "plain", f"app.press('{best.key}')"),)

    def _details(self, view: View, words: ResultWords, layout: ResultRows, *, is_spacious: bool) -> Iterator[Row]:
        """Yield the lines below the rows, the most important first."""
        space = [EMPTY] if is_spacious else []
        yield layout.legend()
        yield from space
        if overall := words.overall():
            yield (Part(overall, "strong"),)
        if len(words.table.rows) > 1 and (advice := self._advice(view)):
            yield advice
        if (row := self.table.chosen() or words.table.present_row) is not None:
            yield (Part(f"Row {row.number} is {words.setting(row)}. {words.evidence(row)}"),)
        yield from space
        yield (Part(METHOD, "muted"),)

    def _keys(self, view: View) -> Row:
        if not view.snapshot.loop.keys or (view.experiment is not None and view.experiment.running):
            return EMPTY
        if len(view.key_results.rows) < 2:
            return _key("a", "compare toggles by experiment", "app.experiment")
        keys = (*_key("enter", "return to it", "open"), *_key("A", "settle it", "app.settle"))
        if view.snapshot.loop.is_swarm:
            keys += _key("e", "profile both", "app.export")
        if self.table.cursor is None:
            return (*_key("↑↓", "pick a row:", "move(0)"), *keys)
        return keys


def _lines_per_row(count: int, room: int) -> int:
    """Give each bar a line of its own if the legend still fits, and add a blank line if all details do."""
    if 3 * count + 8 <= room:
        return 3
    return 2 if 2 * count < room else 1


def _key_of(row: ResultRow) -> RowKey:
    against = f" against {row.reference.label()}" if row.is_repeat and row.reference else ""
    return RowKey("result", row.toggles.label() + against)


def _value(words: ResultWords, name: str, row: ResultRow) -> Value:
    return row_values(words, row)[name]


def _key(key: str, text: str, action: str) -> Row:
    return (key_part(key, action), Part(f" {text}  ", "plain", action))
