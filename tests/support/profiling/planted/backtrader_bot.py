"""A backtrader backtest."""

import backtrader as bt
from signals import bars, slow_score, threshold, time_cycles


class Planted(bt.Strategy):
    def next(self):
        price = self.data.close[0]
        self.order_target_size(target=int(slow_score(price) > threshold(price)))


time_cycles(bt.Strategy, "_oncepost")
cerebro = bt.Cerebro()
cerebro.adddata(bt.feeds.PandasData(dataname=bars("D")))
cerebro.addstrategy(Planted)
cerebro.run()
