"""Makes outside text (symbols, headlines, venue responses) safe for terminals, and formats durations."""

from __future__ import annotations

import re
import sys
import unicodedata
from typing import Any, Final, TextIO, cast

from core.model.text.masking import mask_text

_CONTROLS: Final = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")
"""Control characters except newline and tab, and those that reverse the direction of the text after them."""


def without_controls(text: str) -> str:
    """Remove the control characters that a terminal would act on; newline and tab stay."""
    return text if text.isprintable() else _CONTROLS.sub("", text)


def one_line(text: str) -> str:
    """Remove control characters, and replace line breaks and tabs with spaces. The result can be encoded as UTF-8."""
    return re.sub(r"[\n\t\u2028\u2029]", " ", without_controls(text)).encode(errors="replace").decode()


def plain(text: str) -> str:
    """Make untrusted text safe to draw, by replacing control and zero-width characters with `?`."""
    if text.isascii() and text.isprintable():
        return text
    return "".join(c if c.isprintable() and not unicodedata.combining(c) else "?" for c in text)


FORMULA_MARKS = "=+-@\t\r＝＋－＠"

Cell = str | float | None


def as_cell(value: Cell) -> str:
    """Format a value for a spreadsheet cell. A float gets 12 significant digits.
    Text that would be read as a formula gets a leading apostrophe."""
    if value is None:
        return ""
    if not isinstance(value, str):
        return str(value) if isinstance(value, int) else f"{value:.12g}"
    return f"'{plain(value)}" if value.lstrip(" ")[:1] in tuple(FORMULA_MARKS) else plain(value)


def counted(count: int, noun: str) -> str:
    """Format a count with a noun whose plural ends in s: `1 order`, `1,200 orders`."""
    return f"1 {noun}" if count == 1 else f"{count:,} {noun}s"


def age(seconds: float) -> str:
    """Format an age: `12 s`, `3 min 20 s`, `3 h 15 min`."""
    whole = max(0, int(seconds))
    if whole >= 3_600:
        return f"{whole // 3_600} h {whole // 60 % 60:02d} min"
    return f"{whole} s" if whole < 60 else f"{whole // 60} min {whole % 60:02d} s"


def duration(value_ms: float) -> str:
    """Format a time with three digits and a unit, in at most 8 characters: `850 ns`, `12.3 µs`, `3.20 min`."""
    if value_ms == 0.0:
        return "0"
    for unit, unit_ms, limit in _UNITS:
        if (value := abs(value_ms) / unit_ms) < limit:
            digits = 0 if value >= 99.95 or unit == "ns" else 1 if value >= 9.995 else 2
            return f"{value_ms / unit_ms:.{digits}f} {unit}"
    return f"{value_ms / 3.6e6:,.1f} h"


def duration_change(before_ms: float, after_ms: float) -> str:
    """Format two times like `duration`, with a shared unit once: `55.0 → 18.6 ms`, `1.20 s → 384 ms`."""
    before = duration(before_ms)
    after = duration(after_ms)
    _, space, unit = after.partition(" ")
    return f"{before.removesuffix(space + unit)} → {after}"


_UNITS: Final = (("ns", 1e-6, 999.5), ("µs", 1e-3, 999.5), ("ms", 1.0, 999.5), ("s", 1e3, 119.5), ("min", 6e4, 119.5))


def byte_count(count: int) -> str:
    """Format a number of bytes: `850 B`, `9.4 kB`, `161 kB`, `1.2 MB`."""
    if count < 1_000:
        return f"{count} B"
    value, unit = (count / 1e3, "kB") if count < 999_500 else (count / 1e6, "MB")
    return f"{value:,.{1 if value < 9.95 else 0}f} {unit}"


def is_plain_ms(*values_ms: float) -> bool:
    """Return whether these times read well as milliseconds with two decimals."""
    return 0.1 <= max(values_ms) < 10_000.0


class _PlainStream:
    """Wraps a text stream, removing control characters and masking the secrets in URLs on every write."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def write(self, text: str) -> int:
        return self._stream.write(mask_text(without_controls(text)))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


def write_plain_errors() -> None:
    """Keep control characters and the secrets of URLs out of the log on standard error, tracebacks included."""
    if not isinstance(sys.stderr, _PlainStream):
        sys.stderr = cast(TextIO, _PlainStream(sys.stderr))
