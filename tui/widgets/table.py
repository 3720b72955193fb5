"""The state of a table: a cursor that follows its row, the sort order and the filter.

Knows nothing of the screen; `tui.widgets.table_panel` gives it keys and the mouse.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Generic, NamedTuple, TypeVar

from tui.widgets.panel import Part

Item = TypeVar("Item")
Value = str | float | None


class RowKey(NamedTuple):
    """What a row is, however its figures and its place change."""

    kind: str
    """`span`, `order`, `node` and others."""
    name: str
    """The span's name, the client order id, the node's number."""


class Column(NamedTuple, Generic[Item]):
    name: str
    value: Callable[[Item], Value]
    """Returns the raw value used to sort, copy and save: numbers stay numbers, and a missing value is None."""
    letters_min: int = 1
    """A shorter word of a filter is not looked for here: a random id would have it by chance."""


_THOUSANDS = re.compile(r"(?<=\d),(?=\d)")
"""Screens write 4,736, and people type it with the comma or without."""

DOWN, UP = "▼", "▲"
"""The largest stands above, or the smallest."""


class Table(Generic[Item]):
    """A panel asks `show` at each drawing which of its rows to draw."""

    def __init__(
        self,
        key: Callable[[Item], RowKey],
        columns: Sequence[Column[Item]],
        *,
        newest_last: bool = False,
        is_small: Callable[[Item], bool] | None = None,
        keeps_chosen: bool = False,
    ) -> None:
        """newest_last: without a cursor the end of the table is shown, and there the cursor begins. is_small: for rows
        that a person may hide together. keeps_chosen: the row under the cursor stays, as the last one, when newer ones
        have pushed it out."""
        self.key = key
        self.is_small = is_small
        self.hides_small = False
        self.columns = tuple(columns)
        self.cursor: RowKey | None = None
        self.words = ""
        """Only rows in which all of them stand are shown."""
        self.sorted_by = ""
        """The name of a column; empty for the panel's own order."""
        self.turned = False
        """At first the largest number stands above, and the first word; turned, the smallest or last."""
        self.rows: Sequence[Item] = ()
        """All that the filter leaves, in their order, as of the last drawing."""
        self._count = 0
        self._arrow = DOWN
        self._newest_last = newest_last
        self._keeps_chosen = keeps_chosen
        self._chosen: Item | None = None
        self._place = 0
        self._top = 0
        self._line_keys: dict[int, RowKey] = {}

    @property
    def is_arranged(self) -> bool:
        """Whether a person has changed which rows there are, or their order."""
        return bool(self.words or self.sorted_by or self.hides_small)

    @property
    def state(self) -> str:
        """The order and the filter in words for a title; empty where there are none."""
        said = f" · by {self.sorted_by} {self._arrow}" if self.sorted_by else ""
        if self.words:
            said += f" · “{self.words}”"
        return said + (f" · {len(self.rows)} of {self._count}" if self.words or self.hides_small else "")

    # -- drawing

    def show(
        self, items: Sequence[Item], line: int, room: int, lines_of: Callable[[Item], int] = lambda item: 1
    ) -> Sequence[Item]:
        """Return the items that fit in `room` lines starting at panel line `line`, scrolled to the cursor if there
        is one. `lines_of` says how many lines an item takes."""
        items = self._with_chosen(items)
        self._count = len(items)
        self.rows = rows = self._sorted(self._filtered(items))
        self._line_keys = {}
        if not rows or room <= 0:
            return ()
        self._follow()
        self._chosen = rows[self._place] if self._keeps_chosen and self.cursor is not None else None
        at = self._place if self.cursor is not None else self._begin()
        first, end, left = at, at + 1, room - lines_of(rows[at])
        top = 0 if self.cursor is None else min(self._top, at)
        while first > top and (lines := lines_of(rows[first - 1])) <= left:
            first, left = first - 1, left - lines
        while end < len(rows) and (lines := lines_of(rows[end])) <= left:
            end, left = end + 1, left - lines
        while first > 0 and (lines := lines_of(rows[first - 1])) <= left:
            first, left = first - 1, left - lines
        self._top = first
        for item in rows[first:end]:
            key = self.key(item)
            for _ in range(lines_of(item)):
                self._line_keys[line] = key
                line += 1
        return rows[first:end]

    def clear(self) -> None:
        """Nothing is drawn; the cursor knows its row when that comes back."""
        self.rows, self._line_keys = (), {}

    def head(self, name: str, text: str) -> Part:
        """The head of column `name`, as `text` has it in its cells; a click sorts by it."""
        # by its place, for a name may have quotes in it
        action = f"sort_at({[column.name for column in self.columns].index(name)})"
        if name != self.sorted_by:
            return Part(text, "muted", action)
        word = text.strip()
        if word and text.startswith(" "):
            text = text.replace(f" {word}", f"{self._arrow}{word}")
        elif word and text.endswith(" "):
            text = text.replace(f"{word} ", f"{word}{self._arrow}")
        return Part(text, "strong", action)

    def key_at(self, line: int) -> RowKey | None:
        """The row that is drawn on `line` of the panel."""
        return self._line_keys.get(line)

    def cursor_lines(self) -> list[int]:
        """Where the cursor is drawn."""
        return [line for line, key in self._line_keys.items() if key == self.cursor]

    def _begin(self) -> int:
        """Where a table without a cursor is looked at."""
        return len(self.rows) - 1 if self._newest_last and not self.sorted_by else 0

    def _with_chosen(self, items: Sequence[Item]) -> Sequence[Item]:
        kept = self._chosen
        if kept is None or self.key(kept) != self.cursor or any(self.key(item) == self.cursor for item in items):
            return items
        return [*items, kept]

    def _follow(self) -> None:
        """Find the cursor's row where it is now; where that is gone, take the one in its place."""
        if self.cursor is None or (self._place < len(self.rows) and self.key(self.rows[self._place]) == self.cursor):
            return
        for place, item in enumerate(self.rows):
            if self.key(item) == self.cursor:
                self._place = place
                return
        self._place = min(self._place, len(self.rows) - 1)
        self.cursor = self.key(self.rows[self._place])

    def _filtered(self, items: Sequence[Item]) -> Sequence[Item]:
        if self.hides_small and self.is_small is not None:
            items = [item for item in items if not self.is_small(item)]
        for typed in _THOUSANDS.sub("", self.words).casefold().split():
            word = typed.removeprefix("!") or typed
            is_wanted = word == typed
            values = [column.value for column in self.columns if len(word) >= column.letters_min]
            items = [item for item in items if (word in _text(value(item) for value in values)) == is_wanted]
        return items

    def _sorted(self, items: Sequence[Item]) -> Sequence[Item]:
        value = next((column.value for column in self.columns if column.name == self.sorted_by), None)
        if value is None:
            return items
        known, unknown = list[tuple[Any, Item]](), list[Item]()
        for item in items:
            found = value(item)
            if found is None:
                unknown.append(item)
            else:
                known.append((found.casefold() if isinstance(found, str) else found, item))
        is_text = any(isinstance(found, str) for found, _ in known)
        self._arrow = UP if is_text != self.turned else DOWN
        known.sort(key=lambda each: each[0], reverse=self._arrow == DOWN)
        return [*(item for _, item in known), *unknown]

    # -- what keys and the mouse do

    def move(self, steps: int) -> None:
        """The cursor so many rows down, as far as there are any; the first time it only appears."""
        if not self.rows:
            return
        if self.cursor is None:
            self._place = self._begin()
        else:
            self._place = max(0, min(len(self.rows) - 1, self._place + steps))
        self.cursor = self.key(self.rows[self._place])

    def page(self) -> int:
        """How many rows are on the screen, less one to go on from."""
        return max(1, len(set(self._line_keys.values())) - 1)

    def sort_by(self, name: str) -> None:
        """By that column; if it is sorted by it, the other way round, and after that as the panel has it."""
        if name != self.sorted_by:
            self.sorted_by, self.turned = name, False
        elif not self.turned:
            self.turned = True
        else:
            self.sorted_by, self.turned = "", False

    def sort_next(self, steps: int) -> None:
        """By the column so many further; before the first and after the last as the panel has it."""
        names = ["", *(column.name for column in self.columns)]
        at = names.index(self.sorted_by) if self.sorted_by in names else 0
        self.sorted_by, self.turned = names[(at + steps) % len(names)], False

    def values(self, item: Item) -> list[Value]:
        """A value for each column."""
        return [column.value(item) for column in self.columns]

    def chosen(self) -> Item | None:
        """The row under the cursor."""
        return next((item for item in self.rows if self.key(item) == self.cursor), None)


def _text(values: Iterable[Value]) -> str:
    text = " ".join(str(value) for value in values if value is not None).casefold()
    return _THOUSANDS.sub("", text) if "," in text else text
