"""Recovers what each reported fill really did to the account. No I/O.

The books hold whole lots and quanta, and count what they round away as a fee (`core.exchanges.connectors.holdings`).
The exchange's commission shows how much was really bought for the cash.
"""

from __future__ import annotations

from decimal import Decimal
from functools import lru_cache
from typing import Final, NamedTuple

import msgspec

from core.model.market.symbols import plain_symbol
from core.model.scale import MarketScale
from core.orders.gateway.storage.rows import Cost

_ROUNDING_QUANTA: Final = 2
"""A report's cash is less than this far from the exchange's."""
_LOT_PLACES: Final = 12


class ExactTrade(msgspec.Struct, frozen=True, gc=False):
    """The effect of one fill on the account, in the session's lots and quanta, with any fractions."""

    lots: Decimal | int
    price_ticks: int
    cash_quanta: Decimal | int
    fee_quanta: Decimal | int
    is_maker: bool | None = None
    commission: tuple[str, Decimal] | None = None
    """The asset and the amount that the exchange has charged."""


class _Fees(NamedTuple):
    """Commissions, by how they were paid. One in a third asset counts as cash, as it does in the books."""

    quanta: Decimal = Decimal(0)
    lots: Decimal = Decimal(0)
    amount: Decimal = Decimal(0)
    """The commission in units of its asset."""


_NO_FEES: Final = _Fees()


@lru_cache(maxsize=4_096)
def _is_base_asset(asset: str, symbol: str) -> bool:
    plain = plain_symbol(symbol)
    return plain == asset or (plain.startswith(asset) and not plain.endswith(asset))


class ExactTrades:
    """Follows the reports of one session's orders."""

    def __init__(self, scale: MarketScale) -> None:
        self._scale = scale
        self._waiting: dict[int, _Fees] = {}
        """By instrument, the commissions of trades of less than a lot, which the books report with the next fill."""

    def follow(self, at: int, lots: int, *, price_ticks: int, fee_quanta: int, cost: Cost | None) -> ExactTrade | None:
        """Return the effect of a report that has changed a position by `lots`; None if that is 0."""
        if not lots:
            if cost is not None:
                self._waiting[at] = self._with_waiting(at, cost)
            return None
        cash = -lots * price_ticks - fee_quanta
        if cost is None:
            return ExactTrade(lots, price_ticks, cash, fee_quanta)
        error_lots_max = 2 if at in self._waiting else 1
        fees = self._with_waiting(at, cost)
        commission = (cost.settlement.fee_asset, fees.amount)
        value = -cash - fees.quanta
        traded: Decimal | int = round(value / price_ticks)
        if abs(traded * price_ticks - value) >= _ROUNDING_QUANTA:  # The exchange has traded a fraction of a lot.
            traded = round(value / price_ticks, _LOT_PLACES)
        if abs(traded - fees.lots - lots) >= error_lots_max:  # The price was rounded, which is part of the fee.
            return ExactTrade(lots, price_ticks, cash, fee_quanta, cost.settlement.is_maker, commission)
        return ExactTrade(
            lots=traded - fees.lots,
            price_ticks=price_ticks,
            cash_quanta=-traded * price_ticks - fees.quanta,
            fee_quanta=fees.quanta + fees.lots * price_ticks,
            is_maker=cost.settlement.is_maker,
            commission=commission,
        )

    def _with_waiting(self, at: int, cost: Cost) -> _Fees:
        """Return a trade's commission, together with those that wait in its instrument."""
        paid = cost.settlement
        quanta, lots, amount = self._waiting.pop(at, _NO_FEES)
        amount += paid.fee
        if _is_base_asset(paid.fee_asset, self._scale.instruments[at]):
            return _Fees(quanta, lots + paid.fee / self._scale.lots[at].step, amount)
        exact = paid.fee / self._scale.quantum.step
        is_in_quote = not paid.aside_quanta and abs(exact - cost.quanta) <= 1
        return _Fees(quanta + (exact if is_in_quote else cost.quanta), lots, amount)
