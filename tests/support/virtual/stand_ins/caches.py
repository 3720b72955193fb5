"""Lets virtual processes share the results of pure functions, which they would otherwise all compute."""

from __future__ import annotations

import pickle
import tomllib
from functools import lru_cache
from pathlib import Path

import pytest

from core.market import load
from core.market.choices import Choices, Wanted
from core.market.events import MarketData
from net import identity
from tests.support.market.bundled import share_bundled_markets
from tests.support.virtual.machine import VirtualMachine


def install(machine: VirtualMachine, patch: pytest.MonkeyPatch) -> None:
    share_bundled_markets(patch)
    real_load = load._load
    markets_by_content: dict[bytes, dict[str, MarketData]] = {}

    def load_once(source: str | Path, wanted: Wanted, choices: Choices) -> MarketData:
        if not Path(source).is_file():
            return real_load(source, wanted, choices)
        markets = markets_by_content.setdefault(Path(source).read_bytes(), {})
        key = repr((source, wanted, choices))
        if key not in markets:
            markets[key] = real_load(source, wanted, choices)
        return markets[key]

    real_loads = tomllib.loads

    @lru_cache(maxsize=64)
    def parse_once(text: str) -> bytes:
        """Return the table as a pickle, from which each caller gets its own copy."""
        return pickle.dumps(real_loads(text))

    def loads(text: str, **options: object) -> dict[str, object]:
        return real_loads(text, **options) if options else pickle.loads(parse_once(text))

    patch.setattr(load, "_load", load_once)
    patch.setattr(tomllib, "loads", loads)
    patch.setattr(identity, "libsodium_verifies", lru_cache(maxsize=16_384)(identity.libsodium_verifies))
