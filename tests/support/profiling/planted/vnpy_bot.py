"""A vnpy CTA strategy in a backtest on bars, or with the argument `ticks` on ticks, or `live` in the live engine."""

import sys
import time
from datetime import datetime, timedelta

from signals import PRICES, slow_score, threshold, time_cycles
from vnpy.event import Event
from vnpy.trader.constant import Exchange, Interval
from vnpy.trader.engine import MainEngine
from vnpy.trader.event import EVENT_TICK
from vnpy_ctastrategy import BarData, CtaEngine, CtaStrategyApp, CtaTemplate, TickData
from vnpy_ctastrategy.backtesting import BacktestingEngine, BacktestingMode

START = datetime(2020, 1, 2)
ROWS = [(("test", "KO", Exchange.LOCAL, START + timedelta(minutes=k)), price) for k, price in enumerate(PRICES)]
TICKS = [TickData(*key, last_price=price, ask_price_1=price) for key, price in ROWS]
BARS = [BarData(*key, open_price=price, low_price=price, close_price=price) for key, price in ROWS]


class Planted(CtaTemplate):
    def on_init(self):
        pass

    def on_bar(self, bar):
        if slow_score(bar.close_price) > threshold(bar.close_price):
            self.buy(bar.close_price, 1)

    def on_tick(self, tick):
        if slow_score(tick.last_price) > threshold(tick.last_price):
            self.buy(tick.last_price, 1)


if "live" in sys.argv:
    time_cycles(CtaEngine, "process_tick_event")
    main = MainEngine()
    engine = main.add_app(CtaStrategyApp)
    engine.classes["Planted"] = Planted
    engine.init_engine()
    engine.add_strategy("Planted", "planted", "KO.LOCAL", {})
    engine.init_strategy("planted").result()
    for tick in TICKS:
        main.event_engine.put(Event(EVENT_TICK, tick))
        time.sleep(0.03)
    main.close()
else:
    time_cycles(BacktestingEngine, "new_bar")
    time_cycles(BacktestingEngine, "new_tick")
    engine = BacktestingEngine()
    mode, engine.history_data = (BacktestingMode.TICK, TICKS) if "ticks" in sys.argv else (BacktestingMode.BAR, BARS)
    engine.set_parameters("KO.LOCAL", Interval.MINUTE, START, 0, 0, 1, 0.01, mode=mode)
    engine.add_strategy(Planted, {})
    engine.run_backtesting()
