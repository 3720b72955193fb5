"""SQL expressions that convert text columns to times and numbers. Each gives NULL for text it cannot parse.

`parse_number` applies the same grammar of numbers in Python, so that a column is recognised if it can be read.
"""

from __future__ import annotations

import re
from typing import Final

from core.market.sql import literal

_MONTHS: Final = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_SHORT_YEAR: Final = r"([0-47-9]\d|69)"
"""The years 1969 to 2049. A history that begins earlier is refused, instead of being continued in the future."""
_SHAPES: Final = {
    "year-first": (r"(\d{4})[-/.](\d{1,2})[-/.](\d{1,2})", "ymd"),
    "together": (r"(\d{4})(\d{2})(\d{2})(?:\.0+)?", "ymd"),
    "day-first": (r"(\d{1,2})[-/.](\d{1,2})[-/.](\d{4})", "dmy"),
    "month-first": (r"(\d{1,2})[-/.](\d{1,2})[-/.](\d{4})", "mdy"),
    "short day-first": (r"(\d{1,2})[-/.](\d{1,2})[-/.]" + _SHORT_YEAR, "dmy"),
    "short month-first": (r"(\d{1,2})[-/.](\d{1,2})[-/.]" + _SHORT_YEAR, "mdy"),
    "day-name": (r"(\d{1,2})[- ]([A-Za-z]{3,9})\.?[- ,]+(\d{4}|\d{2})", "dmy"),
    "name-first": (r"([A-Za-z]{3,9})\.? (\d{1,2}),? (\d{4})", "mdy"),
}
"""For each date format, its regular expression and the order of year, month and day in it."""
_CLOCK: Final = (
    r"(?:{between}(\d{{1,2}})(?::?(\d{{2}})(?::?(\d{{2}})(?:[.,](\d{{1,9}}))?)?)?)?"
    r"\s*([AaPp])?[Mm]?\s*(?:Z|z|UTC|GMT)?(?:([+-])(\d{{2}}):?(\d{{2}})?)?"
)
_CLOCK_PARTS: Final = ("hour", "minute", "second", "fraction", "half", "sign", "ahead_h", "ahead_min")
# \x80 is the euro sign in Windows-1252. Typeset numbers have a minus sign or an en dash in place of the hyphen.
_DASHES: Final = "−–"
_IGNORED: Final = "[\\s\xa0\u202f'’$€£\x80]"
CLEAN: Final = f"regexp_replace(translate({{}}, '{_DASHES}', '--'), {literal(_IGNORED)}, '', 'g')"

ZONE_SUFFIX: Final = r"[\s\[]+([A-Z]{1,4}T|MSK|[A-Za-z]+/[A-Za-z0-9_/+-]+)\]?\s*$"
"""A time zone after a time: `EDT`, `US/Eastern` or `[Europe/Berlin]`."""
OFFSET_SUFFIX: Final = r"(\d[Zz]|\sZ|UTC|GMT|(:\d\d|\d{4}|[.,]\d{1,9}|[Mm]|UTC|GMT)\s?[+-]\d\d(:?\d\d)?)\s*$"

USUAL_DATE: Final = r"\d{4}-\d\d-\d\d([ T]\d\d:\d\d:\d\d([.]\d{1,9})?Z?)?"
"""Regular expression for the most common date format, ISO 8601."""


def usual_date(column: str) -> str:
    """Return SQL that parses ISO 8601 dates (`USUAL_DATE`) only.

    It is 8 times as fast as the general `date_text`, or twice as fast if the dates include a time of day.
    """
    return (
        f"CASE WHEN {column} LIKE '____-__-__' THEN epoch_ns(TRY_CAST({column} AS TIMESTAMP_NS)) "
        f"WHEN regexp_full_match({column}, '{USUAL_DATE}') "
        f"THEN epoch_ns(TRY_CAST(rtrim({column}, 'Z') AS TIMESTAMP_NS)) END"
    )


def without_zone(column: str) -> str:
    return f"regexp_replace({column}, '{ZONE_SUFFIX}', '')"


def zone_text(column: str) -> str:
    """Return SQL for a time's zone suffix: `UTC` if `date_text` applies an offset, empty if there is no zone."""
    named = f"regexp_extract({column}, '{ZONE_SUFFIX}', 1)"
    is_utc = f"regexp_matches({without_zone(column)}, '{OFFSET_SUFFIX}') OR {named} = 'GMT'"
    return f"CASE WHEN {is_utc} THEN 'UTC' ELSE coalesce({named}, '') END"


def date_text(column: str, shape: str) -> str:
    """Return SQL that converts a date, with optional time, AM/PM and offset (default UTC), to Unix nanoseconds.

    `shape` is `year-first`, `day-first`, `month-first`, `together` (as in 20241231), or, for dates with an English
    month name, `day-name` or `name-first`. `short day-first` and `short month-first` have two-digit years.
    """
    date, order = _SHAPES[shape]
    clock = _CLOCK.format(between="[TD ,;]*" if shape == "together" else "[TD ,;]+")
    parts = ", ".join(f"'{name}'" for name in (*order, *_CLOCK_PARTS))
    # Reuse the identical expression everywhere, so that DuckDB evaluates it once per row.
    found = rf"regexp_extract({column}, '^\s*{date}{clock}\s*$', [{parts}])"

    def number(name: str) -> str:
        return f"coalesce(TRY_CAST({found}['{name}'] AS BIGINT), 0)"

    year, month, half = f"{found}['y']", f"{found}['m']", f"lower({found}['half'])"
    if "name" in shape or "short" in shape:
        year = f"concat(CASE WHEN length({year}) > 2 THEN '' WHEN {year} > '68' THEN '19' ELSE '20' END, {year})"
    if "name" in shape:
        names = ", ".join(f"'{name}'" for name in _MONTHS)
        month = f"list_position([{names}], lower({month}[:3]))"
    hour, noon = number("hour"), f"{number('hour')} % 12"
    hour = f"CASE {half} WHEN '' THEN {hour} WHEN 'p' THEN {noon} + 12 ELSE {noon} END"
    time = f"concat({hour}, ':', {number('minute')}, ':', {number('second')}, '.', rpad({found}['fraction'], 9, '0'))"
    text = f"concat({year}, '-', {month}, '-', {found}['d'], ' ', {time})"
    ahead = f"({number('ahead_h')} * 60 + {number('ahead_min')}) * CASE {found}['sign'] WHEN '-' THEN -1 ELSE 1 END"
    return f"(epoch_ns(TRY_CAST({text} AS TIMESTAMP_NS)) - {ahead} * 60000000000)"


def year_last_evidence(column: str) -> str:
    """Return three SQL aggregates that show whether dates like 02.01.2024 have the day or the month first.

    They are the maximum of the first field, the maximum of the second field, and the separator.
    """
    date = rf"^\s*{_SHAPES['day-first'][0]}"
    first, second = (f"max(TRY_CAST(regexp_extract({column}, '{date}', {place}) AS BIGINT))" for place in (1, 2))
    return rf"{first}, {second}, max(regexp_extract({column}, '^\s*\d{{1,2}}([-/.])\d{{1,2}}[-/.]\d{{4}}', 1))"


def decimal_evidence(column: str, marks: str) -> str:
    """Return four SQL expressions that show which decimal mark a column uses.

    They count the numbers with a decimal comma, with a decimal point and with an ambiguous mark (1,234), and give an
    ambiguous example. `marks` lists the possible thousands separators: `,`, or `.,` if 1234 may be written as 1.234.
    """
    text = CLEAN.format(column)
    comma = r",\d{1,2}$|,\d{4,}$|\.\d{3},|\.\d{3}\.|^-?0,"
    point = r"\.\d{1,2}$|\.\d{4,}$|,\d{3}\.|,\d{3},|^-?0\."
    either = rf"^-?[1-9]\d{{0,2}}[{marks}]\d{{3}}$"
    counts = (f"count_if(regexp_matches({text}, '{pattern}'))" for pattern in (comma, point, either))
    first = f"min(CASE WHEN regexp_matches({text}, '{either}') THEN {column} END)"
    return ", ".join([*(f"coalesce({count}, 0)" for count in counts), first])


def _number_pattern(*, comma: bool) -> str:
    grouped, mark = (r"\.", ",") if comma else (",", r"\.")
    return rf"^[-+]?(\d+|[1-9]\d{{0,2}}({grouped}\d{{3}})+)?({mark}\d*)?([eE][-+]?\d+)?$"


def parse_number(text: str, *, comma: bool | None = None) -> float | None:
    """Parse one cell as `number` does, or return None. Unless `comma` is given, either decimal mark is accepted."""
    if comma is None:
        found = parse_number(text, comma="," in text)
        return parse_number(text, comma="," not in text) if found is None else found
    cleaned = re.sub(_IGNORED, "", re.sub(f"[{_DASHES}]", "-", text))
    if not re.match(_number_pattern(comma=comma), cleaned):
        return None
    try:
        return float(cleaned.replace(".", "").replace(",", ".") if comma else cleaned.replace(",", ""))
    except ValueError:  # Every part of the pattern is optional.
        return None


def number(column: str, *, comma: bool) -> str:
    """Return SQL that parses a number, ignoring thousands separators and currency; `comma` selects a decimal comma."""
    right = _number_pattern(comma=comma)
    text = CLEAN.format(column)
    plain = f"replace(replace({text}, '.', ''), ',', '.')" if comma else f"replace({text}, ',', '')"
    return f"CASE WHEN regexp_matches({text}, '{right}') THEN TRY_CAST({plain} AS DOUBLE) END"


def with_exponent(column: str) -> str:
    """Return SQL that rewrites thousands, millions and billions: `336.19M` becomes `336.19e6`."""
    for letter, exponent in (("K", 3), ("M", 6), ("B", 9)):
        column = rf"regexp_replace({column}, '(\d) ?{letter}$', '\1e{exponent}')"
    return column


def without_cell_format(column: str) -> str:
    """Return SQL that rewrites a spreadsheet's formats: `$ -` is 0, `(1.5)` and `1.5-` are -1.5, and `5%` is 0.05."""
    with_zero = rf"regexp_replace({column}, '^\s*([$€£]\s*-|-\s*[$€£\x{{80}}])\s*$', '0')"
    signed = rf"regexp_replace({with_zero}, '^\s*(?:\((.+)\)|(.+)-)\s*$', '-\1\2')"
    return f"replace({signed}, '%', 'e-2')"
