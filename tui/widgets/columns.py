"""Table columns that are defined once: the value to sort, filter and save, the heading, and how a cell is drawn."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, Generic, NamedTuple

from rich.cells import cell_len

from tui.widgets.panel import Part, Row
from tui.widgets.table import Column, Item, Table, Value

ROOMY_CELLS: Final = 10


class DrawnColumn(NamedTuple, Generic[Item]):
    name: str
    """The column's name for sorting and saving; empty for a column that is only drawn, such as a bar."""
    value: Callable[[Item], Value]
    heading: str
    """Padded to the column's width. If empty, the column is not drawn, but can still be sorted by and saved."""
    cell: Callable[[Item], Iterable[Part]]
    label: Callable[[Item], str] | None = None
    """See `Column.label`."""


def figures(
    name: str,
    value: Callable[[Item], Value],
    width: int,
    format: Callable[[Any], str],
    style: str | Callable[[Item], str] = "plain",
    title: str = "",
) -> DrawnColumn[Item]:
    """Return a right-aligned column of `format(value(item))`, hidden if `width` is 0. `title` defaults to `name`."""

    return aligned(name, width, lambda item: format(value(item)), style, title=title or name)._replace(value=value)


def drawn_as(name: str, heading: str, cell: Callable[[Item], Iterable[Part]]) -> DrawnColumn[Item]:
    """Return a way to draw the column `name` of a table that already has its values.

    That suits a table with several layouts, and one whose widths depend on the rows that sorting makes visible.
    """
    return DrawnColumn(name, lambda item: None, heading, cell)


def aligned(
    name: str,
    width: int,
    text: Callable[[Item], str],
    style: str | Callable[[Item], str] = "plain",
    *,
    title: str | None = None,
    align: Callable[[str, int], str] = str.rjust,
) -> DrawnColumn[Item]:
    """Return a column like `drawn_as`, with title and texts aligned to `width`. It is hidden if `width` is 0."""

    def cell(item: Item) -> Row:
        return (Part(align(text(item), width), style if isinstance(style, str) else style(item)),)

    return drawn_as(name, align(name if title is None else title, width) if width else "", cell)


def drawn_only(heading: str, cell: Callable[[Item], Iterable[Part]]) -> DrawnColumn[Item]:
    return drawn_as("", heading, cell)


def saved_only(name: str, value: Callable[[Item], Value]) -> DrawnColumn[Item]:
    return DrawnColumn(name, value, "", lambda item: ())


def table_rows(
    table: Table[Item],
    columns: Sequence[DrawnColumn[Item]],
    items: Sequence[Item],
    height: int,
    above: Sequence[Row] = (),
) -> list[Row]:
    """Set the columns of `table`, and return the rows `above`, a header, and the `items` that fit in `height` lines."""
    set_columns(table, columns)
    shown = table.show(items, 1 + len(above), height - 1 - len(above))
    return [*above, header_row(table, columns), *(item_row(columns, item) for item in shown)]


def set_columns(table: Table[Item], columns: Sequence[DrawnColumn[Item]]) -> None:
    """Let `table` sort and save by `columns`. Those with the same name count as one, at the position of the first."""
    named = {each.name: Column(each.name, each.value, label=each.label) for each in columns if each.name}
    table.columns = tuple(named.values())


def header_row(table: Table[Item], columns: Sequence[DrawnColumn[Item]]) -> Row:
    """Return the headings of the columns that are drawn. A click on that of a named column sorts `table`."""
    drawn = (each for each in columns if each.heading)
    return tuple(table.head(each.name, each.heading) if each.name else Part(each.heading, "muted") for each in drawn)


def item_row(columns: Sequence[DrawnColumn[Item]], item: Item) -> Row:
    return tuple(part for each in columns if each.heading for part in each.cell(item))


def cells_of(columns: Iterable[DrawnColumn[Item]]) -> int:
    """Return the width of `columns`, side by side."""
    return sum(cell_len(each.heading) for each in columns)


def fitted_columns(
    widths: Mapping[str, int], texts: Callable[[Item], Mapping[str, str]], style: Callable[[Item, str], str]
) -> list[DrawnColumn[Item]]:
    """Return a column for each of the `fitting_widths`. `texts` and `style` give an item's cells by column name."""

    def column(name: str) -> DrawnColumn[Item]:
        return aligned(name, widths[name], lambda item: texts(item)[name], lambda item: style(item, name))

    return [column(name) for name in widths]


def fitting_widths(rows: Sequence[Mapping[str, str]], width: int, dropped_first: Sequence[str]) -> dict[str, int]:
    """Return the width of each column that fits, by heading. `rows` holds the texts of at least one row.

    Whole columns are dropped, in the order of `dropped_first`, so that no figure is cut. Spare room widens the columns
    to `ROOMY_CELLS`, which keeps them in place while their figures change.
    """
    widths = {name: 1 + max(len(name), *(len(row[name]) for row in rows)) for name in rows[0]}
    for name in dropped_first:
        if sum(widths.values()) > width:
            widths.pop(name, None)
    for least in range(ROOMY_CELLS, 0, -1):
        padded = {name: max(least, cells + 1) for name, cells in widths.items()}
        if sum(padded.values()) <= width:
            return padded
    spare = max(0, width - sum(widths.values()))
    for name in list(reversed(widths))[:spare]:
        widths[name] += 1
    return widths
