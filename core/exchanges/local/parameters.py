"""Parses request parameters: text from REST, JSON from the WebSocket API. Invalid ones raise Binance's error codes."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from core.exchanges.local import rejects
from core.exchanges.local.rejects import VenueReject
from core.model.scale import MarketScale

Params = Mapping[str, Any]

_MICROSECONDS_FROM: Final = 10**14
"""Timestamps of at least this value are in microseconds: in milliseconds they would be after the year 5000."""


def text(params: Params, name: str) -> str:
    value = params.get(name)
    if not isinstance(value, str) or not value:
        raise rejects.missing_parameter(name)
    return value


def integer(params: Params, name: str, default: int | None = None) -> int:
    """Return an integer parameter, given as a JSON integer or as digits. It is required if `default` is None."""
    value = params.get(name, default)
    if isinstance(value, str) and value.isascii() and value.isdecimal() and len(value) < 20:
        return int(value)
    if not isinstance(value, int) or isinstance(value, bool):
        raise rejects.missing_parameter(name)
    return value


def moment_ms(params: Params, name: str) -> int:
    """Return a required timestamp in milliseconds. It may be given in milliseconds or microseconds."""
    value = params.get(name)
    if type(value) is not int:
        value = integer(params, name)
    return value // 1_000 if value >= _MICROSECONDS_FROM else value


def window_ms(params: Params, default: int) -> float:
    """Return `recvWindow`, which is in milliseconds with at most three decimals."""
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
    """Return a boolean parameter, given as a JSON boolean or as the text `true` or `false`."""
    value = params.get(name, default)
    if isinstance(value, str):
        value = {"true": True, "false": False}.get(value.lower())
    if not isinstance(value, bool):
        raise rejects.illegal_parameter(name)
    return value


def texts(params: Params, name: str) -> list[str] | None:
    """Return a list of distinct strings, given as a JSON array or its text; None if the parameter is absent."""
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
    """Return the `limit` parameter, the number of rows requested, which must be from 1 to `most`."""
    value = integer(params, "limit", default)
    if not 1 <= value <= most:
        raise rejects.illegal_parameter("limit")
    return value


def instrument(params: Params, scale: MarketScale) -> int:
    symbol = params.get("symbol")
    found = scale.index.get(symbol) if isinstance(symbol, str) else None
    if found is None:
        text(params, "symbol")  # a missing symbol has its own error
        raise rejects.invalid_symbol()
    return found
