"""A NautilusTrader backtest or, with the argument `live`, a trading node that a task feeds with bars."""

import asyncio
import sys

from nautilus_trader.backtest.engine import BacktestEngine
from nautilus_trader.config import BacktestEngineConfig, LoggingConfig, TradingNodeConfig
from nautilus_trader.live.node import TradingNode
from nautilus_trader.model import Bar, BarType, Money
from nautilus_trader.model.enums import AccountType, OmsType, OrderSide
from nautilus_trader.test_kit.providers import TestInstrumentProvider
from nautilus_trader.trading.strategy import Strategy
from signals import PRICES, slow_score, threshold, time_cycles

STOCK = TestInstrumentProvider.equity()
MINUTES = BarType.from_str(f"{STOCK.id}-1-MINUTE-LAST-EXTERNAL")
BARS = [
    Bar(MINUTES, *[STOCK.make_price(price)] * 4, STOCK.make_qty(1_000), *[minute * 60 * 10**9] * 2)
    for minute, price in enumerate(PRICES, 1)
]
QUIET = LoggingConfig(log_level="ERROR")


class Planted(Strategy):
    def on_start(self):
        self.subscribe_bars(MINUTES)

    def on_bar(self, bar):
        price = float(bar.close)
        if slow_score(price) > threshold(price) and "live" not in sys.argv:
            self.submit_order(self.order_factory.market(STOCK.id, OrderSide.BUY, STOCK.make_qty(1)))


async def trade():
    node = TradingNode(TradingNodeConfig(logging=QUIET, timeout_post_stop=0.1))
    node.trader.add_strategy(Planted())
    node.build()
    running = asyncio.create_task(node.run_async())
    while not node.trader.is_running:
        await asyncio.sleep(0.1)
    for bar in BARS:
        node.kernel.data_engine.process(bar)
        await asyncio.sleep(0.03)
    await node.stop_async()
    await running


time_cycles(Planted, "on_bar")
if "live" in sys.argv:
    asyncio.run(trade())
else:
    engine = BacktestEngine(BacktestEngineConfig(logging=QUIET))
    engine.add_venue(STOCK.id.venue, OmsType.NETTING, AccountType.CASH, [Money.from_str("1000000 USD")])
    engine.add_instrument(STOCK)
    engine.add_data(BARS)
    engine.add_strategy(Planted())
    engine.run()
