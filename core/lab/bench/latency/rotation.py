"""The strategy of the latency benchmark, as a swarm runs it."""

import numpy as np
from tradetui import Market, Strategy, Targets


class Rotation(Strategy):
    """Holds the symbol that rose most in the last bar."""

    def signals(self, market: Market) -> Targets:
        signals = np.zeros(len(market.symbols))
        signals[np.argmax(market.closes[:, -1] / market.closes[:, -2])] = 1.0
        return Targets(signals, sizes=0.001)
