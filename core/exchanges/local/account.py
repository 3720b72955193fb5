"""One account at the venue: its exact holdings and cash, and the exposure of its open orders."""

from __future__ import annotations

from collections.abc import Sequence
from operator import mul

from core.exchanges.local.events import OrderStatus
from core.exchanges.local.order_book import BUY, SELL
from core.exchanges.local.settings import AccountKind, Commission, ExchangeSettings
from net.frozen import dataclass

_LEVERAGE_PARTS = 1_000
_OPEN = frozenset({OrderStatus.NEW, OrderStatus.PARTIALLY_FILLED})


@dataclass(frozen=True, slots=True)
class VenueOrder:
    """An immutable snapshot of an order at the venue. Each event of the order produces a new snapshot."""

    order_id: int
    client_order_id: str
    owner: int
    instrument: int
    side: int
    price_ticks: int
    """0 for a market order."""
    quantity_lots: int
    time_in_force: str
    step: int
    time_ms: int
    update_ms: int
    status: OrderStatus = OrderStatus.NEW
    executed_lots: int = 0
    value_quanta: int = 0
    fee_quanta: int = 0
    trades: tuple[int, ...] = ()
    """Indices of the order's trades in the exchange's list of trades for this instrument."""
    cancel_id: str = ""
    """The order's new client id after a cancel, if the exchange renames cancelled orders."""
    trigger_ticks: int = 0
    """The trigger of a stop order; 0 for any other order."""
    amendments: int = 0
    """How often the quantity was reduced in place."""
    has_left_range: bool = False
    """Whether the order expired because its next trade would have been outside the price range."""
    is_target: bool = False
    """Whether a gain reaches the trigger, instead of a loss."""

    @property
    def name(self) -> str:
        return self.cancel_id or self.client_order_id

    @property
    def leaves(self) -> int:
        return self.quantity_lots - self.executed_lots

    @property
    def is_open(self) -> bool:
        return self.status in _OPEN

    @property
    def working_ms(self) -> int | None:
        """The time at which the order reached the order book; None for a stop order that was not triggered."""
        if not self.trigger_ticks:
            return self.time_ms
        return None if self.status in (OrderStatus.NEW, OrderStatus.CANCELED) else self.update_ms

    def after_trade(self, lots: int, price: int, fee: int, trade: int, time_ms: int) -> VenueOrder:
        executed = self.executed_lots + lots
        return VenueOrder(
            self.order_id,
            self.client_order_id,
            self.owner,
            self.instrument,
            self.side,
            self.price_ticks,
            self.quantity_lots,
            self.time_in_force,
            self.step,
            self.time_ms,
            time_ms,
            OrderStatus.FILLED if executed == self.quantity_lots else OrderStatus.PARTIALLY_FILLED,
            executed,
            self.value_quanta + lots * price,
            self.fee_quanta + fee,
            (*self.trades, trade),
            self.cancel_id,
            self.trigger_ticks,
            self.amendments,
            is_target=self.is_target,
        )


class Account:
    """One owner's balances. `base[i]` is the lots held of instrument i; negative is short (margin accounts only)."""

    def __init__(self, owner: int, instruments: int, cash_quanta: int) -> None:
        self.owner = owner
        self.cash = cash_quanta
        self.base = [0] * instruments
        self.extra_e8: dict[int, int] = {}
        """Credits minus commissions by asset (see `Assets`), in units of 1e-8. They are not included in `base`."""
        self.open_orders: dict[int, VenueOrder] = {}
        self._open_lots = {BUY: [0] * instruments, SELL: [0] * instruments}
        self._marks: Sequence[int] = ()
        """The mark prices at which `_worth` and `_gross` were computed."""
        self._summed: tuple[list[int], list[int]] = [], []
        """The lots that each instrument contributes to `_worth` and to `_gross`."""
        self._changed: set[int] = set()
        """Instruments with trades or order changes since the sums were last updated."""
        self._worth = self._gross = 0

    def put(self, order: VenueOrder) -> None:
        """Store an order's latest state, or drop the order if it has ended. Call `book_trade` first for a trade."""
        self._changed.add(order.instrument)
        lots = self._open_lots[order.side]
        before = self.open_orders.get(order.order_id)
        if before is not None:
            lots[order.instrument] -= before.quantity_lots - before.executed_lots
        if order.status in _OPEN:
            self.open_orders[order.order_id] = order
            lots[order.instrument] += order.quantity_lots - order.executed_lots
        elif before is not None:
            del self.open_orders[order.order_id]

    def book_trade(self, instrument: int, lots: int, price_ticks: int, fee_quanta: int) -> None:
        """Apply a trade to the balances; `lots` is negative for a sale."""
        self.base[instrument] += lots
        self.cash -= lots * price_ticks + fee_quanta
        self._changed.add(instrument)

    def locked_base(self, instrument: int) -> int:
        return self._open_lots[SELL][instrument]

    def locked_cash(self, settings: ExchangeSettings) -> int:
        """Return the cash reserved by open buy orders, assuming the higher of the maker and taker fees."""
        if not self.open_orders:
            return 0
        purchases = (order for order in self.open_orders.values() if order.side == BUY)
        return sum(self._cost(each.leaves * (each.price_ticks or each.trigger_ticks), settings) for each in purchases)

    @staticmethod
    def _cost(value: int, settings: ExchangeSettings) -> int:
        if settings.commission is not Commission.QUOTE:
            return value
        fees = settings.fees
        return value + fees.fee(value, is_maker=fees.maker_ppm > fees.taker_ppm)

    def can_afford(
        self,
        instrument: int,
        side: int,
        lots: int,
        value: int,
        marks: Sequence[int],
        settings: ExchangeSettings,
        extra_lots: int = 0,
    ) -> bool:
        """Return whether the account can afford an order of `lots` that is worth at most `value` (lots times ticks).

        `extra_lots`, which may be negative, is added to the instrument's holding in `base`.
        """
        if settings.account is AccountKind.SPOT:
            if side == BUY:
                return self._cost(value, settings) <= self.cash - self.locked_cash(settings)
            return lots <= self.base[instrument] + extra_lots - self.locked_base(instrument)
        growth = self._growth(instrument, side, lots) * marks[instrument]
        if growth <= 0:
            return True
        worth, gross = self._sums(marks)
        return (gross + growth) * _LEVERAGE_PARTS <= int(settings.leverage_max * _LEVERAGE_PARTS) * (self.cash + worth)

    def _sums(self, marks: Sequence[int]) -> tuple[int, int]:
        """Return the value of the holdings and the worst-case gross exposure, in quanta.

        This runs for every order, so while `marks` is the same object, only changed instruments are recomputed.
        """
        buys, sells = self._open_lots[BUY], self._open_lots[SELL]
        if marks is not self._marks:
            self._marks = marks
            self._summed = self.base.copy(), list(map(abs, self.base))
            self._worth = sum(map(mul, self.base, marks))
            self._gross = sum(map(mul, self._summed[1], marks))
            self._changed = {order.instrument for order in self.open_orders.values()}
        held, worst = self._summed
        for instrument in self._changed:
            base, mark = self.base[instrument], marks[instrument]
            lots = max(abs(base + buys[instrument]), abs(base - sells[instrument]))
            self._worth += (base - held[instrument]) * mark
            self._gross += (lots - worst[instrument]) * mark
            held[instrument], worst[instrument] = base, lots
        self._changed.clear()
        return self._worth, self._gross

    def _growth(self, instrument: int, side: int, lots: int) -> int:
        """Return how many lots a new order would add to the worst-case exposure in its instrument."""
        base, buy, sell = self.base[instrument], self._open_lots[BUY][instrument], self._open_lots[SELL][instrument]
        if not buy and not sell:
            growth = abs(base + lots if side == BUY else base - lots) - abs(base)
            return max(growth, 0)
        worst_before = max(abs(base + buy), abs(base - sell))
        buy, sell = (buy + lots, sell) if side == BUY else (buy, sell + lots)
        return max(abs(base + buy), abs(base - sell)) - worst_before
