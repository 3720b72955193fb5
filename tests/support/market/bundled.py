"""Lets the tests of one process share the bundled markets, which are immutable and slow to load."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.market import load
from core.market.choices import Choices, Wanted
from core.market.events import MarketData

_markets: dict[str, MarketData] = {}


def share_bundled_markets(patch: pytest.MonkeyPatch) -> None:
    real_load = load._load

    def load_once(source: str | Path, wanted: Wanted, choices: Choices) -> MarketData:
        if source not in load.SHIPPED_MARKETS:
            return real_load(source, wanted, choices)
        key = repr((load.DATA_DIRECTORY, source, wanted, choices))
        if key not in _markets:
            _markets[key] = real_load(source, wanted, choices)
        return _markets[key]

    patch.setattr(load, "_load", load_once)
