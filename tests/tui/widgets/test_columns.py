"""One definition of a column gives its heading, its cells, its sort order and its saved value."""

from __future__ import annotations

from tui.widgets.columns import drawn_only, figures, saved_only, table_rows
from tui.widgets.panel import Part
from tui.widgets.table import RowKey, Table

COLUMNS = (
    saved_only("square", lambda number: number**2),
    figures("number", lambda number: number, 4, "{:.1f}".format, title="n"),
    figures("hidden", lambda number: -number, 0, str),
    figures("square", lambda number: number**2, 3, str, title="n²"),
    drawn_only(" bar", lambda number: [Part(" " + "#" * number)]),
)


def draw(table: Table[int]) -> list[str]:
    return ["".join(part.text for part in row) for row in table_rows(table, COLUMNS, [2, 3, 1], 3)]


def test_a_hidden_column_is_sorted_by_and_saved():
    table = Table(lambda number: RowKey("number", str(number)), ())
    assert draw(table) == ["   n n² bar", " 2.0  4 ##", " 3.0  9 ###"]
    assert table.values(3) == [9, 3, -3]
    table.sort_by("hidden")
    assert draw(table)[1:] == [" 1.0  1 #", " 2.0  4 ##"]


def test_the_heading_shows_a_new_direction_in_the_first_frame():
    table = Table(lambda number: RowKey("number", str(number)), ())
    table.sort_by("number")
    assert draw(table)[0] == "  ▼n n² bar"
    table.sort_by("number")
    assert draw(table)[0] == "  ▲n n² bar"
