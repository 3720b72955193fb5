"""A lumibot backtest or, with the argument `live`, its live scheduler with a broker that only holds cash."""

import sys
import threading
import time
from datetime import datetime

from lumibot.backtesting import PandasDataBacktesting
from lumibot.brokers import Broker
from lumibot.data_sources import DataSource
from lumibot.entities import Asset, Data
from lumibot.strategies import Strategy
from lumibot.strategies.strategy_executor import StrategyExecutor
from lumibot.traders import Trader
from signals import bars, slow_score, threshold, time_cycles

STOCK = Asset("KO")
is_stopping, is_idle = False, threading.Event()


class Planted(Strategy):
    def initialize(self):
        self.sleeptime = "1D" if self.is_backtesting else "1S"
        if not self.is_backtesting:
            self.set_market("24/7")

    def on_trading_iteration(self):
        if is_stopping:
            is_idle.set()
            return
        price = float(self.get_last_price(STOCK))
        for _ in range(1 if self.is_backtesting else 15):
            if slow_score(price) > threshold(price) and self.is_backtesting:
                self.submit_order(self.create_order(STOCK, 1, "buy"))


def fake(base, **results):
    """Return a subclass of `base` whose abstract methods return their entry in `results`, or an empty list."""
    methods = {name: lambda *_, key=name, **__: results.get(key, []) for name in base.__abstractmethods__}
    return type("Fake", (base,), methods)


time_cycles(StrategyExecutor, "_on_trading_iteration")
if "live" in sys.argv:
    prices = fake(DataSource, get_last_price=100.0)()
    broker = fake(Broker, _get_balances_at_broker=(1e5, 0.0, 1e5))("cash", connect_stream=False, data_source=prices)
    trader = Trader(strategies=[Planted(broker=broker)])
    trader.run_all(async_=True)
    time.sleep(100)
    is_stopping = True  # lumibot can hang if it is stopped during an iteration.
    is_idle.wait()
    time.sleep(0.5)
    trader.stop_all()
else:
    Planted.run_backtest(
        PandasDataBacktesting,
        datetime(2013, 1, 7),
        datetime(2022, 3, 1),
        pandas_data={STOCK: Data(STOCK, bars("B"), timestep="day")},
        benchmark_asset=None,
        risk_free_rate=0.0,
        analyze_backtest=False,
        show_progress_bar=False,
    )
