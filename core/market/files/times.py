"""Reads a file's time column as Unix time in nanoseconds, whatever its format, unit and time zone."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import cached_property
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.market.choices import Choices, zone_named
from core.market.files.calendars import day
from core.market.files.recognise import (
    EARLIEST_S,
    SHORT_YEAR,
    Form,
    Kind,
    Unrecognised,
    are_hours_and_minutes,
    day_comes_first,
    has_only_days,
    is_date,
    unit_ns,
)
from core.market.files.sheet import Sheet
from core.market.files.table import Table, first_repeat, first_true
from core.market.files.values import (
    OFFSET_SUFFIX,
    USUAL_DATE,
    ZONE_SUFFIX,
    date_text,
    usual_date,
    without_zone,
    year_last_evidence,
    zone_text,
)
from core.market.files.zones import NS_PER_DAY, may_be_clock_change, offsets_ns, second_pass, zone_of_suffix
from core.market.sql import index_in
from core.model.market.errors import ROW_REMEDY, MarketDataError

TIMEZONE_REMEDY: Final = "Name the time zone of the file, as with timezone=America/New_York in data_reading"
_ZONES_MAX: Final = 100
_HAS_OFFSET: Final = re.compile(OFFSET_SUFFIX)
_OFFSET: Final = r"(:\d\d(\.\d+)?) ?(GMT|UTC)?[+-]\d\d(:?\d\d)?\s*$"
_ZONE_IGNORED: Final = "timezone= is ignored: the times are plain dates or absolute times"
_NS_PER_YEAR: Final = 31_557_600_000_000_000
_SHEET_DAYS: Final = (29_221, 73_051)
"""The years 1980 and 2100 as spreadsheet serial day numbers."""
_SHEET_DAYS_UNTIL_1970: Final = 25_569
_UNITS: Final = {10**9: "seconds", 10**6: "milliseconds", 10**3: "microseconds", 1: "nanoseconds"}


class TimeColumn:
    """The times of one file. Notices for the user are appended to `said`."""

    def __init__(self, sheet: Sheet, form: Form, choices: Choices, said: list[str]) -> None:
        self._sheet = sheet
        self._form = form
        self._choices = choices
        self._said = said

    def expressions(self) -> tuple[str, str]:
        """Return two SQL expressions for the time: a fast one for the common format, and a general one."""
        place, clock = self._form.time, self._form.clock
        column, kind = self._sheet.identifiers[place], self._sheet.types[place]
        if kind.startswith("TIMESTAMP WITH TIME ZONE"):
            return (f"epoch_us({column}) * 1000",) * 2
        if kind.startswith(("TIMESTAMP", "DATE")) and clock is None:
            return (f"epoch_ns(CAST({column} AS TIMESTAMP_NS))",) * 2
        texts = self._sheet.texts(place)
        if clock is None and not any(map(is_date, texts)):
            return (self._number_of_time(column, texts),) * 2
        text = without_zone(self._time_text) if self.has_zones else self._time_text
        every = date_text(text, self._shape(texts, text))
        usual = clock is None and all(re.fullmatch(USUAL_DATE, value) for value in texts)
        return usual_date(column) if usual else every, every

    def keep_span(self, time: tuple[str, str]) -> Sheet:
        """Return the sheet, filtered to the time range that the user chose. `time` is the result of `expressions`."""
        start, stop = self._choices.start, self._choices.stop
        if start is None and stop is None:
            return self._sheet
        column = time[0] if time[0] == time[1] else f"coalesce({time[0]}, {time[1]})"
        found = self._sheet.query(f"SELECT {column} FROM {{}} WHERE {column} IS NOT NULL LIMIT 1").fetchone()
        unit = (unit_ns(found[0], found[0]) if found else None) or 1
        tests, label = [], self._sheet.label
        for word, sign, bound in (("from", ">=", start), ("until", "<", stop)):
            if bound is not None:
                # Local times get a day's margin here, and are filtered exactly after conversion to UTC.
                margin = (NS_PER_DAY if sign == "<" else -NS_PER_DAY) if self.may_move else 0
                tests.append(f"{column} {sign} {self._in_units(_ns(bound) + margin, unit)}")
                included = bound - timedelta.resolution if word == "until" else bound
                label += f" {word} {included:%Y-%m-%d %H:%M:%S}".removesuffix(" 00:00:00").removesuffix(" 23:59:59")
        # Keep rows without a time: they are later refused, or recognised as notes.
        scan = f"(SELECT * FROM {self._sheet.scan} WHERE ({' AND '.join(tests)}) IS NOT FALSE)"
        self._sheet = replace(self._sheet, scan=scan, label=label)
        return self._sheet

    def _in_units(self, bound_ns: int, unit_ns: int) -> int:
        """Round a bound up to the column's unit, so that `until=` keeps the row at its very time."""
        return bound_ns // unit_ns if self._choices.as_version_8 else -(-bound_ns // unit_ns)

    def outside_span(self, times: NDArray[np.int64]) -> NDArray[np.bool_]:
        """Return a mask of the UTC `times` that lie outside the time range that the user chose.

        This is the exact filter; `keep_span` leaves a margin of one day for local times.
        """
        outside = np.zeros(len(times), np.bool_)
        if self._choices.start is not None:
            outside |= times < _ns(self._choices.start)
        if self._choices.stop is not None:
            outside |= times >= _ns(self._choices.stop)
        return outside

    def in_ns(self, times: NDArray[np.int64], rows: NDArray[np.int64] | None) -> NDArray[np.int64]:
        """Convert Unix times to nanoseconds, inferring their unit from their magnitude."""
        place = self._form.time
        name, kind = self._sheet.names[place], self._sheet.types[place]
        lowest, highest = int(times.min()), int(times.max())
        unit = unit_ns(lowest, highest)
        if unit == 1 or kind.startswith(("TIMESTAMP", "DATE")):
            return times
        if self._form.clock is not None or any(map(is_date, self._sheet.texts(place))):
            return times
        if unit is not None:
            if name == "ts_ns":
                self._said.append(f"the column ts_ns holds {_UNITS[unit]}")
            return times * unit
        middle = int(np.median(times))
        usual = unit_ns(middle, middle)
        if name == "ts_ns" and usual != 1:
            return times  # the column's name states the unit
        if usual is not None and _begins_earlier(times, EARLIEST_S * 10**9 // usual, _NS_PER_YEAR // usual):
            return times * usual
        extremes = int(times.argmin()), int(times.argmax())
        wrong = next((row for row in extremes if unit_ns(middle, int(times[row])) is None), extremes[0])
        as_others = f" in {_UNITS[usual]}, as the others are" if usual else ""
        problem = f"{times[wrong]} is not a time between 1980 and 2100{as_others}"
        row = Table(self._sheet.label, {}, rows).row(wrong)
        raise MarketDataError(self._sheet.label, problem, ROW_REMEDY, row=row, column=name)

    def in_utc(
        self, times: NDArray[np.int64], instrument: NDArray[Any] | None, rows: NDArray[np.int64] | None
    ) -> NDArray[np.int64]:
        if not self.has_zones:
            if self._choices.timezone is not None:
                self._said.append(_ZONE_IGNORED)
            elif self.may_be_local and self._form.kind in (Kind.TICKS, Kind.QUOTES):
                self._report_clock_change(times)
            return times
        text = zone_text(self._time_text)
        found = self._sheet.query(f"SELECT DISTINCT {text} FROM {{}} LIMIT {_ZONES_MAX + 1}").fetchall()
        if len(found) > _ZONES_MAX:
            raise Unrecognised(f"the timestamps name more than {_ZONES_MAX} time zones", "Write the timestamps in UTC")
        suffixes = sorted(suffix for (suffix,) in found)
        codes = np.ma.getdata(self._sheet.fetch([index_in(text, suffixes)])[0])
        codes = codes if rows is None else codes[rows]
        table = Table(self._sheet.label, {}, rows)
        name, utc = self._sheet.names[self._form.time], times.copy()
        newest_first = np.count_nonzero(times[1:] < times[:-1]) > np.count_nonzero(times[1:] > times[:-1])
        for code, suffix in enumerate(suffixes):
            at = np.flatnonzero(codes == code)[:: -1 if newest_first else 1]
            zone = zone_of_suffix(suffix, suffixes) or (None if "/" in suffix else self._choices.timezone)
            if not len(at) or suffix == "UTC":
                continue
            if zone is None:
                problem = f"the time zone {suffix} is unknown or ambiguous" if suffix else "this time names no zone"
                table.refuse(int(at.min()), name, problem, "Correct it" if "/" in suffix else TIMEZONE_REMEDY)
            local = times[at]
            before, after = (offsets_ns(local, zone, fold) for fold in (0, 1))
            if (skipped := first_true(before < after)) is not None:
                problem = f"this time does not exist in {zone}, where the clocks went forward then"
                table.refuse(int(at[skipped]), name, problem, "Check that the file is in this time zone")
            self._said.append(f"times {f'in {suffix} ' if suffix else ''}are converted from {zone}")
            if len(repeated := np.flatnonzero(before > after)):
                owner = np.zeros(len(repeated)) if instrument is None else instrument[at[repeated]]
                bars = self._form.kind in (Kind.PANEL, Kind.WIDE)
                later = repeated[second_pass(local[repeated], owner.astype(np.int64), bars=bars)]
                before[later] = after[later]
                self._said.append(f"times in an hour that repeats are told apart by the order of rows: {len(repeated)}")
            utc[at] = local - before
        return utc

    def as_local_dates(
        self, utc: NDArray[np.int64], instrument: NDArray[Any] | None, rows: NDArray[np.int64] | None
    ) -> NDArray[np.int64]:
        """Return daily bars' local dates as midnight UTC, so that Tokyo's Monday does not become a Sunday.

        Other times are returned unchanged, as is a time of day such as 16:00 whose date is the same in UTC.
        """
        count = 1 if instrument is None else int(instrument.max()) + 1
        is_intraday = len(utc) > count * (np.ptp(utc) // NS_PER_DAY + 2)
        if not self._may_be_dated or is_intraday or not (utc % NS_PER_DAY).any():
            return utc
        local, texts = utc, self._sheet.texts(self._form.time)
        if self._is_wall_clock and any(map(is_date, texts)):
            text = f"regexp_replace({without_zone(self._time_text)}, '{_OFFSET}', '\\1')"
            local = np.ma.getdata(self._sheet.fetch([date_text(text, self._shape(texts, text))])[0])
            local = local if rows is None else local[rows]
        zone = self._choices.timezone or (zone_named(self._sheet.zone) if "/" in self._sheet.zone else None)
        if zone is not None and (local == utc).all():
            local = utc + offsets_ns(utc + offsets_ns(utc, zone, 0), zone, 0)
        days, clock = np.divmod(local, NS_PER_DAY)
        if first_repeat(days * count + (0 if instrument is None else instrument)) is not None:
            return utc
        if clock.any() and (days == utc // NS_PER_DAY).all():
            if zone is None and not self.has_zones and clock.min() > NS_PER_DAY // 3:
                self._said.append("daily bars have their UTC date; timezone= in data_reading gives the local date")
            return utc
        self._said[:] = [text for text in self._said if text != _ZONE_IGNORED]
        return np.asarray(days * NS_PER_DAY)

    @cached_property
    def _may_be_dated(self) -> bool:
        if self._choices.as_released or self._form.kind not in (Kind.PANEL, Kind.WIDE):
            return False
        return not (self.may_be_local or has_only_days(self._sheet.texts(self._form.time)))

    @property
    def may_move(self) -> bool:
        """Whether the times may still change by some hours after SQL has parsed them."""
        return self.has_zones or self._may_be_dated

    @property
    def is_unix(self) -> bool:
        return not (self._has_sheet_days or any(map(is_date, self._sheet.texts(self._form.time))))

    @cached_property
    def _time_text(self) -> str:
        places = (place for place in (self._form.time, self._form.clock) if place is not None)
        texts = [f"CAST({self._sheet.identifiers[place]} AS VARCHAR)" for place in places]
        if self._form.clock is not None and are_hours_and_minutes(self._sheet.texts(self._form.clock)):
            texts[1] = f"lpad({texts[1]}, greatest(4, length({texts[1]}))::INTEGER, '0')"
        return texts[0] if len(texts) == 1 else f"concat({texts[0]}, ' ', {texts[1]})"

    @cached_property
    def _is_wall_clock(self) -> bool:
        """Whether the times are wall-clock times, as opposed to absolute timestamps or plain dates."""
        form, texts = self._form, self._sheet.texts(self._form.time)
        if self._sheet.types[form.time].startswith("TIMESTAMP WITH"):
            return False
        if form.clock is not None:
            return True
        if not any(map(is_date, texts)):
            return self._has_sheet_days and any(float(text) % 1 for text in texts if re.fullmatch(r"\d+\.\d+", text))
        return self._names_zones or not has_only_days(texts)

    @cached_property
    def _has_sheet_days(self) -> bool:
        first = _first_number(self._sheet.texts(self._form.time))
        return _SHEET_DAYS[0] <= first < _SHEET_DAYS[1] and self._sheet.names[self._form.time] != "ts_ns"

    @cached_property
    def _names_zones(self) -> bool:
        place = self._form.time if self._form.clock is None else self._form.clock
        found = (re.search(ZONE_SUFFIX, text[-100:]) for text in self._sheet.texts(place))
        return any(match and match[1] != "GMT" for match in found)

    @cached_property
    def has_zones(self) -> bool:
        return self._is_wall_clock and (self._names_zones or self._choices.timezone is not None)

    @cached_property
    def may_be_local(self) -> bool:
        return (
            self._is_wall_clock
            and not self.has_zones
            and not any(map(_HAS_OFFSET.search, self._sheet.texts(self._form.time)))
        )

    def _report_clock_change(self, times: NDArray[np.int64]) -> None:
        """Warn the user if the times step back as at the end of daylight saving time.

        Sorting would otherwise silently interleave the two occurrences of the repeated hour.
        """
        back = np.flatnonzero(times[1:] < times[:-1])
        if 2 * len(back) < len(times):
            back = back[may_be_clock_change(times[back]) & (times[back] - times[back + 1] <= NS_PER_DAY // 24)]
            if len(back):
                when = day(times[back[0]])
                self._said.append(
                    f"time steps back on {when}, as local time does; timezone= in data_reading converts it"
                )

    def _number_of_time(self, column: str, texts: Sequence[str]) -> str:
        """Return SQL that parses a Unix time, or a spreadsheet's count of days since 1900."""
        first, name = _first_number(texts), self._sheet.names[self._form.time]
        if self._has_sheet_days:
            self._said.append(f"the column {name} holds days since 1900")
            days = f"TRY_CAST({column} AS DOUBLE) - {_SHEET_DAYS_UNTIL_1970}"
            return f"TRY_CAST(round(({days}) * 86400000) AS BIGINT) * 1000000"
        unit = unit_ns(first, first)
        if unit is not None and any("." in text.removesuffix(".0") for text in texts):
            return f"TRY_CAST(TRY_CAST({column} AS DECIMAL(28, 9)) * {unit} AS BIGINT)"
        return f"TRY_CAST({column} AS BIGINT)"

    def _shape(self, texts: Sequence[str], text: str) -> str:
        """Detect the date format, such as `day-first` (see `date_text`). Raises MarketDataError if it is ambiguous."""
        date = next(filter(is_date, texts), texts[0] if texts else "0000") or "0000"
        if date[:5].isdecimal():
            return "together"
        if date[:4].isdecimal():
            return "year-first"
        if date[0].isalpha() or re.match(r"\d+[- ][A-Za-z]", date):
            return "name-first" if date[0].isalpha() else "day-name"
        if SHORT_YEAR.match(date):
            if self._choices.dates:
                return f"short {self._choices.dates}"
            raise Unrecognised(
                f"the date {date!r} is ambiguous",
                "Set data_reading to dates=day-first or dates=month-first if the year comes last, or save the dates"
                " with four-digit years",
                self._sheet.names[self._form.time],
            )
        found = self._sheet.query(f"SELECT {year_last_evidence(text)} FROM {{}}").fetchone()
        assert found is not None
        first = day_comes_first(found[0] or 0, found[1] or 0, found[2], self._choices.dates)
        if first is None:
            place = self._form.time
            raise MarketDataError(
                self._sheet.label,
                f"{date!r} could be day-first or month-first, and no other date in the file shows which",
                "Set data_reading to dates=day-first or dates=month-first",
                row=1,
                column=self._sheet.names[place],
            )
        return "day-first" if first else "month-first"


def _begins_earlier(times: NDArray[np.int64], bound: int, year: int) -> bool:
    """Return whether some times lie before `bound`, and the last of them is within a `year` of the remaining times.

    Such times are the real start of the data, and not outliers.
    """
    early = times < bound
    return bool(early.any() and times[~early].min() - times[early].max() < year)


def _ns(time: datetime) -> int:
    return round(time.timestamp() * 10**6) * 1000


def _first_number(texts: Sequence[str]) -> float:
    try:
        return float(texts[0]) if texts else 0.0
    except ValueError:
        return 0.0
