"""A zipline backtest through `run_algorithm` or, with the argument `command`, through `zipline run`."""

import os
import sys
from pathlib import Path

from signals import CYCLES, bars, slow_score, threshold, time_cycles
from zipline import TradingAlgorithm, get_calendar, run_algorithm
from zipline.api import order_target, symbol
from zipline.data import bundles
from zipline.utils.events import EventManager


def initialize(context):
    context.stock = symbol("KO")
    time_cycles(EventManager, "handle_data")
    time_cycles(TradingAlgorithm, "before_trading_start")


def handle_data(context, data):
    price = float(data.current(context.stock, "price"))
    order_target(context.stock, int(slow_score(price) > threshold(price)))


if __name__ == "__main__":
    days = get_calendar("XNYS").sessions_window("2013-01-02", CYCLES)
    Path("prices/daily").mkdir(parents=True, exist_ok=True)
    bars("D").set_index(days).to_csv("prices/daily/KO.csv")
    os.environ["CSVDIR"] = "prices"
    bundles.ingest("csvdir")
    if "command" in sys.argv:
        options = f"-b csvdir -s {days[1]:%F} -e {days[-1]:%F} --no-benchmark -o result.pickle"
        os.execvp("python", ["python", "-m", "zipline", "run", "-f", "zipline_bot.py", *options.split()])
    run_algorithm(days[1], days[-1], initialize, 10_000, handle_data, bundle="csvdir")
