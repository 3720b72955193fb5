"""Recognises yfinance's tables, in which each column has two levels: a field, such as Close, and a ticker."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from core.market.choices import Choices
from core.market.files.calendars import named
from core.market.files.recognise import (
    ADJUSTED,
    CLOSES,
    DUPLICATE_COLUMNS,
    INSTRUMENTS,
    NO_VALUE,
    TIMES,
    Form,
    Kind,
    Unrecognised,
    is_value,
    plain_name,
)
from core.market.files.sheet import Sheet

_TUPLE: Final = r"\('([^']*)', '([^']+)'\)"
_FIELD: Final = r"((?i:adj[ _]close|adjusted|close|open|high|low|volume|dividends|stock[ _]splits|capital[ _]gains))"
_FLATTENED: Final = (rf"(.+?)[_ .]{_FIELD}", rf"{_FIELD}[_ .](.+)")


def with_column_levels(sheet: Sheet, choices: Choices) -> Sheet:
    """Return the sheet with its `form` if its columns have two levels, otherwise unchanged. Raises Unrecognised."""
    pairs = _pairs(sheet, choices)
    rest = [place for place in range(len(sheet.names)) if place not in pairs]
    if not pairs or (choices.as_released and sheet.second_names and rest != [0]):
        return sheet
    if not any(map(any, sheet.sample)):
        raise Unrecognised("there are no rows, as after a failed download", "Check the tickers and the dates")
    if not rest:
        raise Unrecognised("the table has no column of dates", "Save it with its index, as to_csv() does by default")
    first, second = ([pair[level] for pair in pairs.values()] for level in (0, 1))
    has_fields_first = "close" in map(plain_name, first)
    if not choices.as_released:
        # A spreadsheet leaves merged cells empty, and pandas' read_csv numbers repeated names.
        for at, name in enumerate(first):
            first[at] = re.sub(r"\.\d+$", "", name.strip()) or first[max(at - 1, 0)]
    fields, tickers = (first, second) if has_fields_first else (second, first)
    places: dict[str, dict[str, int]] = {}
    for place, field, ticker in zip(pairs, fields, tickers, strict=True):
        if places.setdefault(field, {}).setdefault(ticker, place) != place and field and not choices.as_released:
            raise Unrecognised(*DUPLICATE_COLUMNS, f"{field} {ticker}")
    price, notice = _price_field(sheet, places, "" if choices.as_released else choices.price)
    if not price or not all(tickers) or any(map(is_value, tickers)):
        return sheet
    close = next((each for field, each in places.items() if plain_name(field) == "close"), {})
    if not choices.as_released and (lacking := [ticker for ticker in close if ticker not in places[price]]):
        places[price], notice = close | places[price], f"the close is read for {named(lacking)}, for lack of {price}"
    names = [re.sub(r"^\('(.*)', ''\)$", r"\1", name) for name in sheet.names]
    for place, field, ticker in zip(pairs, fields, tickers, strict=True):
        names[place] = ticker if place == places[price].get(ticker) else f"{field} {ticker}"
    plain = {plain_name(names[place]): place for place in reversed(rest)}
    time = next((plain[name] for name in TIMES if name and name in plain), rest[0])
    chosen = places[price]
    levels = {field: tuple(places[field].get(ticker) for ticker in chosen) for field in (price, *places)}
    # pandas leaves the ticker empty in a column that the user adds.
    levels |= {names[at]: (at,) * len(chosen) for at in rest if at != time and names[at] not in levels}
    form = Form(Kind.WIDE, time, prices=tuple(chosen.values()), notice=notice, fields=tuple(levels.items()))
    return replace(sheet, names=tuple(names), form=form)


def _pairs(sheet: Sheet, choices: Choices) -> dict[int, tuple[str, str]]:
    """Return the two levels by column: from two header rows, or from names like `('Close', 'KO')` and `Close_KO`."""
    if sheet.second_names:
        rows = enumerate(zip(sheet.names, sheet.second_names, strict=True))
        return {place: pair for place, pair in rows if pair[1].strip()}

    def matching(pattern: str) -> dict[int, tuple[str, str]]:
        return {at: (m[1], m[2]) for at, name in enumerate(sheet.names) if (m := re.fullmatch(pattern, name))}

    found = matching(_TUPLE)
    if choices.as_released:
        return found if len(found) == len(sheet.names) - 1 else {}
    is_long = any(plain_name(name) in (*ADJUSTED, *CLOSES, *INSTRUMENTS) for name in sheet.names)
    if found or is_long or choices.layout or choices.price in filter(None, sheet.names):
        return found
    for level, found in enumerate(map(matching, _FLATTENED)):
        tickers = [pair[level] for pair in found.values()]
        if len(set(tickers)) < len(tickers):
            return found
    return {}


def _price_field(sheet: Sheet, places: dict[str, dict[str, int]], wanted: str) -> tuple[str, str]:
    """Return the field that holds the prices, or '' if none does, and a notice for the user."""

    def is_filled(field: str) -> bool:
        return any(text.lower() not in NO_VALUE for place in places[field].values() for text in sheet.texts(place))

    spelled = {plain_name(field): field for field in places}
    if wanted and plain_name(wanted) not in spelled:
        raise Unrecognised(f"the column is missing; the file has {', '.join(places)}", "Correct `price=`", wanted)
    adjusted, close = spelled.get("adj_close", spelled.get("adjusted", "")), spelled.get("close", "")
    if not wanted and adjusted and close and not is_filled(adjusted) and is_filled(close):
        # A failed download adds an empty Adj Close for that ticker alone, even if the others are adjusted.
        is_empty = len(places[adjusted]) == len(places[close])
        return close, "the adjusted closes are empty in the first rows, so prices are not adjusted" if is_empty else ""
    return spelled[plain_name(wanted)] if wanted else adjusted or close, ""
