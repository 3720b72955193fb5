"""Size limits for an exchange's responses, and conversions that reject implausible values.

Everything here raises ValueError, or its subclass `LimitError`, with a message that can be shown to the user.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import AsyncIterable, Mapping
from decimal import Decimal, InvalidOperation
from typing import Any, Final

from core.model.market.symbol_rules import SymbolRules
from net.bounded import MIB, LimitError, size_text

RESPONSE_BYTES_MAX: Final = 64 * MIB
"""Maximum unpacked size of an HTTP response: four times the size of Binance's list of all its symbols."""
VALUES_MAX: Final = 3_000_000
"""Maximum number of JSON values in one response. A three-byte value can take 200 bytes once parsed."""
INTEGER_BOUND: Final = 1 << 63
TIME_MS_MAX: Final = INTEGER_BOUND // 1_000_000
"""The latest Unix time whose nanoseconds fit 64 bits, in the year 2262."""
_EXPONENT_MAX: Final = 40
_NUMBER_LENGTH_MAX: Final = 100

MALFORMED: Final = (ValueError, LookupError, AttributeError, TypeError, ArithmeticError, RecursionError)
"""The exceptions raised by code that reads JSON of an unexpected shape."""


async def read_body(chunks: AsyncIterable[bytes]) -> bytearray:
    """Collect the unpacked body of an HTTP response, and stop as soon as it is too large."""
    body = bytearray()
    async for chunk in chunks:
        if len(body) + len(chunk) > RESPONSE_BYTES_MAX:
            raise LimitError(f"the exchange's response is larger than {size_text(RESPONSE_BYTES_MAX)}")
        body += chunk
    check_value_count(body)
    return body


def check_value_count(text: bytes | bytearray | str) -> None:
    """Raise LimitError if JSON text has too many values to parse safely. Their number is estimated from separators."""
    if len(text) > VALUES_MAX:
        count = sum(map(text.count, ",:[")) if isinstance(text, str) else sum(map(text.count, b",:["))
        if count > VALUES_MAX:
            raise LimitError(f"the exchange's response has more than {VALUES_MAX:,} values")


def describe_web_page(body: bytes | bytearray) -> str:
    """Name an HTML response by its title; return an empty string for any other response."""
    start = body[:2_000].decode(errors="replace")
    if not start.lstrip().startswith("<"):
        return ""
    title = re.search(r"<title>([^<]{1,100})", start, re.IGNORECASE)
    return f"the web page {' '.join(title[1].split())!r}" if title else "a web page"


def decimal_of(value: object) -> Decimal:
    """Parse a price or an amount, refusing huge exponents: converting 1e999999 to an integer takes many seconds."""
    text = str(value)
    try:
        number = Decimal(text)
        if number.is_finite() and abs(number.adjusted()) <= _EXPONENT_MAX and len(text) <= _NUMBER_LENGTH_MAX:
            return number
    except InvalidOperation:
        pass
    raise ValueError(f"invalid response from the exchange: {text!r:.40} is not a price or an amount")


def integer_of(value: object, least: int = 0, bound: int = INTEGER_BOUND) -> int:
    if type(value) is not int or not least <= value < bound:
        raise ValueError(f"invalid response from the exchange: {value!r:.40} is not an integer in the expected range")
    return value


def time_ms_of(value: Any) -> int:
    """Return a Unix time in milliseconds, which some exchanges send as text or with a fraction."""
    return integer_of(int(value), 0, TIME_MS_MAX)


def symbol_rules_of(row: Mapping[str, Any]) -> SymbolRules:
    rules = SymbolRules.of(row)
    names = (rules.symbol, rules.status, rules.base, rules.quote)
    bounds = [value for value in dataclasses.astuple(rules) if isinstance(value, tuple)]
    if not all(isinstance(name, str) for name in names):
        raise ValueError("invalid response from the exchange: a symbol's name, status or asset is not text")
    for numbers in bounds:
        for number in numbers:
            decimal_of(number)
    return rules
