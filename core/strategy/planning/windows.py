"""The returns and default position sizes that follow from a window of closes."""

from __future__ import annotations

from functools import cached_property

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray

from core.strategy.sizing import default_sizes, volatilities


class Windows:
    """The price windows of k consecutive steps. Each statistic is computed for all of them on first use.

    A node has one step at a time. A backtest takes many, which spreads the fixed cost of each numpy call.
    """

    def __init__(self, closes: NDArray[np.float64], length: int) -> None:
        """`closes` is float64[n, length + k - 1]; the last window ends at its last column."""
        self._closes = closes
        self._length = length

    @property
    def closes(self) -> NDArray[np.float64]:
        """Read-only float64[k, n, length]."""
        return _slid(self._closes, self._length)

    @cached_property
    def returns(self) -> NDArray[np.float64]:
        """Simple returns, float64[k, n, length - 1]."""
        return _slid(np.divide(self._closes[:, 1:], self._closes[:, :-1], order="C") - 1.0, self._length - 1)

    @cached_property
    def _volatilities(self) -> NDArray[np.float64]:
        return volatilities(self.returns)

    @cached_property
    def volatility_max(self) -> list[float]:
        """The root mean square return of the most volatile instrument in each window."""
        found: list[float] = self._volatilities.max(axis=1).tolist()
        return found

    @cached_property
    def sizes(self) -> NDArray[np.float64]:
        """The default size of a full position as a fraction of equity, float64[k, n]."""
        return default_sizes(self.returns, self._volatilities)


def _slid(values: NDArray[np.float64], length: int) -> NDArray[np.float64]:
    return sliding_window_view(values, length, axis=1).swapaxes(0, 1)
