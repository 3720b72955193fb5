"""Go long while the 20-step moving average is above the 60-step average, and hold nothing otherwise."""

import numpy as np
from numpy.typing import NDArray
from tradetui import Market, Strategy


class MovingAverages(Strategy):
    def signals(self, market: Market) -> NDArray[np.float64]:
        fast = market.closes[:, -20:].mean(axis=1)
        slow = market.closes[:, -60:].mean(axis=1)
        return np.where(fast > slow, 1.0, 0.0)
