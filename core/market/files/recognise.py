"""Infers the meaning of a recording's columns and values from their names and text. Does no I/O."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final

from core.market.choices import NO_CHOICES, Choices
from core.market.files.namesakes import follows_close, holds_measurements
from core.market.files.values import ZONE_SUFFIX, parse_number

TIMES: Final = (
    *("ts_ns", "ts_event", "sip_timestamp", "datetime", "date_time", "timestamp", "gmt_time", "open_time"),
    *("window_start", "time", "date", "time_utc", "utc", "unix", "unix_time", "unix_timestamp", "epoch", "ts", "dt"),
    *("snapped_at", "observation_date", "trade_date", "quote_date", "begin", "t", "unnamed_0", "index", ""),
    *("local_time", "index_level_0"),
)
"""Names of a time column in `plain_name` form, in order of preference. The empty name is an unnamed column."""
INSTRUMENTS: Final = (
    *("instrument", "symbol", "ticker", "tic", "sym", "pair", "ts_code", "code", "name", "secid", "paper", "asset"),
    "instrument_id",
)
ADJUSTED: Final = ("adj_close", "adjusted_close", "adjclose", "close_adj", "close_adjusted", "adjusted")
CLOSES: Final = ("close", "closing_price", "close_price", "close_last", "c")
PRICES: Final = ("price", "px", "trade_price", "last_price", "last")
QUANTITIES: Final = ("quantity", "qty", "size", "amount", "volume", "vol", "trade_size", "last_size")
SPLITS: Final = ("stock_splits", "splits", "split", "split_ratio", "split_factor", "splitfactor", "split_coefficient")
_VAGUE_INSTRUMENTS: Final = ("code", "name", "asset", "pair", "paper", "sym", "tic")
_OTHER_INSTRUMENTS: Final = re.compile(
    r"(stock|share|security|company|coin|token|fund|contract|market|product|asset|ticker|symbol|trading|currency)"
    r"_?(name|code|id|symbol|ticker|pair)|stocks?|share|security|company|coin|token|fund|contract|product|isin|permno"
)
"""Further names of an instrument column. They also occur as tickers and as figures, so the values decide."""
_VAGUE_CLOSES: Final = ("adjusted", "c")
"""Users also give these names to columns of their own, so the values decide."""
_BIDS: Final = ("bid", "bid_price", "bidprice", "best_bid", "best_bid_price", "bid_px", "bid_px_00")
_ASKS: Final = ("ask", "ask_price", "askprice", "best_ask", "best_ask_price", "ask_px", "ask_px_00", "offer")
_BARS: Final = ("open", "high", "low")
_BAR_COLUMNS: Final = {
    "open": ("open", "o"),
    "high": ("high", "h"),
    "low": ("low", "l"),
    "volume": ("volume", "vol", "v"),
}
_OTHER_SPELLINGS: Final = {
    "open": ("open_price", "opening_price"),
    "high": ("high_price",),
    "low": ("low_price",),
    "volume": ("real_volume", "tickvol", "tick_volume", "base_volume", "total_traded_quantity", "shares_traded"),
}
_NO_INSTRUMENT: Final = {
    *(*INSTRUMENTS, *ADJUSTED, *CLOSES, *PRICES, *QUANTITIES, *_BARS),
    *("bid", "ask", "bid_price", "ask_price", "bid_qty", "ask_qty", "bid_size", "ask_size", "mid", "spread", "vwap"),
    *("last", "return", "returns", "change", "id", "side", "u", "trades", "count"),
}
"""Column names that denote a field, and so are not tickers in a table with a column per instrument."""
_BAR_TICKERS: Final = {"c", "o", "h", "l", "v", "u", "low"}
_TICKERS_TOO: Final = {*_BAR_TICKERS, "open", "high", "vol", "px", "size", "sym", "tic", "mid", "bid", "ask", "id"}
"""Names of fields that are also tickers, such as C (Citigroup) and LOW (Lowe's)."""
_FIELDS: Final = {*_NO_INSTRUMENT, *_TICKERS_TOO, "vw", "n", "oi"}
_ROW_NUMBERS: Final = ("", "Unnamed: 0", "index", "__index_level_0__")
_MANY_TICKERS: Final = 20
"""With this many columns not named like fields, a table is always read as having one column per instrument."""

DUPLICATE_COLUMNS: Final = ("two columns have the same name", "Rename or remove one of the duplicate columns")
NO_VALUE: Final = ("", ".", "-", "na", "n/a", "nan", "null", "none")
"""Cell texts that mark a missing price."""
_CLOCK: Final = re.compile(r"\d{1,2}:\d{2}(:\d{2}([.,]\d+)?)?( ?[AaPp][Mm])?|\d{6}|0")
_DATE: Final = (
    r"(\d{4}[-/.]\d{1,2}[-/.]\d{1,2}|\d{1,2}[-/.]\d{1,2}[-/.]\d\d(\d\d)?"
    r"|\d{1,2}[- ][A-Za-z]{3,9}\.?[- ,]+\d{2,4}|[A-Za-z]{3,9}\.? \d{1,2},? \d{4})"
)
_DAY: Final = re.compile(_DATE + r"|(19|20)\d{6}(\.0+)?")
SHORT_YEAR: Final = re.compile(r"\d\d?[-/.]\d\d?[-/.]\d\d\b")
DATE_TEXT: Final = re.compile(_DATE + r"([^\d].*)?")


class Unrecognised(ValueError):
    """A file's contents are unrecognised or ambiguous. `column` names the offending column, if there is one."""

    def __init__(self, problem: str, remedy: str, column: str | None = None) -> None:
        super().__init__(problem, remedy, column)
        self.problem = problem
        self.remedy = remedy
        self.column = column


class Kind(Enum):
    PANEL = "panel"
    WIDE = "table with a column for each instrument"
    TICKS = "trades"
    QUOTES = "quotes"


@dataclass(frozen=True, slots=True)
class Form:
    """The kind of a file's table, and the index of the column for each role."""

    kind: Kind
    time: int
    clock: int | None = None
    """The time-of-day column, if it is separate from the date."""
    instrument: int | None = None
    prices: tuple[int, ...] = ()
    """The price column, or one column per instrument if `kind` is WIDE."""
    quantity: int | None = None
    aside: tuple[int, ...] = ()
    """Other columns that could have been used as the price."""
    ask: int | None = None
    """The ask column in a file of quotes; `prices` then holds the bid column."""
    notice: str = ""
    """Describes a guess that should be reported to the user."""
    fields: tuple[tuple[str, tuple[int | None, ...]], ...] = ()
    """If columns have two levels: each field's name, and its column for each instrument. The prices come first."""


def plain_name(name: str) -> str:
    """Normalise a column name: `<CLOSE>`, `Adj Close` and `Gmt time` become `close`, `adj_close` and `gmt_time`."""
    return re.sub(r"[\W_]+", "_", name.casefold()).strip("_")


def is_other_instrument(column: str | None) -> bool:
    """Return whether a column is named like `Stock` or `Contract`, which may also merely describe one instrument."""
    return bool(_OTHER_INSTRUMENTS.fullmatch(plain_name(column or "")))


def instrument_name(text: object) -> str:
    return unicodedata.normalize("NFC", str(text)).strip()


def _is_number(text: str) -> bool:
    return parse_number(text) is not None


def is_value(text: str) -> bool:
    return _is_number(text) or is_date(text.strip())


def is_date(text: str) -> bool:
    """Return whether `text` is a date, such as 2024-12-31, 20241231 or 20241231153000. A Unix time does not count."""
    text = re.sub(r"^(\d+)\.0+$", r"\1", text)  # pandas saves a column of integers with a gap as floats.
    together = text[:8].isdecimal() and "19000101" <= text[:8] <= "21001231" and text[8:9] not in tuple(".0123456789")
    return bool(DATE_TEXT.fullmatch(text)) or together or (len(text) == 14 and text.isdecimal() and text < "2101")


def has_only_days(texts: Sequence[str]) -> bool:
    """Return whether `texts` is not empty and holds only dates, without a time of day or at midnight."""
    return bool(texts) and all(_DAY.fullmatch(text.removesuffix(" 00:00:00")) for text in texts)


def are_hours_and_minutes(texts: Sequence[str]) -> bool:
    """Return whether `texts` are times of day such as 930 and 1600. Numbers below 100 alone might be hours."""
    return all(re.fullmatch(r"\d{1,4}", text) for text in texts) and any(int(text) >= 100 for text in texts)


def names_without_header(rows: Sequence[Sequence[str]]) -> list[str] | None:
    """Infer the column names of a headerless export from its first rows, or return None if the format is unknown.

    The known formats are bars, and trades from Binance's and Kraken's archives and from freqtrade.
    """
    cells = [cell.strip() for cell in rows[0]]
    flags = [cell.lower() in ("true", "false") for cell in cells]
    numbers = [_is_number(cell) for cell in cells]
    if len(cells) == 8 and all(numbers[:6]) and all(flags[6:]):
        return ["id", "price", "qty", "first_id", "last_id", "time", "buyer_maker", "best_match"]
    if len(cells) in (6, 7) and all(numbers[:5]) and all(flags[5:]):
        return ["id", "price", "qty", "quote_qty", "time", "buyer_maker", "best_match"][: len(cells)]
    if len(cells) == 3 and all(numbers) and _is_unix(cells[0]):
        return ["time", "price", "volume"]
    if len(cells) == 7 and _is_unix(cells[0]) and cells[3] in ("buy", "sell", "") and all(numbers[4:6]):
        return ["time", "id", "type", "side", "price", "amount", "cost"]
    return _bars(rows)


def _bars(rows: Sequence[Sequence[str]]) -> list[str] | None:
    """Return column names for headerless rows of OHLC bars, or None if the rows are not such bars.

    The expected columns are an optional instrument, a date, an optional time of day, the four prices and the volume.
    """
    cells = [cell.strip() for cell in rows[0]]
    before = ["date"] if is_value(cells[0]) else ["instrument", "date"]
    place = len(before)
    if len(cells) < place + 4 or not (is_date(cells[place - 1]) or _is_unix(cells[place - 1])):
        return None
    for names in (before, [*before, "time"] if _CLOCK.fullmatch(cells[place]) else before):
        if all(_is_bar(row[len(names) : len(names) + 4]) for row in rows if row):
            names = [*names, "open", "high", "low", "close", "volume"]
            return [*names, *(f"other_{place}" for place in range(len(names), len(cells)))][: len(cells)]
    return None


def _is_bar(cells: Sequence[str]) -> bool:
    """Return whether `cells` are an open, high, low and close, with either decimal mark."""
    for comma in (False, True):
        values = [value for cell in cells if (value := parse_number(cell, comma=comma)) is not None]
        if len(values) == 4 and (values[1], values[2]) == (max(values), min(values)):
            return True
    return False


def _is_unix(text: str) -> bool:
    return _unit(parse_number(text) or 0.0) is not None


def with_price_before_volume(names: Sequence[str], sample: Sequence[Sequence[str | None]]) -> tuple[str, ...]:
    """Correct the names of headerless bars that have another price between the close and the volume.

    That price is Kraken's average, which lies within the bar or is 0, or Yahoo's adjusted close.
    """
    at = next((at for at, name in enumerate(names[:-1]) if (name, names[at + 1]) == ("volume", f"other_{at + 1}")), 0)
    if at < 4:
        return tuple(names)
    rows = [[cell or "" for cell in row[at - 4 : at + 1]] for row in sample if len(row) > at]
    rows = [row for row in rows if parse_number(row[4])]
    if len({row[4] for row in rows}) < 2:
        return tuple(names)
    if len(names) == at + 2 and follows_close([("", row[3], row[4]) for row in rows]):
        return (*names[:at], "adj_close", "volume")
    if all(_is_bar([*row[:3], row[4]]) for row in rows):
        return (*names[:at], "vwap", "volume", *names[at + 2 :])
    return tuple(names)


def recognise(names: Sequence[str], sample: Sequence[Sequence[str | None]], choices: Choices = NO_CHOICES) -> Form:
    """Identify each column's role from its name, the `sample` rows and the user's choices. Raises Unrecognised."""
    price = choices.price
    layout = choices.layout
    as_version_7 = choices.as_version_7
    columns = _Columns(names, sample)
    time, clock = columns.time()
    others = [place for place in range(len(names)) if place not in (time, clock)]
    if not as_version_7:
        others = [place for place in others if not columns.is_row_number(place)]
    if layout == "wide" and others:
        return Form(Kind.WIDE, _needed(time, "date", names), clock, prices=tuple(others))
    if time is not None and not price and not layout and (doubtful := columns.tickers_named_as_fields(others)):
        notice = f"read as tickers, not as parts of a bar: {', '.join(doubtful)} (layout=long changes that)"
        return Form(Kind.WIDE, time, clock, prices=tuple(others), notice=notice)
    instrument, quantity, trade = columns.find(INSTRUMENTS), columns.find(QUANTITIES), columns.find(PRICES)
    closes = [found for found in (columns.find(ADJUSTED), columns.find(CLOSES)) if found is not None]
    if instrument is not None and time is not None and columns.is_filled(time) and not columns.is_filled(instrument):
        instrument = None
    if closes and time is not None and instrument is not None and columns.is_own_number(instrument, time, clock):
        instrument = None
    quote = columns.find(_BIDS), columns.find(_ASKS)
    if not choices.as_version_8 and time is not None:
        if instrument is None:
            instrument = columns.other_instrument(time, clock)
        if trade is not None and None not in quote and not any(map(parse_number, columns.texts(trade))):
            trade = None  # MetaTrader's ticks have this column even where there are no trades.
    closes = columns.without_namesakes(closes, trade, instrument)
    bars = columns.find(_BARS) is not None
    if price and price not in names:
        remedy = "In the setting data_reading, give `price=COLUMN` with a column that the file has"
        raise Unrecognised(f"the column is missing; the file has {', '.join(names)}", remedy, price)
    chosen = names.index(price) if price else None
    lone = trade is not None and quantity is None and (instrument is not None or names[time or 0] != "ts_ns")
    daily = trade is not None and time is not None and clock is None and columns.has_days(time)
    if closes or bars or lone or daily:
        has_closes = any(map(columns.is_filled, closes))
        candidates = closes if has_closes or trade is None else [*closes, trade]
        prices = [chosen] if chosen is not None else candidates
        if not prices:
            raise _missing("close", names)
        aside = tuple(other for other in candidates if other != prices[0])
        # If a file has both `ts_ns` and `date`, use `date`, as release 0.1 did.
        time = names.index("date") if time is not None and names[time] == "ts_ns" and "date" in names else time
        notice = ""
        if plain_name(names[prices[0]]) == "c" and instrument is None and not (price or layout) and len(others) > 1:
            notice = f"the column {names[prices[0]]} is read as the close (layout=wide reads each column as a ticker)"
        time = _needed(time, "date", names)
        return Form(Kind.PANEL, time, clock, instrument, (prices[0],), aside=aside, notice=notice)
    if time is not None and trade is None and None not in quote:
        bid, ask = (_needed(quote[0], "bid", names), quote[1]) if chosen is None else (chosen, None)
        kind = Kind.PANEL if clock is None and columns.has_days(time) else Kind.QUOTES
        return Form(kind, time, clock, instrument, (bid,), ask=ask)
    if trade is not None or (quantity is not None and time is not None and instrument is not None):
        prices = [_needed(chosen if chosen is not None else trade, "price", names)]
        time = _needed(time, "ts_ns", names)
        return Form(Kind.TICKS, time, clock, instrument, (prices[0],), _needed(quantity, "quantity", names))
    if instrument is not None and plain_name(names[instrument]) == "instrument":
        raise _missing("close", names)
    used = [place for place in others if not columns.is_blank(place)]
    if time is not None and chosen is not None and not as_version_7:
        return Form(Kind.PANEL, time, clock, instrument, (chosen,))
    if time is not None and used and all(columns.is_ticker(place) for place in used):
        notice = "" if used == others else "columns without a name are left out, because their first rows are empty"
        return Form(Kind.WIDE, time, clock, prices=tuple(used), notice=notice)
    labels = [name or f"column {place + 1}" for place, name in enumerate(names)]
    listed = ", ".join(labels[:20])
    remedy = (
        "Rename them: a table of prices has date and close, and may have instrument, open, high, low and volume; "
        "a list of trades has time, price and quantity"
    )
    if time is not None and instrument is None and any(map(columns.is_ticker, used)):
        extra = [labels[place] for place in used if not columns.is_ticker(place)]
        remedy += f". If each instrument has its own column of prices, remove {', '.join(extra[:20])}"
    raise Unrecognised(f"the columns {listed} match neither a table of prices nor a list of trades", remedy)


def whole_bar_columns(names: Sequence[str], close: int) -> dict[str, int]:
    """Return the indices of the open, high, low and (if any) volume columns; empty if a price column is missing."""
    found = {part: at for part, spellings in _BAR_COLUMNS.items() if (at := _only_column(names, spellings)) is not None}
    return found if bar_close(names, close) is not None and found.keys() >= set(_BARS) else {}


def bar_columns(names: Sequence[str], close: int) -> dict[str, list[int]]:
    """Return the columns that may hold each of open, high, low and volume, the best name first.

    `close` is the index of the chosen price column. Without an unadjusted close, only adjusted prices fit beside it.
    """
    plain = list(map(plain_name, names))
    # A single letter is a part of a bar only among other such letters, or beside the other parts.
    has_letters = plain[close] == "c" or bool(whole_bar_columns(names, close))
    found = {}
    for part, usual in _BAR_COLUMNS.items():
        spellings = [name for name in (*usual, *_OTHER_SPELLINGS[part]) if len(name) > 1 or has_letters]
        if part != "volume" and bar_close(names, close) is None:
            spellings = [plain[close].replace("close", part)] if plain[close] in ADJUSTED else []
        found[part] = [at for name in spellings for at in range(len(names)) if plain[at] == name and at != close]
    return {part: places for part, places in found.items() if places}


def bar_close(names: Sequence[str], close: int) -> int | None:
    """Return the index of the unadjusted close column, which belongs with open, high and low; None if there is none.

    `close` is the index of the chosen price column, which may hold adjusted closes.
    """
    name = plain_name(names[close])
    if name in ADJUSTED:
        return _only_column(names, CLOSES)
    return close if name in CLOSES else None


def with_price_as_close(names: Sequence[str], price: int) -> list[str]:
    """Return `names` with the column `price` renamed to close, if it is a last price and there is no other close."""
    renamed = list(names)
    if plain_name(names[price]) in PRICES and not any(plain_name(name) in (*CLOSES, *ADJUSTED) for name in names):
        renamed[price] = "close"
    return renamed


def _only_column(names: Sequence[str], spellings: Sequence[str]) -> int | None:
    """Return the column with the first of `spellings` that occurs: beside `volume`, `vol` is the user's own column."""
    plain = list(map(plain_name, names))
    for spelling in spellings:
        if spelling in plain:
            return plain.index(spelling) if plain.count(spelling) == 1 else None
    return None


def _missing(column: str, names: Sequence[str]) -> Unrecognised:
    remedy = "Add the column, or rename the column that holds these values"
    return Unrecognised(f"the column is missing; the file has {', '.join(names[:20])}", remedy, column)


def _needed(place: int | None, column: str, names: Sequence[str]) -> int:
    if place is None:
        raise _missing(column, names)
    return place


class _Columns:
    def __init__(self, names: Sequence[str], sample: Sequence[Sequence[str | None]]) -> None:
        self._names = names
        self._plain = [plain_name(name) for name in names]
        self._sample = sample

    def find(self, wanted: Iterable[str]) -> int | None:
        """Return the index of the first `wanted` name in the file. Raises Unrecognised if that name occurs twice."""
        for name in wanted:
            found = [place for place, plain in enumerate(self._plain) if plain == name]
            exact = [place for place in found if self._names[place] == name]
            if len(exact or found) > 1:
                raise Unrecognised(*DUPLICATE_COLUMNS, self._names[found[0]])
            if found:
                return (exact or found)[0]
        return None

    def texts(self, place: int) -> list[str]:
        return [text.strip() for row in self._sample if place < len(row) and (text := row[place])]

    def is_filled(self, place: int) -> bool:
        return any(text.lower() not in NO_VALUE for text in self.texts(place))

    def has_days(self, place: int) -> bool:
        return has_only_days(self.texts(place))

    def time(self) -> tuple[int | None, int | None]:
        """Return the indices of the time column and of a separate time-of-day column; None for either if absent."""
        date, clock = self.find(("date",)), self.find(("time",))
        if date is not None and clock is not None:
            clocks = self.texts(clock)
            if clocks and all(_CLOCK.fullmatch(re.sub(ZONE_SUFFIX, "", text[:100])) for text in clocks):
                return date, clock
            if are_hours_and_minutes(clocks) and has_only_days(self.texts(date)) and not self._is_unique(date):
                return date, clock
        filled = {name for place, name in enumerate(self._plain) if self.is_filled(place)}
        time = self.find(TIMES)
        if time is not None and not self.is_filled(time):
            time = self.find([name for name in TIMES if name in filled] or TIMES)
        if date is not None and time is not None and self._is_no_time(time) and self._is_unique(date):
            return date, None
        return time, None

    def _is_no_time(self, place: int) -> bool:
        """Return whether a column has only numbers that are neither dates nor Unix times, such as days to expiry."""
        texts = self.texts(place)
        are_plain = all(_is_number(text) and not (is_date(text) or _is_unix(text)) for text in texts)
        return bool(texts) and are_plain and self._plain[place] != "ts_ns"

    def _cells(self, place: int | None) -> list[str]:
        """Return a text for each sampled row: empty where the cell or the column is missing."""
        rows = filter(any, self._sample)
        return [(row[place] or "").strip() if place is not None and place < len(row) else "" for row in rows]

    def _is_unique(self, date: int) -> bool:
        """Return whether no instrument has the same date twice."""
        keys = list(zip(self._cells(date), self._cells(self.find(INSTRUMENTS)), strict=True))
        return len(set(keys)) == len(keys)

    def is_own_number(self, instrument: int, time: int, clock: int | None) -> bool:
        """Return whether a column such as `code` holds a number for each bar of one instrument, instead of names."""
        is_vague = self._plain[instrument] in _VAGUE_INSTRUMENTS
        return is_vague and not self._repeats(time, clock) and holds_measurements(self.texts(instrument))

    def _repeats(self, time: int, clock: int | None) -> bool:
        times = list(zip(self._cells(time), self._cells(clock), strict=True))
        return len(set(times)) < len(times)

    def other_instrument(self, time: int, clock: int | None) -> int | None:
        """Return a column such as `Stock` if it holds names, or codes that tell apart the closes of one time."""
        for place, name in enumerate(self._plain):
            if is_other_instrument(name) and self.is_filled(place):
                has_codes = self._repeats(time, clock) or len(set(self.texts(place))) == 1
                if not self._has_numbers(place) or (has_codes and self.find(CLOSES) is not None):
                    return place
        return None

    def without_namesakes(self, closes: Sequence[int], trade: int | None, instrument: int | None) -> list[int]:
        """Drop `adjusted` and `c` from `closes` if they do not move with a price column that has a clearer name."""
        clear = next((place for place in reversed(closes) if self._plain[place] not in _VAGUE_CLOSES), trade)
        if clear is None:
            return list(closes)

        def is_close(place: int) -> bool:
            rows = zip(self._cells(instrument), self._cells(clear), self._cells(place), strict=True)
            return self._plain[place] not in _VAGUE_CLOSES or follows_close(list(rows))

        return list(filter(is_close, closes))

    def is_ticker(self, place: int) -> bool:
        """Return whether a column holds mostly numbers and is not named like a field of a bar or quote."""
        return self._plain[place] not in _NO_INSTRUMENT and self._has_numbers(place)

    def is_row_number(self, place: int) -> bool:
        """Return whether a column is the row index that pandas saves by default."""
        texts = self.texts(place)
        return place == 0 and self._names[0] in _ROW_NUMBERS and bool(texts) and all(map(str.isdecimal, texts))

    def is_blank(self, place: int) -> bool:
        """Return whether a column has no name and no sampled value, as after a separator at the end of each line."""
        return not self._names[place].strip() and not any(self.texts(place))

    def _has_numbers(self, place: int) -> bool:
        texts = self.texts(place)
        numbers = sum(_is_number(text) or text.lower() in NO_VALUE for text in texts)
        return bool(self._names[place].strip()) and 2 * numbers >= len(texts)

    def tickers_named_as_fields(self, places: Sequence[int]) -> list[str]:
        """Return the column names that look like bar fields but, judging by the other columns, are tickers (C, LOW)."""
        fields = {self._plain[place]: place for place in places if self._plain[place] in _FIELDS}
        others = len(places) - len(fields)
        doubtful = [self._names[place] for name, place in fields.items() if name not in ("vw", "n", "oi")]
        if not fields.keys() & {"c", *_NO_INSTRUMENT} or fields.keys() & _NO_INSTRUMENT - _TICKERS_TOO:
            return []
        if others >= _MANY_TICKERS:
            is_wide = True
        elif self._are_bars(fields) or fields.keys() & {"px", "bid", "ask", "sym", "tic"}:
            is_wide = False
        elif all(name.isupper() for name in doubtful):
            is_wide = others > 0 or ("low" in fields and "high" not in fields and len(places) > 1)
        else:
            is_wide = others > 1 and fields.keys() <= _BAR_TICKERS
        return doubtful if is_wide and all(map(self._has_numbers, places)) else []

    def _are_bars(self, fields: Mapping[str, int]) -> bool:
        """Return whether there are high and low columns, and most opens and closes lie between them."""
        high, low = (fields.get(name, fields.get(name[0])) for name in ("high", "low"))
        if high is None or low is None:
            return False
        first, last = fields.get("open", fields.get("o", low)), fields.get("c", low)
        bars = [
            [row[place] or "" for place in (first, high, low, last) if place < len(row)] for row in self._sample if row
        ]
        return 2 * sum(map(_is_bar, bars)) >= len(bars)


EARLIEST_S: Final = 315_532_800
_LATEST_S: Final = 4_102_444_800
"""1980 and 2100 in Unix seconds. No number falls within this range in two units, so the unit is unambiguous."""


def _unit(value: float) -> int | None:
    """Return the unit, in nanoseconds, in which `value` is a Unix time between 1980 and 2100, or None."""
    return next((unit for unit in (1, 10**3, 10**6, 10**9) if EARLIEST_S <= value * unit / 10**9 < _LATEST_S), None)


def unit_ns(lowest: float, highest: float) -> int | None:
    """Return the unit of a column of Unix times in nanoseconds, or None if no single unit fits both extremes."""
    low, high = _unit(lowest), _unit(highest)
    return low if low == high else None


def day_comes_first(first: int, second: int, separator: str, choice: str) -> bool | None:
    """Return whether the day comes first in dates such as 02.01.2024, or None if the file is ambiguous.

    `first` and `second` are the highest values of the first two fields in the whole file. Dates with dots are always
    written day first.
    """
    if first > 12 or second > 12:
        return first > 12
    if choice:
        return choice == "day-first"
    return True if separator == "." else None
