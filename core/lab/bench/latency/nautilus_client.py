"""The strategy of the latency benchmark in NautilusTrader 1.231, whose Binance adapter sends orders over REST.

It runs in NautilusTrader's own environment, so it imports nothing of tradetui.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from nautilus_trader.adapters import binance
from nautilus_trader.adapters.binance.common.enums import BinanceEnvironment
from nautilus_trader.config import InstrumentProviderConfig, LiveExecEngineConfig, LoggingConfig, TradingNodeConfig
from nautilus_trader.live.node import TradingNode
from nautilus_trader.model import BarType, InstrumentId
from nautilus_trader.model.enums import OrderSide, TimeInForce
from nautilus_trader.trading.strategy import Strategy

NOTIONAL = 1_000


class Rotation(Strategy):  # type: ignore[misc]
    """Holds the symbol that rose most in the last bar."""

    def __init__(self, instruments: list[Any]) -> None:
        super().__init__()
        self.instruments = instruments
        self.closes: dict[Any, float] = {}
        self.returns: dict[Any, float] = {}
        self.bar_ns = 0
        self.held: tuple[Any, int] | None = None

    def on_start(self) -> None:
        for instrument in self.instruments:
            self.subscribe_bars(BarType.from_str(f"{instrument}-1-SECOND-LAST-EXTERNAL"))

    def on_bar(self, bar: Any) -> None:
        instrument, close = bar.bar_type.instrument_id, float(bar.close)
        if bar.ts_event > self.bar_ns:
            self.bar_ns, self.returns = bar.ts_event, {}
        self.returns[instrument] = close / self.closes.get(instrument, close)
        self.closes[instrument] = close
        if len(self.returns) < len(self.instruments):
            return
        best = max(self.returns, key=self.returns.__getitem__)
        if self.held is not None:
            if best == self.held[0]:
                return
            self.send(*self.held, OrderSide.SELL, 0.995)
        self.held = (best, max(1, int(NOTIONAL / self.closes[best])))
        self.send(*self.held, OrderSide.BUY, 1.005)

    def send(self, instrument: Any, quantity: int, side: Any, limit: float) -> None:
        """Send an immediate-or-cancel order at `limit` times the last close."""
        rules = self.cache.instrument(instrument)
        price = rules.make_price(self.closes[instrument] * limit)
        self.submit_order(self.order_factory.limit(instrument, side, rules.make_qty(quantity), price, TimeInForce.IOC))


def trade(details: dict[str, Any]) -> None:
    """Run a trading node whose three Binance URLs are the local exchange's, until the process is terminated."""
    address = details["address"]
    instruments = [InstrumentId.from_str(f"{symbol}.BINANCE") for symbol in details["symbols"]]
    shared = {
        "api_key": details["api_key"],
        "api_secret": details["secret"],
        "base_url_http": f"http://{address}",
        # In its live environment the adapter asks for fees under /sapi, which the local exchange does not serve.
        "environment": BinanceEnvironment.TESTNET,
        "instrument_provider": InstrumentProviderConfig(load_ids=frozenset(instruments)),
    }
    config = TradingNodeConfig(
        logging=LoggingConfig(log_level="WARNING", log_colors=False),
        exec_engine=LiveExecEngineConfig(reconciliation=False),
        data_clients={"BINANCE": binance.BinanceDataClientConfig(base_url_ws=f"ws://{address}", **shared)},
        exec_clients={"BINANCE": binance.BinanceExecClientConfig(base_url_ws=f"ws://{address}/ws-api/v3", **shared)},
        timeout_post_stop=0.0,
    )
    node = TradingNode(config)
    node.trader.add_strategy(Rotation(instruments))
    node.add_data_client_factory("BINANCE", binance.BinanceLiveDataClientFactory)
    node.add_exec_client_factory("BINANCE", binance.BinanceLiveExecClientFactory)
    node.build()
    try:
        node.run()
    finally:
        node.dispose()


if __name__ == "__main__":
    trade(json.loads(Path(sys.argv[1]).read_text(encoding="utf-8")))
