"""A virtual swarm on daily bars that buys 100 AAA at 100, with a stop-loss of 5 % within the bar.

The owner keeps another 500 AAA in the account, so that the exchange would not refuse a double sale. At the end of every
situation, the judge must be satisfied, the books must agree with the account, and `verify` must pass.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console

from core.exchanges.local.journal import journal_path
from core.orders.accounting.verify import verify
from core.session.store import Session
from tests.support.agreement.rig import AUTO, BYZANTINE, DEFAULT, RAFT, Closes, Rig, trading
from tests.support.status import read_status
from tests.support.stops.exchange import JudgedExchange, Requests
from tests.support.waiting import until
from tui.cli.commands import build_parser

KEPT = 500
PROMPT_S = 2.0
BOUGHT = "buy 100: filled"
RESTS = "stop 100 at 95: rests"
CANCELLED = "stop 100 at 95: cancelled"
FIRED = "stop 100 at 95: filled"
SOLD = "sell 100: filled"

MODES = {
    "bft": {"toggles": BYZANTINE},
    "raft": {"toggles": RAFT},
    "baseline": {"toggles": DEFAULT},
    "ccxt": {"toggles": AUTO, "gateway_protocol": "ccxt"},
}
TARGETS = {"signals": 0, "sizes": 0.1, "rebalance": False, "stop_loss": 0.05, "within_bar": True}
STRATEGY = """\
import json
from pathlib import Path

import numpy as np
from tradetui import Strategy, Targets


class Scripted(Strategy):
    def signals(self, market):
        targets = json.loads(Path({file!r}).read_text())
        return Targets(np.ones(len(market)) * targets.pop("signals"), **targets)
"""


def at_100(bar: int) -> float:
    return 100 + min(bar, 0) % 2 / 100


class Situation:
    """Directs the strategy, the operator and the sessions. It begins without a position, during bar 2."""

    def __init__(self, rig: Rig, requests: Requests, folder: Path) -> None:
        self.rig = rig
        self.account = rig.account
        self.requests = requests
        self.exchange = JudgedExchange(rig.account.venue, journal_path(folder / "exchange"))
        self.sessions = [rig.swarm.session]
        self._targets = folder / "targets.json"
        self._earlier_orders: dict[str, int] = {}

    def size_of(self, coins: float) -> float:
        """Return the share of the equity that buys `coins` at 100."""
        return 100 * (coins + 0.02) / self.exchange.equity_at(100)

    def want(self, **changes: object) -> None:
        """Change fields of the `Targets` that the strategy returns."""
        targets = json.loads(self._targets.read_text(encoding="utf-8"))
        self._targets.write_text(json.dumps(targets | changes), encoding="utf-8")

    async def trade(self, **changes: object) -> None:
        """Change the strategy's targets, and trade one bar."""
        self.want(**changes)
        await self.rig.trade_bars()

    async def buy(self, **changes: object) -> None:
        await self.trade(**{"signals": 1, "sizes": self.size_of(100), **changes})

    async def enter(self, **changes: object) -> None:
        await self.buy(**changes)
        await self.expect(BOUGHT, RESTS)
        entry, stop = self.exchange.position().orders[-2:]
        assert stop.placed_s - entry.ended_s <= PROMPT_S

    async def resize(self, coins: float) -> None:
        await self.trade(sizes=self.size_of(coins), rebalance=True)

    async def start_over(self) -> None:
        """Judge what has happened, and end the signal, so that another situation in AAA can follow in this swarm."""
        await self.check_books()
        self.exchange.position().check_settled()
        await self.trade(**TARGETS)
        self.exchange.position().signal_changed()
        assert self.exchange.owned() == 0
        self._earlier_orders["AAA"] = len(self.exchange.history())
        self.requests.received.clear()

    async def expect(self, *orders: str, asset: str = "AAA", within_s: float = PROMPT_S) -> None:
        """Wait until `orders` are all the orders that the swarm has had in `asset` in this situation."""

        def history() -> list[str]:
            return self.exchange.history(asset)[self._earlier_orders.get(asset, 0) :]

        await until(
            lambda: history() == list(orders),
            within_s,
            lambda: self.rig.summary(f"expected {list(orders)}, but the exchange has {history()}"),
        )

    async def stays_flat(self, *orders: str) -> None:
        """Expect `orders`, and no further order at the next close."""
        await self.expect(*orders)
        await self.trade()
        await self.expect(*orders)
        assert await self.rig.held() == KEPT

    def alerts(self, asset: str = "AAA") -> list[str]:
        return [text for text in self.rig.alerts if asset in text]

    async def alerted(self, words: str, within_s: float = 5.0) -> None:
        await until(lambda: any(words in text for text in self.rig.alerts), within_s, lambda: self.rig.summary(words))

    async def shown_as(self, protection: str, asset: str = "AAA") -> dict[str, Any]:
        """Wait until `status` shows this protection, and return the position's row."""
        rows = []
        for _ in range(6):
            rows = (await read_status(self.rig.swarm.session))["positions"]
            for row in rows:
                if row["symbol"].startswith(asset) and row["protection"] == protection:
                    return row
            await asyncio.sleep(0.5)
        raise AssertionError(self.rig.summary(f"{asset} is not {protection}: {rows}"))

    async def command(self, name: str, *flags: str, session: Session | None = None) -> str:
        """Run a `tradetui` command, by default on the latest session. Require its success, and return its output."""
        session = session or self.sessions[-1]
        arguments = build_parser().parse_args([name, str(session.directory), *flags])
        output = io.StringIO()
        status = await asyncio.to_thread(arguments.run, arguments, Console(file=output, width=1_000))
        assert not status, output.getvalue()
        return output.getvalue()

    async def start_new_session(self) -> None:
        self.rig.follow(await self.account.start())
        self.sessions.append(self.rig.swarm.session)

    async def resume_session(self) -> None:
        self.rig.follow(await self.account.resume(self.rig.swarm.session))

    async def check_books(self) -> None:
        await until(lambda: not self._differences(), 5, lambda: self.rig.summary(str(self._differences())), every_s=0.2)

    def _differences(self) -> list[str]:
        snapshot = self.rig.swarm.snapshot()
        found = [] if snapshot.positions else ["the books are unknown"]
        if abs(snapshot.cash - self.exchange.cash()) > 0.011:
            found.append(f"the books have {snapshot.cash} USDT, and the account has {self.exchange.cash()}")
        for row in snapshot.positions:
            owned = self.exchange.owned(row.instrument[:3])
            if abs(row.quantity - owned) >= 0.1:
                found.append(f"the books have {row.quantity} {row.instrument}, and the account has {owned}")
        return found


@dataclass(frozen=True)
class Stage:
    """Starts a situation in one of `MODES`."""

    folder: Path
    patch: pytest.MonkeyPatch
    mode: str

    def move_stops_at_once(self) -> None:
        """Let a tighter stop replace the resting order without the usual interval, which would be costly idle time."""
        self.patch.setattr("core.orders.gateway.stops.policy.MOVE_INTERVAL_S", 0.0)

    @contextlib.asynccontextmanager
    async def situation(
        self,
        closes: Closes | None = None,
        *,
        exchange: tuple[str, ...] = (),
        kept: int = KEPT,
        has_transfers: bool = False,
        **flags: object,
    ) -> AsyncIterator[Situation]:
        """`exchange` has further arguments of `tradetui exchange`, and `flags` are settings."""
        closes = closes or {"AAA": at_100}
        flags = {"step": "1d", "strategy": str(self._write_strategy()), **MODES[self.mode], **flags}
        if self.mode == "ccxt":
            client = pytest.importorskip("ccxt.async_support.base.ws.client", reason="ccxt is not installed here")
            # ccxt times its pings by the date, so it would take each leap to a close for a dead connection.
            self.patch.setattr(client, "milliseconds", lambda: int(time.monotonic() * 1e3))
            flags["market"] = "binanceus:" + ",".join(f"{asset}/USDT" for asset in closes)
        if kept:
            exchange += tuple(f"--balance={asset}={kept}" for asset in closes)
        requests = Requests(self.patch)
        async with trading(self.folder, self.patch, closes, None, exchange=exchange, **flags) as rig:
            situation = Situation(rig, requests, self.folder)
            rig.begin_fault()
            yield situation
            await situation.check_books()
        for asset in closes:
            situation.exchange.position(asset).check_settled()
        for verdict in map(verify, situation.sessions):
            assert verdict.findings == []
            assert bool(verdict.counts.get("transfers")) == has_transfers

    def _write_strategy(self) -> Path:
        targets = self.folder / "targets.json"
        targets.write_text(json.dumps(TARGETS), encoding="utf-8")
        strategy = self.folder / "strategy" / "scripted.py"
        strategy.parent.mkdir()
        strategy.write_text(STRATEGY.format(file=str(targets)), encoding="utf-8")
        return strategy
