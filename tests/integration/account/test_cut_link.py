"""With real processes: the price passes a stop while the link to the exchange is cut, and the swarm sells by itself."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from core.exchanges.local.events import OrderAccepted, Traded
from tests.support.hosts.sandbox import in_sandbox, why_unavailable
from tests.support.processes.exchange import ExchangeProcess, exchange_process
from tests.support.virtual.account import HISTORY_BARS, write_prices
from tests.support.waiting import until

PORT = 9000
OUTAGE_S = 60
PATIENCE_S = 120
STOP_LOSS = 0.05
FALL_PER_BAR = 0.001
"""The price passes the stop about 50 s after the purchase, however long the swarm takes to start."""
MARKETS = {"binance": "binance:AAAUSDT", "ccxt": "binanceus:AAA/USDT"}
STRATEGY = f"""
from tradetui import Strategy, Targets

class Hold(Strategy):
    def signals(self, market):
        return Targets([1], sizes=0.1, rebalance=False, stop_loss={STOP_LOSS}, within_bar=False)
"""
CUT = f"""
table inet outage {{
    chain input {{
        type filter hook input priority 0
        tcp dport {PORT} drop
        tcp sport {PORT} drop
    }}
}}
"""
"""Packets vanish, as while a router restarts, so neither end is told that its connections are dead."""


@dataclass(frozen=True)
class Record:
    """The account's trades, from the exchange's own journal."""

    purchases: list[Traded]
    sales: list[Traded]

    @classmethod
    def of(cls, exchange: ExchangeProcess) -> Record:
        events = exchange.events()
        sides = {each.order_id: each.side for each in events if isinstance(each, OrderAccepted)}
        trades = [each for each in events if isinstance(each, Traded)]
        return cls(
            purchases=[each for each in trades if sides[each.order_id] > 0],
            sales=[each for each in trades if sides[each.order_id] < 0],
        )

    @property
    def held_lots(self) -> int:
        return sum(each.quantity_lots for each in self.purchases) - sum(each.quantity_lots for each in self.sales)


def configure_network(*command: str) -> None:
    subprocess.run(command, check=True)


def start_trading(folder: Path, exchange: ExchangeProcess, protocol: str) -> None:
    """Start `tradetui run`, which ends with the sandbox."""
    (folder / "hold.py").write_text(STRATEGY, encoding="utf-8")
    settings = f"""
        strategy = "hold.py"
        market = "{MARKETS[protocol]}"
        step = "1s"
        market_address = "http://127.0.0.1:{PORT}"
        gateway_protocol = "{protocol}"
        venue_address = "{exchange.address}"
        venue_keys = "{exchange.keys_file}"
        toggles = "optimised"
    """
    (folder / "local.toml").write_text(settings, encoding="utf-8")
    command = [Path(sys.executable).with_name("tradetui"), "run", "--config", "local.toml", "--cycles", "1000"]
    environment = os.environ | {"TRADETUI_HOME": str(folder / "home"), "no_proxy": "127.0.0.1"}
    subprocess.Popen(command, cwd=folder, env=environment)


async def trade_through_outage(folder: Path, protocol: str) -> tuple[Record, int]:
    """Return the exchange's record, and the time in ms at which the link came back."""
    configure_network("ip", "link", "set", "lo", "up")
    closes = {"AAAUSDT": lambda bar: 100 * (1 - FALL_PER_BAR) ** max(bar, 0)}
    prices = write_prices(folder / "prices.csv", closes, bars=600)
    market = ("--data", str(prices), "--from", str(HISTORY_BARS), "--bar", "1s", "--port", str(PORT))
    account = ("--balance", "USDT=100000", "--fees-in", "quote")
    async with exchange_process(folder / "exchange", *market, *account) as exchange:
        start_trading(folder, exchange, protocol)
        await until(lambda: Record.of(exchange).held_lots, PATIENCE_S, "the purchase", every_s=0.5)
        configure_network("nft", CUT)
        await asyncio.sleep(OUTAGE_S)
        restored_ms = time.time_ns() // 1_000_000
        configure_network("nft", "delete table inet outage")
        await until(lambda: not Record.of(exchange).held_lots, PATIENCE_S, "the sale", every_s=0.5)
        return Record.of(exchange), restored_ms


@pytest.mark.swarm
@pytest.mark.timeout(400)
@pytest.mark.parametrize("protocol", MARKETS)
def test_a_stop_that_was_passed_during_an_outage_sells_without_a_command(tmp_path: Path, protocol: str) -> None:
    if reason := why_unavailable():
        pytest.skip(reason)
    if protocol == "ccxt":
        pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")
    record, restored_ms = in_sandbox(trade_through_outage, tmp_path, protocol)
    assert len({each.order_id for each in record.purchases}) == 1
    assert record.sales[0].time_ms >= restored_ms
    assert record.sales[0].price_ticks < (1 - STOP_LOSS) * record.purchases[0].price_ticks
    print(f"{protocol}: sold {(record.sales[-1].time_ms - restored_ms) / 1e3:.1f} s after the link came back")
