"""An exchange on a host of its own, and the settings of a cheap swarm that trades there without a break."""

from __future__ import annotations

import random
from datetime import date, timedelta
from pathlib import Path

from tests.support.hosts.host import Host
from tests.support.hosts.network import Network
from tests.support.waiting import until

PORT = 9000
SYMBOLS = [f"S{k:02}" for k in range(12)]
STEPS_S = 1
ROUND_STEPS = 4
ROUND_S = ROUND_STEPS / STEPS_S
"""The time between two orders of one instrument."""
PRICE_CENTS_MIN = 9_999
ORDER_MAX, POSITION_MAX, GROSS_MAX = 25_000, 10_000, 121_000
STRATEGY = f"""
import numpy as np
from tradetui import Strategy, Targets


class InTurn(Strategy):
    def signals(self, market):
        bar = (market.time - np.datetime64(0, "s")) // np.median(np.diff(market.times[-4:]))
        turns = (bar + np.arange(len(market.symbols))) // {ROUND_STEPS}
        return Targets(np.where(turns % 2, 1.0, -1.0), sizes=0.0095)
"""
"""Reverses three positions per step, each at 95 % of its limit, so a trade repeated under a new id breaks it."""
# The latency keeps orders in flight for a part of each step, where faults can catch them.
ACCOUNT_FLAGS = "--account margin --latency 100ms --orders 50000/10s --weights 6000000/1m"


class Exchange:
    """`tradetui exchange`, which accepts a client order id again once its order is closed, as Binance does."""

    flags = f"{ACCOUNT_FLAGS} --fees-in quote --speed 0.001"
    strategy = STRATEGY

    def __init__(self, network: Network, logs: Path) -> None:
        self._network = network
        self.host = Host(network, "exchange", logs)
        self.host.environment["TMPDIR"] = str(self.host.home)
        self._keys = self.host.home / "tradetui" / "exchange-key.json"

    @staticmethod
    def next_cents(source: random.Random, cents: int) -> int:
        """Return a price that hardly moves, so that orders fill although the exchange ignores the swarm's step."""
        return PRICE_CENTS_MIN + source.randrange(3)

    def _prices(self) -> str:
        source, closes = random.Random(1), [10_000] * len(SYMBOLS)
        rows = [",".join(["date", *SYMBOLS])]
        for day in range(3_000):
            closes = [self.next_cents(source, cents) for cents in closes]
            rows.append(",".join([str(date(2000, 1, 1) + timedelta(day)), *(f"{each / 100:.2f}" for each in closes)]))
        return "\n".join(rows) + "\n"

    async def start(self) -> None:
        (self.host.home / "flat.csv").write_text(self._prices(), encoding="utf-8")
        self._network.expose(self.host.name, PORT)
        self.host.start("exchange", "--data", "flat.csv", "--port", PORT, *self.flags.split())
        await until(self._keys.exists, 120, "the exchange's keys")

    def connect(self, host: Host) -> None:
        """Let a host reach the exchange on its own loopback."""
        self._network.forward(host.name, PORT, self.host.name)

    def credentials(self) -> str:
        """Return the content of a gateway's `venue_keys` file."""
        return self._keys.read_text(encoding="utf-8")

    def settings(self, folder: Path) -> dict[str, object]:
        """Write the prices and the strategy to `folder`, and return a swarm's settings."""
        (folder / "flat.csv").write_text(self._prices(), encoding="utf-8")
        (folder / "in_turn.py").write_text(self.strategy, encoding="utf-8")
        return {
            "data": str(folder / "flat.csv"),
            "strategy": str(folder / "in_turn.py"),
            "lot_sizes": "1",
            "pace": f"{STEPS_S}/s",
            "venue_address": f"ws://127.0.0.1:{PORT}",
            "existing_holdings": "trade",  # The strategy sells short.
            "order_notional_max": ORDER_MAX,
            "position_notional_max": POSITION_MAX,
            "gross_exposure_max": GROSS_MAX,
        }

    def record(self) -> bytes:
        """Return the exchange's journal."""
        (journal,) = self.host.home.glob("tradetui-exchange-*/venue.journal")
        return journal.read_bytes()
