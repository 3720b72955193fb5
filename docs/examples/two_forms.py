"""Relative strength, implemented twice. `tradetui experiment t`, or `a` in the monitor, measures the speed-up."""

import numpy as np
from numpy.typing import NDArray
from tradetui import Market, Strategy, switch

STEPS = 100


class RelativeStrength(Strategy):
    fast = switch("vectorised", off="loop", on="numpy")

    def signals(self, market: Market) -> NDArray[np.float64]:
        """Go long in instruments whose returns beat the others' more than half the time, and short in the rest."""
        returns = np.diff(market.closes[:, -STEPS - 1 :]) / market.closes[:, -STEPS - 1 : -1]
        wins = by_numpy(returns) if self.fast else by_loop(returns)
        return np.where(wins > 0.5, 1.0, 0.0)


def by_numpy(returns: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the share of comparisons that each row wins; a tie counts as half a win."""
    return np.asarray((1.0 + np.sign(returns[:, None] - returns).mean(axis=(1, 2))) / 2.0)


def by_loop(returns: NDArray[np.float64]) -> NDArray[np.float64]:
    """Compute the same result as `by_numpy` with Python loops."""
    rows = returns.tolist()
    won = []
    for row in rows:
        wins = 0.0
        for other in rows:
            for mine, theirs in zip(row, other, strict=True):
                wins += (mine > theirs) + (mine == theirs) / 2.0
        won.append(wins / returns.size)
    return np.array(won)
