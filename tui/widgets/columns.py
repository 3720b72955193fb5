"""Table columns that are defined once: the value to sort, filter and save, the heading, and how a cell is drawn."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Generic, NamedTuple

from tui.widgets.panel import Part, Row
from tui.widgets.table import Column, Item, Table, Value


class DrawnColumn(NamedTuple, Generic[Item]):
    name: str
    """The column's name for sorting and saving; empty for a column that is only drawn, such as a bar."""
    value: Callable[[Item], Value]
    heading: str
    """Padded to the column's width. If empty, the column is not drawn, but can still be sorted by and saved."""
    cell: Callable[[Item], Iterable[Part]]


def figures(
    name: str,
    value: Callable[[Item], Value],
    width: int,
    format: Callable[[Any], str],
    style: str | Callable[[Item], str] = "plain",
    title: str = "",
) -> DrawnColumn[Item]:
    """Return a right-aligned column of `format(value(item))`, hidden if `width` is 0. `title` defaults to `name`."""

    def cell(item: Item) -> Row:
        return (Part(format(value(item)).rjust(width), style if isinstance(style, str) else style(item)),)

    return DrawnColumn(name, value, (title or name).rjust(width) if width else "", cell)


def drawn_only(heading: str, cell: Callable[[Item], Iterable[Part]]) -> DrawnColumn[Item]:
    return DrawnColumn("", lambda item: None, heading, cell)


def saved_only(name: str, value: Callable[[Item], Value]) -> DrawnColumn[Item]:
    return DrawnColumn(name, value, "", lambda item: ())


def table_rows(
    table: Table[Item],
    columns: Sequence[DrawnColumn[Item]],
    items: Sequence[Item],
    height: int,
    above: Sequence[Row] = (),
) -> list[Row]:
    """Set the columns of `table`, and return the rows `above`, a header, and as many `items` as fit in `height` lines.

    Columns with the same name count as one for sorting and saving, at the position of the first.
    """
    table.columns = tuple({each.name: Column(each.name, each.value) for each in columns if each.name}.values())
    shown = table.show(items, 1 + len(above), height - 1 - len(above))
    drawn = [each for each in columns if each.heading]
    heading = tuple(table.head(each.name, each.heading) if each.name else Part(each.heading, "muted") for each in drawn)
    return [*above, heading, *(tuple(part for each in drawn for part in each.cell(item)) for item in shown)]
