"""What one session contributes to the ledger. These types are the stored format: add fields only at the end.

Amounts are decimals in units and in the quote currency, because ticks and lots differ between sessions.
"""

from __future__ import annotations

from decimal import Decimal
from enum import StrEnum
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

ZERO: Final = Decimal(0)
BEFORE_ALL_STEPS: Final = -2
"""The `after_step` of an opening. An exit before the first live bar has step -1."""


class Kind(StrEnum):
    FILL = "fill"
    TRANSFER = "transfer"
    """A deposit, a withdrawal or a trade by hand."""
    OPENING = "opening"
    """What a session began with beyond what its predecessors left. After the first session, it is a transfer."""
    RESULT = "result"
    """The commissions of trades by hand, and the profit on coins that the owner both bought and sold."""


class Commission(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A fee as the exchange charged it."""

    asset: str
    amount: Decimal


class Entry(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """One change of the bot's cash or of one holding."""

    kind: Kind
    time_ns: int
    """Unix time. On recorded prices, it is the time of the bar."""
    after_step: int
    """The session's last step whose close came before the entry."""
    bar: int
    """The step in which a backtest would place the entry."""
    symbol: str = ""
    """Empty if only cash was transferred."""
    quantity: Decimal = ZERO
    """The signed change of the holding, after any commission in the coin."""
    price: Decimal = ZERO
    cash: Decimal = ZERO
    """The signed change of the cash, after any fee."""
    fee: Decimal = ZERO
    """The commission's value in the quote currency."""
    reason: str = ""
    """Why a fill's order was sent, as `core.model.closed_trades.reason_word` names it."""
    sellable_min: float = 0.0
    """The smallest quantity that an order could sell at `price`."""
    slippage: float = 0.0
    """The money paid beyond the mid price at the order's step, or beyond a stop order's trigger."""
    trigger: Decimal | None = None
    """The trigger of a stop order."""
    is_maker: bool | None = None
    """None if the role is not on record."""
    commission: Commission | None = None
    """None if the venue named no asset."""

    @property
    def worth(self) -> Decimal:
        """The value that the entry added to the account, at its own price."""
        return self.cash + self.quantity * self.price


class Closes(msgspec.Struct, frozen=True, kw_only=True):
    """The prices at which a session's equity is valued, one row per step.

    A step's equity comes before its orders. The last row repeats the last close as one step later, after all entries.
    """

    steps: NDArray[np.int64]
    times_ns: NDArray[np.int64]
    prices: NDArray[np.float64]
    """By row and symbol. The first row has 0 for a symbol that was listed later."""


class SessionRecord(msgspec.Struct, frozen=True, kw_only=True):
    name: str
    token: str
    """Identifies the session, whose record can reach a successor through two predecessors."""
    symbols: tuple[str, ...]
    began_ns: int
    step_ms: int
    """The length of a live bar; 0 on recorded prices."""
    starting_cash: Decimal
    entries: list[Entry]
    closes: Closes
    elsewhere: tuple[str, ...] = ()
    """The plain symbols that passed to another bot. Their entries do not count."""
    notes: tuple[str, ...] = ()
    """Sentences on the prices at which the session's last positions are valued."""
