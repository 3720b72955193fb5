"""The state of a table: a cursor that follows its row, the sort order and the filter.

This module handles no input or drawing; `tui.widgets.table_panel` connects it to the keys and the mouse.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Generic, NamedTuple, TypeVar

from tui.widgets.panel import Part

Item = TypeVar("Item")
Value = str | float | None


class RowKey(NamedTuple):
    """A row's identity, which stays the same when its figures or its position change."""

    kind: str
    """The type of row, such as `span`, `order` or `node`."""
    name: str
    """The row's id within its kind, such as a span's name, a client order id or a node's number."""


class Column(NamedTuple, Generic[Item]):
    name: str
    value: Callable[[Item], Value]
    """Returns the raw value used to sort, copy and save: numbers stay numbers, and a missing value is None."""
    letters_min: int = 1
    """Shortest filter word that is matched against this column; shorter ones would match random ids by chance."""
    label: Callable[[Item], str] | None = None
    """Returns the text that is shown in place of the value. Rows are sorted by it, and a filter searches both."""


_THOUSANDS = re.compile(r"(?<=\d),(?=\d)")
"""Matches thousands separators, so that a filter finds 4,736 whether or not the user types the comma."""

DOWN, UP = "▼", "▲"
"""Arrows for a descending and an ascending sort."""


class Table(Generic[Item]):
    """A table's cursor, sort order and filter. On each draw, a panel calls `show` to get the visible rows."""

    def __init__(
        self,
        key: Callable[[Item], RowKey],
        columns: Sequence[Column[Item]],
        *,
        newest_last: bool = False,
        is_small: Callable[[Item], bool] | None = None,
        keeps_chosen: bool = False,
    ) -> None:
        """Create a table whose rows are identified by `key`.

        - `newest_last`: show the end of the table while there is no cursor, and start the cursor there.
        - `is_small`: selects the rows that the user can hide with one key.
        - `keeps_chosen`: keep the selected row, as the last one, after newer items have displaced it.
        """
        self.key = key
        self.is_small = is_small
        self.hides_small = False
        self.columns = tuple(columns)
        self.cursor: RowKey | None = None
        self.home: RowKey | None = None
        """The row to keep in view while none is selected or sorted, instead of the first or the last."""
        self.words = ""
        """The filter text. Only rows that contain all its words are shown; `!word` excludes rows."""
        self.sorted_by = ""
        """The name of the sort column; empty for the panel's default order."""
        self.turned = False
        """Reverses the sort, which by default is descending for numbers and ascending for text."""
        self.rows: Sequence[Item] = ()
        """The filtered and sorted rows as of the last draw."""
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
        """Whether the user has filtered, sorted or hidden rows."""
        return bool(self.words or self.sorted_by or self.hides_small)

    @property
    def state(self) -> str:
        """The sort order and the filter as a suffix for the panel's title; empty if there are none."""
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
        """Forget the drawn rows but not the selection, so that the selected row is selected again if it reappears."""
        self.rows, self._line_keys = (), {}

    def head(self, name: str, text: str) -> Part:
        """Return `text` as the header of column `name`, with an arrow if it is the sort column. A click sorts."""
        # Refer to the column by index, because its name may contain quotes.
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
        """Return the key of the row drawn on the panel's `line`, if any."""
        return self._line_keys.get(line)

    def cursor_lines(self) -> list[int]:
        """Return the panel lines that the selected row occupies."""
        return [line for line, key in self._line_keys.items() if key == self.cursor]

    def _begin(self) -> int:
        """Return the index of the row that is kept in view while no row is selected."""
        if self.home is not None and not self.sorted_by:
            for place, item in enumerate(self.rows):
                if self.key(item) == self.home:
                    return place
        return len(self.rows) - 1 if self._newest_last and not self.sorted_by else 0

    def _with_chosen(self, items: Sequence[Item]) -> Sequence[Item]:
        kept = self._chosen
        if kept is None or self.key(kept) != self.cursor or any(self.key(item) == self.cursor for item in items):
            return items
        return [*items, kept]

    def _follow(self) -> None:
        """Find the selected row's current index. If the row is gone, select the row that took its place."""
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
            values += [column.label for column in self.columns if column.label is not None]
            items = [item for item in items if (word in _text(value(item) for value in values)) == is_wanted]
        return items

    def _sorted(self, items: Sequence[Item]) -> Sequence[Item]:
        column = next((each for each in self.columns if each.name == self.sorted_by), None)
        if column is None:
            return items
        value: Callable[[Item], Value] = column.label or column.value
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
        """Move the cursor down by `steps` rows, within bounds. If there is no cursor yet, only show it."""
        if not self.rows:
            return
        if self.cursor is None:
            self._place = self._begin()
        else:
            self._place = max(0, min(len(self.rows) - 1, self._place + steps))
        self.cursor = self.key(self.rows[self._place])

    def page(self) -> int:
        """Return the number of rows that a page key moves: the visible rows, less one for overlap."""
        return max(1, len(set(self._line_keys.values())) - 1)

    def sort_by(self, name: str) -> None:
        """Sort by column `name`. Repeating this reverses the sort, and a third call restores the default order."""
        if name != self.sorted_by:
            self.sorted_by, self.turned = name, False
        elif not self.turned:
            self.turned = True
        else:
            self.sorted_by, self.turned = "", False

    def sort_next(self, steps: int) -> None:
        """Move the sort column `steps` columns to the right, wrapping around through the default order (no column)."""
        names = ["", *(column.name for column in self.columns)]
        at = names.index(self.sorted_by) if self.sorted_by in names else 0
        self.sorted_by, self.turned = names[(at + steps) % len(names)], False

    def values(self, item: Item) -> list[Value]:
        return [column.value(item) for column in self.columns]

    def chosen(self) -> Item | None:
        return next((item for item in self.rows if self.key(item) == self.cursor), None)


def _text(values: Iterable[Value]) -> str:
    text = " ".join(str(value) for value in values if value is not None).casefold()
    return _THOUSANDS.sub("", text) if "," in text else text
