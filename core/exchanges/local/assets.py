"""Assets other than the quote currency (base assets and BNB), and commissions paid in them."""

from __future__ import annotations

import math
from collections.abc import Sequence
from decimal import Decimal
from typing import Final

from core.exchanges.local.account import Account, VenueOrder
from core.exchanges.local.order_book import SELL
from core.exchanges.local.settings import Commission, ExchangeSettings
from core.model.scale import MarketScale

BNB: Final = "BNB"
BNB_SHARE: Final = Decimal("0.75")
"""Fraction of the commission that is charged when it is paid in BNB."""


class Assets:
    """Maps between asset names and numbers. A base asset's number is the index of its instrument.

    If the market does not trade BNB, which can pay fees, BNB gets the number after the last instrument.
    """

    def __init__(self, scale: MarketScale, settings: ExchangeSettings) -> None:
        self._scale = scale
        self._settings = settings
        count = len(scale.instruments)
        self._bnb = next((at for at in range(count) if self.name(at) == BNB), count)

    def name(self, asset: int) -> str:
        """Return an asset's name, such as `BTC` for the instrument BTCUSDT."""
        if asset == len(self._scale.instruments):
            return BNB
        name = self._scale.instruments[asset]
        return (name.removesuffix(self._scale.quote_asset) or name) if self._settings.as_documented else name

    def number(self, name: str) -> int:
        names = [self.name(at) for at in range(len(self._scale.instruments) + 1)]
        if name not in names:
            raise ValueError(f"there is no asset {name}; this market has {', '.join(names[:20])}")
        return names.index(name)

    def extra_lots(self, account: Account, instrument: int) -> int:
        """Return the account's credits minus commissions in the instrument's base asset, rounded down to lots."""
        extra_e8 = account.extra_e8.get(instrument, 0)
        return math.floor(Decimal(extra_e8).scaleb(-8) / self._scale.lots[instrument].step) if extra_e8 else 0

    def commission(
        self, order: VenueOrder, account: Account, closes: Sequence[int], price: int, lots: int, is_maker: bool
    ) -> tuple[int, int, int]:
        """Return a trade's fee as (cash in quanta, asset amount in units of 1e-8, asset number).

        The fee is paid either in cash or in an asset. For cash, the asset number is -1.
        """
        settings, scale = self._settings, self._scale
        fee_quanta = settings.fees.fee(price * lots, is_maker)
        if settings.commission is Commission.BNB:
            at, there = self._bnb, account.extra_e8.get(self._bnb, 0)
            bnb = Decimal(str(settings.bnb_price))
            if at < len(closes):
                # The order is still open, so the lots that it sells count as locked.
                there += int((account.base[at] - account.locked_base(at)) * scale.lots[at].step.scaleb(8))
                bnb = closes[at] * scale.ticks[at].step
            fee_e8 = int(fee_quanta * scale.quantum.step * BNB_SHARE / bnb * 10**8)
            if fee_e8 <= there:
                return 0, fee_e8, at
        if settings.commission is Commission.QUOTE or order.side == SELL:
            return fee_quanta, 0, -1
        rate = settings.fees.maker_ppm if is_maker else settings.fees.taker_ppm
        return 0, int(lots * scale.lots[order.instrument].step * rate * 100), order.instrument
