"""A backtrader backtest with one deliberately slow indicator: `python backtest.py [--bar-by-bar]`."""

import random
import sys

import backtrader as bt
import pandas as pd


def trend(closes):
    """Return the Mann-Kendall statistic: rising pairs of closes minus falling pairs."""
    score = 0
    for k, later in enumerate(closes):
        for earlier in closes[:k]:
            score += (later > earlier) - (later < earlier)
    return score


class Trend(bt.Strategy):
    def __init__(self):
        self.average = bt.indicators.SMA(period=150)

    def next(self):
        score = trend(list(self.data.close.get(size=150)))
        if not self.position and score > 3_000 and self.data.close[0] > self.average[0]:
            self.buy()
        elif self.position and score < 0:
            self.close()


def random_walk(days):
    generator = random.Random(1)
    changes = [generator.gauss(1, 0.01) for _ in range(days)]
    close = 100 * pd.Series(changes, pd.date_range("2015", periods=days)).cumprod()
    return pd.DataFrame({"open": close, "high": close, "low": close, "close": close, "volume": 1_000})


if __name__ == "__main__":
    cerebro = bt.Cerebro(runonce="--bar-by-bar" not in sys.argv)
    cerebro.adddata(bt.feeds.PandasData(dataname=random_walk(3_000)))
    cerebro.addstrategy(Trend)
    cerebro.run()
    print(f"final value: {cerebro.broker.getvalue():.2f}")
