"""Compares the swarm's books with the account: what the log must book, and which differences last. No I/O.

The invariant: the log's positions and cash, plus what the user keeps aside, equal the account's. Kept cash is whatever
the account holds beyond the books. Kept coins are stored (`core.orders.gateway.kept_coins`). The cash of a trade by
hand belongs to whoever's coins it changes.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import sub
from typing import Final

from core.exchanges.connectors.connector import HISTORY_LAG_MS_MAX, Balances
from core.exchanges.connectors.settings import GatewaySettings
from core.model.books import BooksCheck, BooksState
from core.model.scale import MarketScale
from core.orders.gateway.guarded_account import GuardedAccount
from core.orders.gateway.kept_coins import KeptCoins, KeptRecord
from core.orders.gateway.ledger import OrderLedger
from core.orders.gateway.transfer_prices import CashLeg, TransferPrices

NAMED_MAX: Final = 10
_FLOAT_ERROR: Final = 1e-14
"""Relative error of the starting cash, which the settings hold as a float."""


def is_rounding(gap_quanta: int, cash_quanta: int) -> bool:
    return abs(gap_quanta) <= 1 + abs(cash_quanta) * _FLOAT_ERROR


class SwarmBooks:
    """The swarm's positions and cash as the log will have them once it has committed every journalled report."""

    def __init__(
        self,
        guard: GuardedAccount,
        scale: MarketScale,
        settings: GatewaySettings,
        *,
        has_prices: bool,
        kept: KeptRecord,
    ) -> None:
        """`has_prices` is False if the log has no price yet at which to book a change of a position."""
        self._guard = guard
        self.scale = scale
        self._settings = settings
        self.has_prices = has_prices
        self._kept = kept
        self.check = BooksCheck()
        self._since_s: dict[tuple[int, int], float] = {}
        """When each difference of the last comparison was first found, by column (0 is cash) and amount."""
        self._surplus: tuple[str, ...] = ()

    def balances(self) -> Balances:
        portfolio = self._guard.portfolio
        return Balances(portfolio.cash, tuple(portfolio.positions.tolist()))

    def held_lots(self, at: int) -> int:
        held: int = self._guard.portfolio.positions.item(at)
        return held

    def kept_coins(self, ledger: OrderLedger, by_hand: TransferPrices | None) -> KeptCoins | None:
        """Return a new tracker of the owner's coins; None if the session keeps none aside."""
        if not self._settings.keeps_holdings:
            return None
        return KeptCoins(
            self._kept,
            ledger,
            guard=self._guard,
            by_hand=by_hand,
            settings=self._settings,
            order_lots=self.scale.order_lots,
        )

    def with_carried_lots(self, gap: Balances, account: Balances, kept: KeptCoins) -> Balances:
        """Add to the correction `gap` each single lot that `account` has beyond the position and the `kept` coins.

        A new gateway does not know the fraction of a lot that the last one had accumulated, so its fills can add up to
        one lot too few. Where a lot is a whole order step, that lot could also be a deposit, and stays the owner's.
        """
        lots = list(gap.base_lots)
        for at, held in enumerate(self.balances().base_lots):
            if self.scale.order_lots[at] > 1 and kept.is_known(at):
                lots[at] += account.base_lots[at] - held - kept.lots(at) == 1
        return Balances(gap.cash_quanta, tuple(lots))

    def correction(self, account: Balances, journal: Balances) -> Balances:
        """Return what the books must gain to match `account`. A surplus that the user keeps aside is left out.

        `journal` has the balances that the journal expects, so it shows which part of a surplus is new.
        """
        books, settings = self.balances(), self._settings

        def change(held: int, expected: int, booked: int, keeps: bool) -> int:
            if keeps:
                return min(held - booked, 0)
            return held - booked if settings.starts_with_account else held - max(booked, expected)

        each = zip(account.base_lots, journal.base_lots, books.base_lots, strict=True)
        return Balances(
            change(account.cash_quanta, journal.cash_quanta, books.cash_quanta, settings.keeps_cash),
            tuple(change(*amounts, settings.keeps_holdings) for amounts in each),
        )

    def with_cash_legs(self, gap: Balances, account: Balances, legs: Sequence[CashLeg]) -> Balances:
        """Add to the correction `gap` the cash of its lots that were traded by hand, which would else be kept aside."""
        if not self._settings.keeps_cash:
            return gap
        surplus_quanta = account.cash_quanta - self._guard.portfolio.cash
        return Balances(min(surplus_quanta, sum(each.net_quanta for each in legs)), gap.base_lots)

    def shares_of(self, results: Sequence[int], cash_change_quanta: int, legs: Sequence[CashLeg]) -> list[int]:
        """Return the swarm's share in each instrument's result of trades by hand, given the correction of its cash.

        The swarm pays the commissions of its `legs`. Cash that the user keeps aside takes every other profit, and pays
        every other loss as far as it reaches.
        """
        if not self._settings.keeps_cash:
            return list(results)
        lacking_quanta = sum(each.net_quanta for each in legs) - cash_change_quanta
        shares = []
        for result, leg in zip(results, legs, strict=True):
            unpaid_quanta = max(0, min(-result - leg.fee_quanta, lacking_quanta))
            lacking_quanta -= unpaid_quanta
            shares.append(-leg.fee_quanta - unpaid_quanta)
        return shares

    def note_surplus(self, journal: Balances) -> None:
        """Record the surplus that `correction` leaves out although the user has not asked to keep it."""
        books, settings = self.balances(), self._settings
        if not settings.starts_with_account:
            cash = 0 if settings.keeps_cash else journal.cash_quanta - books.cash_quanta
            cash *= not is_rounding(cash, books.cash_quanta)
            lots = () if settings.keeps_holdings else map(sub, journal.base_lots, books.base_lots)
            self._surplus = self._listed([each for each in enumerate((cash, *lots)) if each[1] > 0])

    def compared(self, left: Balances | None, now_s: float) -> None:
        """Record the correction that a reconciliation `left` unbooked; None if it could not read the balances.

        An order in flight causes a difference too, but not the same one for longer than the venue's balances may lag.
        """
        amounts = () if left is None else (left.cash_quanta, *left.base_lots)
        self._since_s = {each: self._since_s.get(each, now_s) for each in enumerate(amounts) if each[1]}
        lasting = [each for each, since_s in self._since_s.items() if now_s - since_s >= HISTORY_LAG_MS_MAX / 1e3]
        if lasting or self._surplus:
            self.check = BooksCheck(BooksState.DIFFERENT, self._listed(lasting), self._surplus)
        else:
            self.check = BooksCheck(BooksState.UNKNOWN if left is None or self._since_s else BooksState.EQUAL)

    def _listed(self, amounts: Sequence[tuple[int, int]]) -> tuple[str, ...]:
        return tuple(self._in_words(*each) for each in amounts[:NAMED_MAX]) + ("…",) * (len(amounts) > NAMED_MAX)

    def _in_words(self, column: int, amount: int) -> str:
        scale = self.scale
        name, unit = (scale.instruments[column - 1], scale.lots[column - 1]) if column else ("cash", scale.quantum)
        return f"{(abs(amount) * unit.step).normalize():,f} {name} {'more' if amount > 0 else 'less'}"
