"""The strategy with which `python -m tests.bench against` times a backtest."""

import numpy as np
from numpy.typing import NDArray
from tradetui import Market, Strategy


class Crossing(Strategy):
    """Is long above the mean of the last 20 closes, and short below it."""

    def signals(self, market: Market) -> NDArray[np.float64]:
        mean = market.closes[:, -20:].mean(axis=1)
        return np.where(market.closes[:, -1] > mean, 1.0, -1.0)
