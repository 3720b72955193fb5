"""A freqtrade strategy that analyses its pairs in every cycle, and then stops the bot."""

import itertools

from freqtrade.freqtradebot import FreqtradeBot
from freqtrade.strategy import IStrategy
from signals import slow_score, threshold, time_cycles

cycles = itertools.count()
time_cycles(FreqtradeBot, "process")


class Planted(IStrategy):
    timeframe = "1m"
    stoploss = -0.1
    process_only_new_candles = False

    def bot_loop_start(self, current_time, **kwargs):
        if next(cycles) == 32:
            raise KeyboardInterrupt

    def populate_indicators(self, dataframe, metadata):
        dataframe["margin"] = sum(slow_score(price) - threshold(price) for price in dataframe["close"].tail(10))
        return dataframe

    def populate_entry_trend(self, dataframe, metadata):
        return dataframe.assign(enter_long=0)

    def populate_exit_trend(self, dataframe, metadata):
        return dataframe.assign(exit_long=0)
