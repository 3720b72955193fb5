"""Parses request parameters: text from REST, JSON from the WebSocket API. Invalid ones raise Binance's error codes."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from core.model.scale import MarketScale
from core.venue import rejects
from core.venue.rejects import VenueReject

Params = Mapping[str, Any]

_MICROSECONDS_FROM: Final = 10**14
"""A time of so much or more counts microseconds: in milliseconds it would be after the year 5000."""


def text(params: Params, name: str) -> str:
    """A text that must be there."""
    value = params.get(name)
    if not isinstance(value, str) or not value:
        raise rejects.missing_parameter(name)
    return value


def integer(params: Params, name: str, default: int | None = None) -> int:
    """A number of 0 or more as text, or any as JSON; one that must be there where `default` is None."""
    value = params.get(name, default)
    if isinstance(value, str) and value.isascii() and value.isdecimal() and len(value) < 20:
        return int(value)
    if not isinstance(value, int) or isinstance(value, bool):
        raise rejects.missing_parameter(name)
    return value


def moment_ms(params: Params, name: str) -> int:
    """A time in milliseconds or microseconds that must be there."""
    value = params.get(name)
    if type(value) is not int:
        value = integer(params, name)
    return value // 1_000 if value >= _MICROSECONDS_FROM else value


def window_ms(params: Params, default: int) -> float:
    """`recvWindow`: milliseconds with at most three decimals."""
    value = params.get("recvWindow", default)
    if type(value) is int:
        return value
    if isinstance(value, str):
        whole, _, part = value.partition(".")
        if (whole + "0" + part).isascii() and (whole + "0" + part).isdecimal() and len(whole) < 20 and len(part) <= 3:
            return float(value)
    elif isinstance(value, float) and round(value, 3) == value:
        return float(value)
    raise rejects.missing_parameter("recvWindow")


def flag(params: Params, name: str, default: bool) -> bool:
    """True or false; as text `true` or `false`."""
    value = params.get(name, default)
    if isinstance(value, str):
        value = {"true": True, "false": False}.get(value.lower())
    if not isinstance(value, bool):
        raise rejects.illegal_parameter(name)
    return value


def texts(params: Params, name: str) -> list[str] | None:
    """Several texts: a JSON array, or in REST the text of one; None where the parameter is not there."""
    value = params.get(name)
    if isinstance(value, str) and value.startswith("["):
        try:
            value = json.loads(value)
        except (ValueError, RecursionError):
            raise rejects.illegal_parameter(name) from None
    if value is None:
        return None
    if not isinstance(value, list) or not value or not all(isinstance(each, str) for each in value):
        raise rejects.illegal_parameter(name)
    if len(set(value)) < len(value):
        raise VenueReject(rejects.DUPLICATE_SYMBOLS, "Symbol is present multiple times in the list.")
    return value


def limit(params: Params, default: int = 500, most: int = 1_000) -> int:
    """How many rows are asked for."""
    value = integer(params, "limit", default)
    if not 1 <= value <= most:
        raise rejects.illegal_parameter("limit")
    return value


def instrument(params: Params, scale: MarketScale) -> int:
    """The index of `symbol`."""
    symbol = params.get("symbol")
    found = scale.index.get(symbol) if isinstance(symbol, str) else None
    if found is None:
        text(params, "symbol")  # a missing symbol has its own error
        raise VenueReject(rejects.SYMBOL, "Invalid symbol.")
    return found
