"""The table of results: what each key did, under the session's conclusion."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import partial

from core.observe.analysis.adviser import Suggestion
from core.observe.analysis.conclusion import Conclusion
from core.observe.analysis.results.change import UNDISTURBED
from core.observe.analysis.results.measures import Basis
from core.observe.analysis.results.table import ResultRow, Results, ResultTable
from core.observe.report.results.conclusion import conclusion_text
from core.observe.report.results.row_text import FACTORIAL_NOTE, TITLE, ResultWords, context_text
from tui.view import View
from tui.widgets.columns import header_row, set_columns
from tui.widgets.compare.result_rows import ResultRows
from tui.widgets.panel import EMPTY, Part, Row, first_fitting, fold, key_part
from tui.widgets.table import RowKey, Table
from tui.widgets.table_panel import TablePanel
from tui.widgets.toggles import instead_of_settling

_ROWS_MIN = 5
"""Warnings and further sentences give way to this many rows. A row with a warning keeps its mark."""


class ResultsPanel(TablePanel):
    """One row for each setting that has run, under a heading for each condition or fault."""

    is_read_only = False
    _hidden = ""
    _heading_lines: frozenset[int] = frozenset()
    _concluded: tuple[View, Conclusion] | None = None

    def new_table(self) -> Table[ResultRow]:
        return Table(_key_of, (), newest_last=True)

    def heading(self, view: View) -> str:
        results = view.key_results
        return TITLE if _has_headings(results) else _words(view, results.present).title

    def remark(self) -> str:
        return self._hidden + super().remark()

    def cursor_lines(self) -> Iterable[int]:
        return [line for line in super().cursor_lines() if line not in self._heading_lines]

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        results = view.key_results
        sentences = [fold((each,), width, 0) for each in self._answer(view)]
        rows = results.rows
        if not rows:
            return [line for each in sentences for line in each]
        notes = [*_warnings(view), *results.omissions]
        warnings = fold((Part(" ".join(notes), "warning"),), width) if notes else []

        headings = len(results.tables) if _has_headings(results) else 0
        key_lines = 0 if self.is_read_only else 1
        row_lines_min = min(len(rows) + headings, _ROWS_MIN)
        top = _fitting(sentences, height - 1 - key_lines - row_lines_min)
        room = height - len(top) - 1 - key_lines
        kept_warnings = warnings[: max(0, room - row_lines_min)]
        has_all_text = kept_warnings == warnings and len(top) == sum(map(len, sentences))
        room -= len(kept_warnings)
        lines = _lines_per_row(len(rows), room - headings)
        if lines == 3:
            top.append(EMPTY)
        words = _words(view, results.present)
        layout = ResultRows(words, rows, width=width, lines=lines, mark=partial(self._mark, results))
        set_columns(self.table, layout.columns)
        shown, body = self._body(results, layout, first_line=len(top) + 1, room=max(1, room), lines=lines)
        page = [*top, header_row(self.table, layout.columns), *body]
        self._note_hidden(len(self.table.rows) - shown, layout.is_complete and has_all_text)

        room = height - key_lines - len(kept_warnings)
        for detail in (layout.legend(), _factorial_note(rows)):
            folded = fold(detail, width, 0)
            if detail and len(page) + len(folded) <= room:
                page += folded
        keys = [] if self.is_read_only else [self._keys(view, words, width)]
        return [*page, *[EMPTY] * (room - len(page)), *kept_warnings, *keys]

    def _body(
        self, results: Results, layout: ResultRows, *, first_line: int, room: int, lines: int
    ) -> tuple[int, list[Row]]:
        """Return the number of rows that fit, and their lines. The first row of each context has a heading."""
        has_headings = _has_headings(results)

        def opens_context(row: ResultRow) -> bool:
            at = next(at for at, each in enumerate(self.table.rows) if each is row)
            return has_headings and (at == 0 or self.table.rows[at - 1].context != row.context)

        def lines_of(row: ResultRow) -> int:
            return lines + opens_context(row)

        home = results.newest_row
        if home is not None and home.context != results.context and len(results.present.rows) > 1:
            home = results.present_row  # the conclusion is about the present table
        self.table.home = None if home is None else _key_of(home)
        shown = self.table.show(results.rows, first_line, room, lines_of)
        body: list[Row] = []
        if has_headings and shown and not opens_context(shown[0]):  # its heading has scrolled out of view
            shown = self.table.show(results.rows, first_line + 1, max(1, room - 1), lines_of)
            body.append(EMPTY if opens_context(shown[0]) else _context_heading(shown[0]))
        heading_lines = set()
        for row in shown:
            if opens_context(row):
                heading_lines.add(first_line + len(body))
                body.append(_context_heading(row))
            body += layout.draw(row)
        self._heading_lines = frozenset(heading_lines)
        return len(shown), body

    def _mark(self, results: Results, row: ResultRow) -> Row:
        is_running = (row.context, row.toggles) == (results.context, results.toggles) and not row.is_continuation
        cursor = "›" if _key_of(row) == self.table.cursor else " "
        return Part("●" if is_running else " ", "accent"), Part(cursor, "muted")

    def _note_hidden(self, rows: int, is_complete: bool) -> None:
        self._hidden = f" · {rows} hidden" if rows else ""
        if not is_complete:
            self._hidden += " · more in a larger panel (Z)"

    def _conclusion(self, view: View) -> Conclusion:
        """Return the session's conclusion, which is computed again only when the results or the advice are new."""
        if self._concluded is not None:
            earlier, conclusion = self._concluded
            if earlier.key_results is view.key_results and earlier.advice == view.advice:
                return conclusion
        conclusion = view.conclusion()
        self._concluded = (view, conclusion)
        return conclusion

    def _answer(self, view: View) -> Iterator[Part]:
        conclusion = self._conclusion(view)
        text = conclusion_text(conclusion, view.snapshot.loop)
        if len(view.key_results.rows) < 2:
            yield from self._invitation(view)
        sentences = [Part(text.total, "strong"), Part(text.warning, "warning"), Part(text.keys), Part(text.bottleneck)]
        if self._may_advise(view, conclusion):
            step = conclusion.next_step
            action = f"app.press('{step.key}')" if isinstance(step, Suggestion) else ""
            sentences.append(Part(text.next_step, "plain" if text.total else "strong", action))
        if sentences := [each for each in sentences if each.text]:
            yield sentences[0]._replace(text=_in_context(view.key_results, conclusion.table, sentences[0].text))
            yield from sentences[1:]
        yield from self._offer(view)
        if view.is_experiment_elsewhere:
            yield Part("Another operator's experiment is running.", "warning")

    def _invitation(self, view: View) -> Iterator[Part]:
        if not view.snapshot.loop.keys:
            yield Part("This program has nothing to switch.", "strong")
            yield Part("Start it with --try OLD=NEW, or mark alternatives with tradetui.probe.switch.")
        elif self.is_read_only or (view.experiment is not None and view.experiment.running):
            yield Part("No two settings have been compared yet.", "strong")
        else:
            keys = (self.own_keys.get(f"app.press('{key}')", key) for key in view.snapshot.loop.keys)
            yield Part(f"Press a toggle's key ({' '.join(keys)}). Each setting keeps a row here.", "strong")

    def _may_advise(self, view: View, conclusion: Conclusion) -> bool:
        """Return whether the next step starts from the running setting, and this monitor could take it now."""
        is_experimenting = view.is_experiment_elsewhere or (view.experiment is not None and view.experiment.running)
        if self.is_read_only or is_experimenting or conclusion.last != view.snapshot.toggles:
            return False
        return conclusion.next_step is not None or view.advice is not None

    def _offer(self, view: View) -> Row:
        """Name the present context's open questions. This is the only place where the table offers an experiment."""
        table = view.key_results.present
        rows = []
        limits = []
        for row in table.rows:
            if row.reference is None or not (row.is_unclear or row.is_uncompared):
                continue
            limit = instead_of_settling(
                row.reference, row.toggles, view.snapshot, view.key_results, may_press=not self.is_read_only
            )
            if limit:
                limits.append(limit)
            elif row.gain is None or not row.gain.is_final:  # repeating a whole experiment would settle nothing
                rows.append(row)
        sentences = limits[-1:]
        if unsettled := _words(view, table).unsettled(rows):
            key = self.own_keys.get("app.settle", "A")
            remedy = "" if self.is_read_only else f": select the row (↑↓), and press {key} to settle it"
            sentences.insert(0, f"{unsettled}{remedy}.")
        return tuple(Part(_in_context(view.key_results, table, each)) for each in sentences)

    def _keys(self, view: View, words: ResultWords, width: int) -> Row:
        if not view.snapshot.loop.keys or (view.experiment is not None and view.experiment.running):
            return EMPTY
        if len(view.key_results.rows) < 2:
            return _key("a", "compare toggles by experiment", "app.experiment")
        others = _key("A", "settle it", "app.settle")
        if view.snapshot.loop.is_swarm:
            others += _key("e", "profile both", "app.export")
        keys = (*_key("enter", "return to it", "open"), *others)
        if (row := self.table.chosen()) is None:
            return (*_key("↑↓", "pick a row:", "move(0)"), *keys)
        return first_fitting(width, (*_key("enter", f"return to {words.setting(row)}", "open"), *others), keys)


def _words(view: View, table: ResultTable) -> ResultWords:
    return ResultWords(table, view.snapshot.loop)


def _has_headings(results: Results) -> bool:
    return len(results.tables) > 1


def _context_heading(row: ResultRow) -> Row:
    text = context_text(row.context)
    return (Part(text[0].upper() + text[1:], "accent"),)


def _in_context(results: Results, table: ResultTable, sentence: str) -> str:
    """Begin a sentence on one of several tables with that table's context, unless nothing was injected."""
    if not _has_headings(results) or table.context == UNDISTURBED:
        return sentence
    text = context_text(table.context)
    return f"{text[0].upper()}{text[1:]}: {sentence[0].lower()}{sentence[1:]}"


def _warnings(view: View) -> Iterator[str]:
    results = view.key_results
    is_overload_shown = view.experiment is not None and bool(view.experiment.overload_warning)  # in the panel below
    for table in results.tables:
        if warnings := " ".join(_words(view, table).warnings(with_overload=not is_overload_shown)):
            yield f"! {_in_context(results, table, warnings)}"


def _fitting(sentences: list[list[Row]], room: int) -> list[Row]:
    """Return the lines of the first sentence, and of each further one that fits in `room` lines."""
    lines: list[Row] = []
    for each in sentences:
        if not lines or len(lines) + len(each) <= room:
            lines += each
    return lines


def _factorial_note(rows: Sequence[ResultRow]) -> Row:
    if not any(row.gain is not None and row.gain.basis is Basis.FACTORIAL for row in rows):
        return EMPTY
    return (Part(FACTORIAL_NOTE, "muted"),)


def _lines_per_row(count: int, room: int) -> int:
    """Give each bar a line of its own if the legend still fits, and add a blank line if there is room to spare."""
    if 3 * count + 4 <= room:
        return 3
    return 2 if 2 * count < room else 1


def _key_of(row: ResultRow) -> RowKey:
    against = f" against {row.reference.label()}" if row.is_continuation and row.reference else ""
    context = "" if row.context == UNDISTURBED else f" {context_text(row.context)}"
    return RowKey("result", row.toggles.label() + against + context)


def _key(key: str, text: str, action: str) -> Row:
    return (key_part(key, action), Part(f" {text}  ", "plain", action))
