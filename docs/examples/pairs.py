"""Trade historically correlated pairs: sell the outperformer and buy the underperformer. Needs `--account margin`."""

import numpy as np
from numpy.typing import NDArray
from tradetui import Market, Strategy


class Pairs(Strategy):
    def signals(self, market: Market) -> NDArray[np.float64]:
        """Pair each instrument with the one whose returns are most correlated with its own, and trade their spread."""
        with self.span("pairing"):
            likeness = np.corrcoef(np.diff(np.log(market.closes), axis=1))
            likeness = np.nan_to_num(likeness, nan=-1.0)  # an instrument that is not listed yet has no returns
            np.fill_diagonal(likeness, -1.0)
            partner = likeness.argmax(axis=1)
        with self.span("spread"):
            prices = np.log(market.closes[:, -60:])
            spread = prices - prices[partner]
            away = spread[:, -1] - spread.mean(axis=1)
            deviations = away / np.maximum(spread.std(axis=1), 1e-9)
        return np.where(np.abs(deviations) > 1.0, -np.tanh(deviations), 0.0)
