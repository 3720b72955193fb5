"""Matches symbols as people write them: `BTC/USDT`, `btcusdt` and `BTCUSDT` name the same instrument."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable


def plain_symbol(name: str) -> str:
    """Return a symbol as Binance spells it: in upper case and without a slash."""
    return name.strip().replace("/", "").upper()


def bare_symbol(name: str) -> str:
    """Return a symbol in upper case and without any separator, so that a file's `ETH_USDT` equals `ETH/USDT`."""
    return re.sub("[_-]", "", plain_symbol(name))


def resolve_symbol(name: str, symbols: Collection[str]) -> str:
    """Return the member of `symbols` that `name` matches, or `name` itself if it matches none or several."""
    if name in symbols:
        return name
    plain = plain_symbol(name)
    found = [symbol for symbol in symbols if plain_symbol(symbol) == plain]
    return found[0] if len(found) == 1 else name


def sorted_symbols(names: Iterable[str]) -> tuple[str, ...]:
    """Return the symbols in the order of a new market's rows: by name, ignoring case and separators.

    A strategy may count rows, so a file with `eth/usdt` or `ETH_USDT` must give the order of a market with `ETHUSDT`.
    """
    return tuple(sorted(names, key=lambda name: (bare_symbol(name), name)))


def distinct_symbols(names: Iterable[str]) -> tuple[str, ...]:
    """Return the first spelling of each symbol, in order."""
    found: dict[str, str] = {}
    for name in names:
        found.setdefault(plain_symbol(name), name)
    return tuple(found.values())
