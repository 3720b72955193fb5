"""The strategy with which the benchmarks count message delays on a live market."""

import numpy as np
from tradetui import Market, Strategy, Targets


class Resizing(Strategy):
    """Doubles and halves every position in turn, so that each symbol has an order at every bar."""

    def signals(self, market: Market) -> Targets:
        return Targets(np.ones(len(market.symbols)), sizes=0.004 if market.step % 2 else 0.002)
