"""A backtesting.py backtest. The argument `indicator` adds an indicator that is slow too."""

import sys

from backtesting import Backtest, Strategy
from signals import bars, slow_score, threshold, time_cycles


def margins(prices):
    return [slow_score(price) - threshold(price) for price in prices]


class Planted(Strategy):
    def init(self):
        if "indicator" in sys.argv:
            self.margins = self.I(margins, self.data.Close.tolist())

    def next(self):
        price = float(self.data.Close[-1])
        if slow_score(price) > threshold(price):
            self.buy(size=1)
        else:
            self.position.close()


time_cycles(Planted, "init")
time_cycles(Planted, "next")
Backtest(bars("D").rename(columns=str.title), Planted, finalize_trades=True).run()
