"""Tells the owner's coins from the swarm's, in a session with `existing_holdings = "keep"`. No I/O.

The kept amount is stored, and no sale may take the account below it. Coins that arrive add to it. Coins that leave
without an order of the swarm follow one rule: those that our stop order locks cannot have left, and the rest of the
position goes before any kept coin, unless the owner's order is known to have offered kept coins. If that guess is
wrong, a position stays in the account without its stop. The opposite guess would sell the owner's coins for good.

The log has the kept amount (`Kept`). Until its first report, the amount is what the journal expects of the account
beyond the swarm's positions.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from core.exchanges.connectors.connector import HISTORY_LAG_MS_MAX, Balances, VenueUpdate
from core.exchanges.connectors.settings import GatewaySettings
from core.model.holdings import position_left
from core.model.orders import FINAL, STOP_PREFIX, OrderRequest
from core.model.orders.ends import Cause, cause_of
from core.model.orders.reports import ExecutionReport, Kept, OrderUpdate
from core.model.records import OrderState
from core.model.state.handover import KeptHolding
from core.orders.gateway.guarded_account import GuardedAccount
from core.orders.gateway.ledger import OrderLedger
from core.orders.gateway.transfer_prices import TransferPrices

DUST_SHARE: Final = 0.01
"""A part of a position below this share is taken for what commissions and rounding leave over."""
KEPT_ORDERS_MAX: Final = 1_000


@dataclass(frozen=True, slots=True)
class KeptRecord:
    """What the replicated log knows of the kept coins."""

    holdings: Sequence[KeptHolding] = ()
    closing_ms: Callable[[int], int] = lambda step: 0
    """Returns the exchange's time at which a step's bar closed; 0 on recorded prices."""


class _Proof(NamedTuple):
    """Lots that were the swarm's to sell a moment ago. A new reading of the balances could not know better."""

    lots: int
    until_ms: int


class KeptCoins:
    """The kept lots of each instrument, and how many lots the swarm may offer beside them."""

    def __init__(
        self,
        record: KeptRecord,
        ledger: OrderLedger,
        *,
        guard: GuardedAccount,
        by_hand: TransferPrices | None,
        settings: GatewaySettings,
        order_lots: Sequence[int],
    ) -> None:
        """`by_hand` has the owner's trades that are not booked yet. It is None on recorded prices."""
        self._by_hand = by_hand
        self._order_lots = order_lots
        self._closing_ms = record.closing_ms
        self._ledger = ledger
        self._guard = guard
        self._settings = settings
        self._logged = {each.instrument: each.lots for each in record.holdings}
        self._contested = {each.instrument: each.contested_lots for each in record.holdings}
        """By instrument, the lots whose stop order the owner has cancelled or amended. The owner's open sales count
        against those lots, because they may stand in for that order."""
        self._never_rested = {each.instrument for each in record.holdings if not each.has_rested}
        """The instruments whose position has had no stop order. Only a stop of the owner can stand in for that."""
        self._entry_steps = {each.instrument: each.entry_step for each in record.holdings}
        self._kept_sales: dict[int, dict[int, int]] = {}
        """By instrument and venue order id, the open lots of the owner's sales that stand in for no stop order."""
        self._kept_orders: deque[tuple[int, int]] = deque(maxlen=KEPT_ORDERS_MAX)
        """The instrument and id of each such sale, even after its end, because its trades are listed later."""
        resting = (each.request for each in ledger.stops.orders() if each.state is OrderState.ACCEPTED)
        self._resting = {request.instrument: request.client_order_id for request in resting}
        self._proofs: dict[int, _Proof] = {}
        self._lags_until_ms: dict[int, int] = {}
        """By instrument, until when the balances may lack the owner's last trade."""

    def is_known(self, at: int) -> bool:
        return at in self._logged or self._ledger.has_baseline

    def lots(self, at: int) -> int:
        """Return an instrument's kept lots; 0 unless `is_known`."""
        if at in self._logged:
            return self._logged[at]
        return max(self._expected_lots()[at] - self._held(at), 0) if self._ledger.has_baseline else 0

    def swarms_part(self, account: Balances) -> Balances:
        """Return the account's balances with only the coins that still count as the swarm's positions."""
        lots = list(account.base_lots)
        for at, held in enumerate(self._guard.portfolio.positions.tolist()):
            if held > 0:
                lots[at] = self._position_left(at, lots[at])
        return replace(account, base_lots=tuple(lots))

    def stage(self, changes: Sequence[int]) -> None:
        """Stage a report of each kept amount that the log lacks, once the positions have changed by these lots."""
        for at, expected in enumerate(self._expected_lots()):
            lots = max(expected - self._held(at) - changes[at], 0)
            if lots != self._logged.get(at):
                self._ledger.stage_event(Kept(at, lots))

    def is_at_stake(self, at: int) -> bool:
        """Return whether the account may have coins of the owner that a sale could reach."""
        return self.lots(at) > 0 or self.sold_lots(at) > 0

    def certain_lots(self, at: int) -> int:
        """Return how many lots may be offered without a new reading of the balances."""
        proof = self._proofs.get(at)
        is_valid = proof is not None and self._settings.now_ms() <= proof.until_ms
        return max(self._locked(at), proof.lots if proof is not None and is_valid else 0)

    def is_partly_certain(self, at: int) -> bool:
        """Return whether a stop order rests, but only a reading of the balances can prove the whole position."""
        return self._resting_lots(at) > 0 and self.certain_lots(at) < (1 - DUST_SHARE) * self._held(at)

    def sellable_lots(self, at: int, account: Balances) -> int:
        """Return how many lots may be offered, according to a new reading of the balances."""
        total = account.base_lots[at]
        owners_sales = max(total - dict(account.free_lots).get(at, total) - self._resting_lots(at), 0)
        kept_sales = sum(self._kept_sales.get(at, {}).values())
        if kept_sales <= owners_sales:  # Otherwise the owner's orders have changed since they were listed.
            owners_sales -= min(kept_sales, self.lots(at))
        contested = min(self._contested.get(at, 0), self._held(at))
        contested -= contested % self._order_lots[at]  # No stop order can cover a fraction of a step.
        uncommitted = total - min(owners_sales, contested)
        return max(self._position_left(at, uncommitted), self.certain_lots(at))

    def owners_orders_listed(self, orders: Sequence[VenueUpdate]) -> None:
        """Note which of the owner's open orders offer kept coins, and not the position.

        Such a sale is older than the position, or it is for exactly the kept amount and too large for the position.
        Any other may replace our stop order, even if it came first.
        """
        self._kept_sales = {}
        stop_lots: Counter[int] = Counter()
        for order in orders:
            at = order.instrument
            if order.sale is None or (lots := order.sale.lots - order.cumulative_quantity) <= 0:
                continue
            if self._predates_position(at, order.sale.placed_ms) or self._held(at) < lots == self.lots(at):
                self._kept_sales.setdefault(at, {})[order.venue_order_id] = lots
                if (at, order.venue_order_id) not in self._kept_orders:
                    self._kept_orders.append((at, order.venue_order_id))
            elif order.sale.is_stop:
                stop_lots[at] += lots
        for at in self._never_rested:
            self._contested[at] = min(self._contested[at], stop_lots[at])

    def _predates_position(self, at: int, time_ms: int) -> bool:
        if self._held(at) <= 0:
            return True
        return at in self._entry_steps and 0 < time_ms < self._closing_ms(self._entry_steps[at])

    def owners_order_changed(self, order: VenueUpdate) -> None:
        """Forget a sale's size until the next listing. If it has shrunk, it would hide a stop of the owner."""
        self._kept_sales.get(order.instrument, {}).pop(order.venue_order_id, None)

    def confirm(self, at: int, account: Balances, *, unlisted_sales: int) -> None:
        """Let `certain_lots` follow a reading of the balances, unless it may lack a trade by hand.

        `unlisted_sales` are the lots that the owner has sold beyond the trades in `by_hand`.
        """
        if not self.lag_ms(at):
            lots = min(self.sellable_lots(at, account), self._held(at) - self.sold_lots(at) - unlisted_sales)
            self._proofs[at] = _Proof(lots, self._settings.now_ms() + HISTORY_LAG_MS_MAX)

    def must_await_lag(self, sale: OrderRequest) -> bool:
        """Return whether a sale cannot be sent until the balances show the owner's last trade."""
        at = sale.instrument
        return self.lag_ms(at) > 0 and self.is_at_stake(at) and sale.quantity_lots > self.certain_lots(at)

    def lag_ms(self, at: int) -> int:
        """Return for how much longer the balances may lack a trade by hand."""
        return max(self._lags_until_ms.get(at, 0) - self._settings.now_ms(), 0)

    def traded_by_hand(self, at: int) -> None:
        self._proofs.pop(at, None)
        self._lags_until_ms[at] = self._settings.now_ms() + HISTORY_LAG_MS_MAX

    def reported(self, report: ExecutionReport) -> None:
        """Follow a journalled report, which the portfolio has already booked."""
        at = report.instrument
        match report:
            case Kept():
                self._logged[at] = report.lots
            case OrderUpdate() if report.client_order_id.startswith(STOP_PREFIX):
                self._stop_reported(report)
            case OrderUpdate() if report.last_quantity and report.side > 0:
                self._bought(report)
            case OrderUpdate() if report.last_quantity and (proof := self._proofs.get(at)) is not None:
                self._proofs[at] = proof._replace(lots=proof.lots - report.last_quantity)
        if at in self._contested:
            self._contested[at] = min(self._contested[at], self._held(at))

    def _bought(self, report: OrderUpdate) -> None:
        at = report.instrument
        self._prove(report, self.certain_lots(at) + report.last_quantity)
        is_entry = report.last_quantity > (1 - DUST_SHARE) * self._held(at)
        if is_entry and (order := self._ledger.get(report.client_order_id)) is not None:
            self._entry_steps[at] = order.request.step

    def _stop_reported(self, report: OrderUpdate) -> None:
        at = report.instrument
        if report.state is OrderState.ACCEPTED:
            self._never_rested.discard(at)
            self._resting[at] = report.client_order_id
            # After a trade by hand, the order may have locked kept coins in place of those that were sold.
            if at in self._contested and not self.lag_ms(at):
                self._contested[at] = min(self._contested[at], max(self._held(at) - self._resting_lots(at), 0))
            return
        cause = cause_of(report.reason)
        if report.state is OrderState.CANCELLED and cause is Cause.CANCELLED_BY_GATEWAY:
            self._prove(report, self.certain_lots(at))
        elif report.state is OrderState.CANCELLED or cause is Cause.FORGOTTEN:
            self._never_rested.discard(at)
            self._contested[at] = self._held(at)
            self._proofs.pop(at, None)
        elif report.trade_id:
            self._proofs.pop(at, None)
        has_left = report.state in FINAL or report.state is OrderState.UNKNOWN
        if has_left and self._resting.get(at) == report.client_order_id:
            del self._resting[at]

    def _prove(self, report: OrderUpdate, lots: int) -> None:
        # A report can be old, as after a downtime, so the time of its event counts.
        self._proofs[report.instrument] = _Proof(lots, report.ts_ns // 1_000_000 + HISTORY_LAG_MS_MAX)

    def _position_left(self, at: int, account_lots: int) -> int:
        return position_left(
            max(self._held(at), 0),
            account=account_lots,
            kept=self.lots(at) - self._sold_kept_lots(at),
            sold=self.sold_lots(at),
            locked=self._locked(at),
        )

    def sold_lots(self, at: int) -> int:
        """Return the owner's unbooked sales that may have been of the position."""
        return 0 if self._by_hand is None else max(self._by_hand.sold_lots(at) - self._sold_kept_lots(at), 0)

    def _sold_kept_lots(self, at: int) -> int:
        return 0 if self._by_hand is None else min(self._by_hand.sold_by(at, self._kept_orders), self.lots(at))

    def _locked(self, at: int) -> int:
        """Return the lots of the position that our stop order has kept from leaving the account."""
        return max(min(self._resting_lots(at), self._held(at) - self._contested.get(at, 0)), 0)

    def _resting_lots(self, at: int) -> int:
        stop = self._ledger.get(self._resting[at]) if at in self._resting else None
        if stop is None:
            return 0
        return self._ledger.stops.as_resting(stop.request).quantity_lots - stop.cumulative_quantity

    def _held(self, at: int) -> int:
        held: int = self._guard.portfolio.positions.item(at)
        return held

    def _expected_lots(self) -> tuple[int, ...]:
        return self._ledger.expected(self._guard.portfolio.instruments).base_lots
