"""A strategy that always has orders to send, and a market and exchange at which they all fill."""

from __future__ import annotations

import random
from datetime import date, timedelta
from functools import cache
from pathlib import Path

SYMBOLS = [f"S{k:02}" for k in range(40)]
ROUND_STEPS = 20
STRATEGY = f"""
import numpy as np
from tradetui import Strategy, Targets


class InTurn(Strategy):
    def signals(self, market):
        turns = (market.step + np.arange(len(market.symbols))) // {ROUND_STEPS}
        return Targets(np.where(turns % 2, 1.0, -1.0), sizes=0.005)
"""
"""Reverses two positions per step, so a takeover leaves a few instruments in doubt and the others free to trade."""
EXCHANGE_FLAGS = "--account margin --fees-in quote --speed 0.001 --latency 10ms --orders 50000/10s --weights 6000000/1m"


def flat_market(folder: Path) -> Path:
    """Write prices that hardly move, so that orders fill although the exchange does not follow the swarm's step."""
    (folder / "flat.csv").write_text(_flat_prices(), encoding="utf-8")
    return folder / "flat.csv"


@cache
def _flat_prices() -> str:
    source = random.Random(1)
    rows = [",".join(["date", *SYMBOLS])]
    for day in range(3_000):
        closes = (f"{100 + source.randint(-1, 1) / 100:.2f}" for _ in SYMBOLS)
        rows.append(",".join([str(date(2000, 1, 1) + timedelta(day)), *closes]))
    return "\n".join(rows) + "\n"
