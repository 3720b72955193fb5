"""Meaning of columns and values, apart from files."""

from __future__ import annotations

import pytest

from core.market.files.recognise import (
    Kind,
    Unrecognised,
    day_comes_first,
    names_without_header,
    plain_name,
    recognise,
    unit_ns,
)


@pytest.mark.parametrize(
    ("header", "row", "kind", "meaning"),
    [
        ("date,instrument,close", "2024-01-02,A,1", Kind.PANEL, "date,instrument,close"),
        ("ts_ns,date,instrument,close", "1,2024-01-02,A,1", Kind.PANEL, "date,instrument,close"),
        ("ts_ns,price,quantity", "1,1,1", Kind.TICKS, "ts_ns,price,quantity"),
        ("id,price,qty,quote_qty,time,is_buyer_maker", "1,1,1,1,1704191402802,True", Kind.TICKS, "time,price,qty"),
        ("ts_recv,ts_event,price,size,symbol", "1,1,1,1,A", Kind.TICKS, "ts_event,symbol,price,size"),
        ("date,Close,Adj Close,Name", "2024-01-02,2,1,A", Kind.PANEL, "date,Name,Adj Close"),
        ("Date,Symbol,Price,Volume", "2024-01-02,A,1,5", Kind.PANEL, "Date,Symbol,Price"),
        ("<TICKER>,<DATE>,<TIME>,<CLOSE>", "A,20240102,153000,1", Kind.PANEL, "<DATE>,<TICKER>,<CLOSE>"),
        (",AAPL,MSFT", "2024-01-02,1,2", Kind.WIDE, ",AAPL,MSFT"),
    ],
)
def test_columns_are_known_by_their_meaning(header: str, row: str, kind: Kind, meaning: str) -> None:
    names = header.split(",")
    form = recognise(names, [row.split(",")])
    places = (form.time, form.instrument, *form.prices, form.quantity)
    assert (form.kind, ",".join(names[place] for place in places if place is not None)) == (kind, meaning)
    assert (form.clock is not None) == ("<TIME>" in header)


@pytest.mark.parametrize(
    ("header", "column", "problem"),
    [
        ("date,instrument", "close", "the column is missing"),
        ("ts_ns,price", "quantity", "the column is missing"),
        ("instrument,close", "date", "the column is missing"),
        ("date,close,close", "close", "two columns have the same name"),
        ("date,bid,spread", None, "match neither a table of prices nor a list of trades"),
    ],
)
def test_what_has_no_meaning_or_two_is_refused(header: str, column: str | None, problem: str) -> None:
    with pytest.raises(Unrecognised) as caught:
        recognise(header.split(","), [["1704191402802958497", "1", "2"]])
    assert caught.value.column == column
    assert problem in caught.value.problem


def test_columns_in_another_language_are_refused_with_the_names_to_give_them() -> None:
    row = ["2024-01-02", "2", "3", "1", "2", "100"]
    with pytest.raises(Unrecognised) as caught:
        recognise(["Datum", "Eröffnung", "Hoch", "Tief", "Schluss", "Volumen"], [row])
    names = ["date", "open", "high", "low", "close", "volume"]
    assert all(word in caught.value.remedy for word in ("Rename", *names))
    assert recognise(names, [row]).kind is Kind.PANEL


def test_a_separator_at_the_end_of_a_wide_tables_lines_adds_no_instrument() -> None:
    form = recognise(["Date", "AAA", "BBB", ""], [["2024-01-02", "1", "2", None]])
    assert (form.kind, form.prices) == (Kind.WIDE, (1, 2))
    assert "left out" in form.notice


@pytest.mark.parametrize(("name", "value", "shown"), [("Remarks", "checked", "Remarks"), ("", "3", "column 4")])
def test_the_column_that_spoils_a_wide_table_is_named(name: str, value: str, shown: str) -> None:
    with pytest.raises(Unrecognised) as caught:
        recognise(["Date", "AAA", "BBB", name], [["2024-01-02", "1", "2", value]])
    assert caught.value.remedy.endswith(f"remove {shown}")


def test_a_long_table_without_a_close_is_not_taken_for_a_wide_one() -> None:
    with pytest.raises(Unrecognised) as caught:
        recognise(["Date", "Ticker", "Adj", "Remark"], [["2024-01-02", "AAA", "2", "checked"]])
    assert "remove" not in caught.value.remedy


def test_a_name_is_known_in_any_spelling() -> None:
    assert [plain_name(name) for name in ("<CLOSE>", "Adj Close", " Gmt time", "Close/Last", "")] == [
        *("close", "adj_close", "gmt_time", "close_last", "")
    ]


@pytest.mark.parametrize(
    ("row", "names"),
    [
        ("1735689600000000,1,1,1,1,27,1735689600999999,8.5", "date,open,high,low,close,volume,other_6,other_7"),
        ("1,0.3,27,100,101,1735689600000,True,True", "id,price,qty,first_id,last_id,time,buyer_maker,best_match"),
        ("1,0.3,27,8.1,1735689600000,True,True", "id,price,qty,quote_qty,time,buyer_maker,best_match"),
        ("1704191402,11997.5,0.02", "time,price,volume"),
        ("2-06-2002,44.2,44.3,42.5,42.8,10945300", "date,open,high,low,close,volume"),
        ("2024.01.02,00:05,1.3,1.4,1.2,1.3,5", "date,time,open,high,low,close,volume"),
        ("JAKS, 20050111,153000,2.13,2.14,2.06,2.1", "instrument,date,time,open,high,low,close"),
    ],
)
def test_exports_without_a_header_are_known_by_their_shape(row: str, names: str) -> None:
    assert names_without_header([row.split(",")]) == names.split(",")


def test_other_rows_are_no_known_export() -> None:
    for row in ("1,2,3", "2024-01-02,1,2", "A,1,2,3,4,5,6", "2024-01-02,1,2,3,1"):
        assert names_without_header([row.split(",")]) is None


def test_the_unit_of_a_time_follows_from_its_size() -> None:
    for unit in (1, 10**3, 10**6, 10**9):
        first, last = 1_704_153_600 * 10**9 // unit, 1_904_153_600 * 10**9 // unit
        assert unit_ns(first, last) == unit
        assert unit_ns(first, last * 1000) is None
    assert unit_ns(5, 10) is None


def test_the_day_comes_first_where_the_file_proves_it_or_a_person_says_so() -> None:
    assert day_comes_first(31, 12, "/", "") is True
    assert day_comes_first(12, 31, "/", "day-first") is False, "a proof is stronger"
    assert day_comes_first(12, 12, "/", "") is None
    assert day_comes_first(12, 12, "/", "month-first") is False
    assert day_comes_first(12, 12, ".", "") is True
