"""The user's choices for a recording: how to read it (the `data_reading` setting), and its ticks and lots."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, timedelta, tzinfo
from typing import TYPE_CHECKING, Any, Final, cast
from zoneinfo import ZoneInfo

from core.market.layout import STEPS_LEAST
from core.model.market.symbols import sorted_symbols

if TYPE_CHECKING:
    from core.model.market.spec import Instruments

EXACT: Final = "exact"
"""Read files like release 0.1: only its three formats, exact column names, and every value taken literally."""

_CHOICES: Final = {
    "dates": ("day-first", "month-first"),
    "decimal": ("comma", "point"),
    "gaps": ("absent", "shared", "carry"),
    "times": ("start", "end"),
    "layout": ("wide", "long"),
    "jumps": ("splits", "real"),
    "bars": ("closes", "widen"),
    "files": ("join", "separate"),
    "currency": ("same",),
}


@dataclass(frozen=True, slots=True)
class Choices:
    """Parsed `data_reading` options, such as `dates=day-first,without=NVDA`. Unset options are inferred from files."""

    exact: bool = False
    dates: str = ""
    decimal: str = ""
    gaps: str = "shared"
    """`shared` keeps the times at which every instrument has a price; `carry` keeps all times and forward-fills;
    `absent`, the default for trading, keeps all times and marks the missing bars."""
    price: str = ""
    unit: float = 1.0
    """Factor by which prices are multiplied."""
    without: tuple[str, ...] = ()
    """Instruments to leave out, and a folder's files."""
    start: datetime | None = None
    stop: datetime | None = None
    """Only rows with `start <= time < stop` are read."""
    timezone: tzinfo | None = None
    """Time zone of timestamps that have neither an offset nor a zone; None means UTC."""
    layout: str = ""
    """Whether columns named like `C` or `LOW` are tickers (`wide`) or a bar's close and low (`long`)."""
    times: str = ""
    """Whether a bar's time marks its `start` or its `end`."""
    jumps: str = ""
    """Whether jumps that look like changes of unit are `splits` or `real`."""
    bars: str = ""
    """If opens or closes lie outside their bars: whether to read only the `closes`, or to `widen` the bars."""
    files: str = ""
    """Whether to `join` files that follow each other in time into one instrument, or to keep them `separate`."""
    currency: str = ""
    """`same` counts the prices of all pairs as one currency."""
    as_version_8: bool = False
    """Whether `Wanted.as_version_8` or `as_version_7` is set."""
    as_version_7: bool = False
    """Whether `Wanted.as_version_7` or `as_released` is set."""
    as_released: bool = False
    """A copy of `Wanted.as_released`."""
    bars_need_close: bool = False
    """A copy of `Wanted.bars_need_close`."""


NO_CHOICES: Final = Choices()


def parse_choices(text: str, *, as_version_8: bool = False) -> Choices:
    """Parse the `data_reading` setting. Raises ValueError, naming the invalid option."""
    if text.strip() == EXACT:
        return Choices(exact=True)
    choices = Choices(as_version_8=as_version_8)
    for part in filter(None, (part.strip() for part in text.split(","))):
        name, _, value = (piece.strip() for piece in part.partition("="))
        if name in _CHOICES and value in _CHOICES[name]:
            choices = replace(choices, **cast(dict[str, Any], {name: value}))
        elif name == "without" and value:
            choices = replace(choices, without=(*choices.without, value))
        elif name == "price" and value:
            choices = replace(choices, price=value)
        elif name == "unit" and _is_unit(value):
            choices = replace(choices, unit=float(value))
        elif name == "timezone":
            if (zone := zone_named(value)) is None:
                raise ValueError(f"unknown time zone {value!r}: expected a name such as America/New_York")
            choices = replace(choices, timezone=zone)
        elif name == "from" and (time := utc_time(value)) is not None:
            choices = replace(choices, start=time)
        elif name == "until" and (time := utc_time(value, is_end=not as_version_8)) is not None:
            choices = replace(choices, stop=time)
        else:
            allowed = ", ".join(f"{name}={'|'.join(values)}" for name, values in _CHOICES.items())
            raise ValueError(
                f"the data_reading option {part!r} is not one of {allowed}, price=COLUMN, unit=1e-9, "
                f"without=NAME, from=2024-01-01, until=2024-12-31, timezone=America/New_York, or {EXACT} alone"
            )
    return choices


def zone_named(name: str) -> tzinfo | None:
    try:
        return ZoneInfo(name)
    except (KeyError, ValueError, OSError):
        return None


def _is_unit(text: str) -> bool:
    try:
        return 0.0 < float(text) < float("inf")
    except ValueError:
        return False


def utc_time(text: str, *, is_end: bool = False) -> datetime | None:
    """Parse an ISO 8601 date or time, assuming UTC if it has no offset. Return None if the text is invalid.

    With `is_end`, return the first instant after that date or time.
    """
    try:
        time = datetime.fromisoformat(text)
        if is_end:
            time += timedelta(days=1) if is_plain_date(text) else timedelta.resolution
        return time.astimezone(UTC) if time.tzinfo else time.replace(tzinfo=UTC)
    except ValueError:
        return None
    except OverflowError:  # `9999-12-31` is a common way to say "no end".
        return datetime.max.replace(tzinfo=UTC) if is_end else None


def is_plain_date(text: str) -> bool:
    try:
        date.fromisoformat(text)
    except ValueError:
        return False
    return True


STARTING_CASH: Final = 1_000_000.0
"""Starting cash assumed when a recording is read without a session."""


@dataclass(frozen=True, slots=True)
class Wanted:
    """The caller's requirements for the market data to be loaded: tick sizes, lot sizes and minimum length."""

    cash: float = STARTING_CASH
    lots: Mapping[str, float] | None = None
    """Smallest order quantity by symbol. The empty key holds the default for all other symbols."""
    traded: Instruments | None = None
    """The instruments and units that an existing session has stored."""
    together: bool = False
    """Use one tick size and one lot size for all instruments, as release 0.1 did."""
    steps_min: int = STEPS_LEAST
    """Minimum number of rows. A backtest accepts fewer than a swarm, because it builds no pattern library."""
    as_released: bool = False
    """Read the data exactly as releases with log versions 1 to 3 did, so that their sessions replay."""
    for_trading: bool = False
    """Present the data like a live market: keep the times at which some instrument has no bar, and stamp bars with
    their end."""
    fine_ticks: bool = False
    """Make inferred ticks so small that rounding modelled quotes to them adds no cost."""
    bars_need_close: bool = False
    """Read no open, high and low beside a close that is named `Price` or `Last`, as log versions 4 and 5 did."""
    as_version_7: bool = False
    """Choose files and columns as log versions up to 7 did: no Feather files, and only bars with all four prices."""
    as_version_8: bool = False
    """Read files as log versions up to 8 did; see `Beginning.reads_whole_days`."""

    @property
    def may_refuse(self) -> bool:
        """Whether doubtful data is refused. A stored session must open with the data on which it ran."""
        return self.traded is None and not (self.as_released or self.as_version_7)

    def in_row_order(self, symbols: Iterable[str]) -> list[str]:
        """Return a recording's symbols in the order of its rows. A stored session keeps its own order."""
        if self.traded is None:
            return sorted(symbols) if self.as_released else list(sorted_symbols(symbols))
        rows = {symbol: row for row, symbol in enumerate(self.traded.symbols)}
        return sorted(symbols, key=lambda symbol: (rows.get(symbol, len(rows)), symbol))


NOTHING_WANTED: Final = Wanted()


def parse_lots(text: str) -> dict[str, float]:
    """Parse lot sizes: `BTCUSDT=0.00001,PEPEUSDT=1`, or `0.001` for every instrument. Raises ValueError if invalid."""
    found = {}
    for part in filter(None, (part.strip() for part in text.split(","))):
        name, _, size = part.rpartition("=")
        try:
            found[name.strip()] = float(size)
        except ValueError:
            found[name.strip()] = 0.0
        if not 0.0 < found[name.strip()] < math.inf:
            raise ValueError(f"invalid lot size {part!r}: expected a number above 0, or INSTRUMENT=0.001")
    return found
