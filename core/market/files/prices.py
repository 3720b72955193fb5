"""The rows that were read from a price file."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import numpy as np
from numpy.typing import NDArray

from core.market.files.recognise import Kind
from core.market.files.table import Table


@dataclass(frozen=True, slots=True, eq=False)
class Prices:
    """The rows read from one file. A table with a column per instrument is converted to one row per price."""

    kind: Kind
    table: Table
    time: str
    """Name of the time column in `table`. `instrument`, `price` and `quantity` are also column names."""
    instrument: str | None
    """Name of the instrument column. It holds indices into `symbols`, as millions of names take gigabytes."""
    price: str
    quantity: str | None
    symbols: tuple[str, ...]
    """The names in the instrument column, once per spelling. Without that column, a single name for all rows."""
    said: tuple[str, ...]
    """Notices for the user about anything unexpected in how the file was read."""
    bars: Mapping[str, str] = field(default_factory=dict)
    """The columns of `table` for those of open, high, low and volume that exist. Unreadable values are NaN."""
    may_be_local: bool = False
    """Whether the times were read as UTC only because neither the file nor the user named a zone."""
    is_mid: bool = False
    """Whether the prices are midpoints of bid and ask."""
    own: Mapping[str, NDArray[np.float64]] = field(default_factory=dict)
    """The other numeric columns by name, with a value or NaN for each row of `table`."""
    has_unix_times: bool = False
    is_adjusted: bool = False
    """Whether the prices come from a column of adjusted closes."""

    def places(self, symbols: Sequence[str]) -> NDArray[np.int32]:
        """Return the index in `symbols` of each row's instrument, or -1 if it is absent."""
        return self.numbered({symbol: place for place, symbol in enumerate(symbols)})

    def numbered(self, numbers: Mapping[str, int]) -> NDArray[np.int32]:
        """Map each row's instrument to its value in `numbers`, or to -1 if it is absent."""
        own = np.array([numbers.get(symbol, -1) for symbol in self.symbols], np.int32)
        return np.full(len(self.table), own[0]) if self.instrument is None else own[self.table[self.instrument]]
