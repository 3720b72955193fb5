"""The commission rates that an exchange reports for an account and a symbol.

Source: Binance Spot API documentation, "Commission Rates".
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final

from core.market.live.responses import decimal_of

_KINDS: Final = ("standardCommission", "specialCommission", "taxCommission")


@dataclass(frozen=True, slots=True)
class CommissionRates:
    """Commission rates as fractions of the traded value. Each pair is (buying, selling)."""

    as_maker: tuple[Decimal, Decimal]
    as_taker: tuple[Decimal, Decimal]
    asset: str
    """A third asset in which commissions are paid at a discount while the account holds it; empty if there is none."""

    @classmethod
    def of(cls, told: Mapping[str, Any]) -> CommissionRates:
        """Parse the result of account.commission. Raises KeyError, TypeError or ValueError if it is malformed."""
        discount = told.get("discount") or {}
        is_paid_aside = bool(discount.get("enabledForAccount") and discount.get("enabledForSymbol", True))
        # Only the standard commission is reduced. Despite its name, `discount` is the share that is paid: the worked
        # example multiplies by it, and the example response has 0.75 for a discount of 25 %.
        standard = decimal_of(discount["discount"]) if is_paid_aside else Decimal(1)

        def total(*roles: str) -> Decimal:
            parts = [(kind, decimal_of(told[kind].get(role, 0))) for kind in _KINDS if kind in told for role in roles]
            return sum((rate * standard if kind == _KINDS[0] else rate for kind, rate in parts), Decimal())

        maker, taker = (tuple(total(role, side) for side in ("buyer", "seller")) for role in ("maker", "taker"))
        return cls((maker[0], maker[1]), (taker[0], taker[1]), discount["discountAsset"] if is_paid_aside else "")

    def rate(self, side: int, is_maker: bool) -> Decimal:
        return (self.as_maker if is_maker else self.as_taker)[side < 0]
