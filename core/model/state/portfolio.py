"""The replicated portfolio: integer positions and cash, built from fills.

Every amount of money is an integer number of quanta (`MarketSpec.quantum` of the quote currency). A fill of q lots at p
ticks moves exactly q * p quanta for any instrument, so nothing is rounded. Open positions are kept as FIFO lots. That
gives each closed trade its own entry step, which the trade memory needs, and leaves no fraction to round.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Iterable
from copy import copy
from itertools import islice
from operator import mul
from typing import Any, Final

import msgpack
import msgspec
import numpy as np
from numpy.typing import NDArray

from core.model.orders.reports import TRANSFER, Fraction
from core.model.state.lot_fractions import NO_FRACTIONS, LotFractions
from net.frozen import dataclass

FORMAT: Final = 1

OPEN_LOTS_MAX: Final = 256
"""Open lots kept per instrument; beyond it the two oldest are merged into one."""

TRADE_IDS_MAX: Final = 512
"""Trade ids remembered per instrument. Beyond this, the lower half is dropped, and all ids that low count as seen."""

ORDERS_IN_FLIGHT_MAX: Final = 10_000

_INT64_SUM_MAX: Final = 2.0**62
"""If the absolute position values add up to more than this, they are summed as Python integers, not as int64."""
_FEW_INSTRUMENTS: Final = 100
"""Up to this many instruments, summing in Python is faster than numpy's overflow check."""


@dataclass(frozen=True, slots=True)
class Fill:
    client_order_id: str
    trade_id: int
    """The venue's trade id, which must increase within an instrument. If the venue's ids are not numbers, the connector
    numbers the trades by time. An id lower than all remembered ids may count as a duplicate (`TRADE_IDS_MAX`)."""
    instrument: int
    side: int
    """core.model.proposals.Side: +1 bought, -1 sold."""
    quantity: int
    """Quantity in lots; positive."""
    price: int
    """Price in ticks; positive."""
    fee: int
    """Fee in quanta; negative for a rebate."""
    step: int
    """Market step of the order's decision."""


@dataclass(frozen=True, slots=True)
class ClosedTrade:
    """A round trip: lots that one order opened and a later fill closed. Money is in quanta."""

    instrument: int
    side: int
    """Side of the closed position: +1 long, -1 short."""
    quantity: int
    opened_step: int
    closed_step: int
    entry_value: int
    exit_value: int
    fees: int
    """Entry and exit fees together."""
    profit: int
    """Realised profit after fees."""
    opening_order: str
    closing_order: str
    closing_trade_id: int


class _Lot(msgspec.Struct, gc=False):
    order: str
    step: int
    quantity: int  # positive; the position's sign is stored separately
    value: int  # quantity times price, summed over fills
    fee: int


class _Reservation(msgspec.Struct, gc=False):
    instrument: int
    side: int
    quantity: int
    price: int


class Portfolio:
    """The positions, cash and orders in flight of one account.

    All methods are deterministic: the same calls in the same order give the same bytes and hash. `positions`,
    `reserved_buy` and `reserved_sell` are int64[n] in lots. They change in place, and callers must not write to them.
    """

    def __init__(self, instruments: int, starting_cash: int) -> None:
        """`starting_cash` is in quanta (see `cash_quanta`). Raises ValueError for no instruments.

        It is negative once more has been withdrawn than was paid in.
        """
        if instruments < 1:
            raise ValueError(f"portfolio: expected at least 1 instrument, got {instruments}")
        self.cash = starting_cash
        self.starting_cash = starting_cash
        self.positions: NDArray[np.int64] = np.zeros(instruments, np.int64)
        self.reserved_buy: NDArray[np.int64] = np.zeros(instruments, np.int64)
        self.reserved_sell: NDArray[np.int64] = np.zeros(instruments, np.int64)
        self.realised: list[int] = [0] * instruments
        """Realised profit by instrument in quanta, after entry and exit fees."""
        self.fractions = NO_FRACTIONS
        self.fees_paid = 0
        self.fills_applied = 0
        self.duplicates_ignored = 0
        self._lots: list[deque[_Lot]] = [deque() for _ in range(instruments)]
        # Running sums over each instrument's open lots, because every status report of a node reads them all.
        self._open_value = [0] * instruments
        self._open_fees = [0] * instruments
        self._seen: list[set[int]] = [set() for _ in range(instruments)]
        self._floor: list[int] = [-1] * instruments
        self._reservations: dict[str, _Reservation] = {}
        self._chain = b"\0" * 32

    @property
    def instruments(self) -> int:
        return len(self._lots)

    def reserve(self, client_order_id: str, instrument: int, side: int, quantity: int, price: int) -> None:
        """Count an order as in flight until it is filled or unreserved. `price` is in ticks, `quantity` in lots.

        Raises ValueError for invalid terms or an order that is already reserved, and OverflowError beyond
        `ORDERS_IN_FLIGHT_MAX`.
        """
        if not (0 <= instrument < len(self._lots) and side in (-1, 1) and quantity > 0 and price > 0):
            self.validate(instrument, side, quantity, price)
        if client_order_id in self._reservations:
            raise ValueError(f"portfolio: cannot reserve exposure for order {client_order_id}: it is already reserved")
        if len(self._reservations) >= ORDERS_IN_FLIGHT_MAX:
            raise OverflowError(
                f"portfolio: more than {ORDERS_IN_FLIGHT_MAX} orders in flight; wait for the venue to report on some"
            )
        self._reservations[client_order_id] = _Reservation(instrument, side, quantity, price)
        column = self.reserved_buy if side > 0 else self.reserved_sell
        column[instrument] = column.item(instrument) + quantity

    def release(self, client_order_id: str) -> int:
        """Unreserve the unfilled part of an order that has ended, and return that part in lots."""
        reservation = self._reservations.pop(client_order_id, None)
        if reservation is None:
            return 0
        column = self.reserved_buy if reservation.side > 0 else self.reserved_sell
        column[reservation.instrument] = column.item(reservation.instrument) - reservation.quantity
        return reservation.quantity

    def without_orders(self, client_order_ids: Iterable[str]) -> Portfolio:
        """Return a view in which these orders are not reserved. It shares the positions and lots, so it is only for
        reading, and only until this portfolio changes."""
        view = copy(self)
        view.reserved_buy = self.reserved_buy.copy()
        view.reserved_sell = self.reserved_sell.copy()
        view._reservations = self._reservations.copy()
        for name in client_order_ids:
            view.release(name)
        return view

    def apply(self, fills: Iterable[Fill]) -> list[ClosedTrade]:
        """Book fills in order, ignoring trade ids that were seen before. Return the trades that they closed.

        Raises ValueError, before booking anything, if a fill has an unknown instrument or a non-positive quantity or
        price.
        """
        batch = list(fills)
        for fill in batch:
            self.validate(fill.instrument, fill.side, fill.quantity, fill.price)
        closed: list[ClosedTrade] = []
        for fill in batch:
            self.book(fill, closed)
        return closed

    def book(self, fill: Fill, closed: list[ClosedTrade] | None = None) -> None:
        """Book one fill without validating it, and append the trades that it closes to `closed`, if given."""
        seen = self._seen[fill.instrument]
        if fill.trade_id in seen or fill.trade_id <= self._floor[fill.instrument]:
            self.duplicates_ignored += 1
            return
        seen.add(fill.trade_id)
        if len(seen) > TRADE_IDS_MAX:
            ordered = sorted(seen)
            self._floor[fill.instrument] = ordered[TRADE_IDS_MAX // 2]
            seen.difference_update(ordered[: TRADE_IDS_MAX // 2 + 1])
        self._apply_one(fill, closed)

    def validate(self, instrument: int, side: int, quantity: int, price: int) -> None:
        if not 0 <= instrument < self.instruments:
            raise ValueError(f"portfolio: instrument {instrument} is unknown; there are {self.instruments} instruments")
        if side not in (-1, 1) or quantity < 1 or price < 1:
            raise ValueError(
                f"portfolio: side {side}, quantity {quantity}, price {price} of instrument {instrument}; the"
                " side must be 1 (buy) or -1 (sell), and the quantity and price must be positive"
            )

    def has_booked(self, instrument: int, trade_id: int) -> bool:
        """Return whether `apply` would ignore this trade as a duplicate."""
        return trade_id <= self._floor[instrument] or trade_id in self._seen[instrument]

    def _apply_one(self, fill: Fill, closed: list[ClosedTrade] | None) -> None:
        quantity = fill.quantity
        reservation = self._reservations.get(fill.client_order_id)
        if reservation is not None:
            used = quantity if quantity < reservation.quantity else reservation.quantity
            column = self.reserved_buy if reservation.side > 0 else self.reserved_sell
            column[reservation.instrument] = column.item(reservation.instrument) - used
            reservation.quantity -= used
            if reservation.quantity == 0:
                del self._reservations[fill.client_order_id]
        self.settle(fill, closed)
        text = (
            f"{fill.client_order_id}|{fill.trade_id}|{fill.instrument}|{fill.side}|{quantity}|{fill.price}|{fill.fee}"
            f"|{fill.step}"
        )
        self._chain = hashlib.sha256(self._chain + text.encode()).digest()

    def settle(self, fill: Fill, closed: list[ClosedTrade] | None = None) -> None:
        """Update the cash, the position and the profit for one fill.

        This is all that a backtest needs. A replicated portfolio must use `book`, which also ignores duplicates,
        releases the order's reservation, and adds the fill to `state_hash`.
        """
        quantity = fill.quantity
        fee = fill.fee
        change = fill.side * quantity
        self.cash -= change * fill.price + fee
        self.fees_paid += fee
        self.fills_applied += 1
        held: int = self.positions.item(fill.instrument)
        self.positions[fill.instrument] = held + change
        closable = -fill.side * held
        if closable <= 0:
            self._open(fill, quantity, fee)
        elif closable >= quantity:
            self._close(fill, quantity, fee, closed)
        else:
            closing_fee = fee * closable // quantity
            self._close(fill, closable, closing_fee, closed)
            self._open(fill, quantity - closable, fee - closing_fee)

    def _open(self, fill: Fill, quantity: int, fee: int) -> None:
        lots = self._lots[fill.instrument]
        self._open_value[fill.instrument] += quantity * fill.price
        self._open_fees[fill.instrument] += fee
        if lots and lots[-1].order == fill.client_order_id:
            last = lots[-1]
            last.quantity += quantity
            last.value += quantity * fill.price
            last.fee += fee
            return
        lots.append(_Lot(fill.client_order_id, fill.step, quantity, quantity * fill.price, fee))
        if len(lots) > OPEN_LOTS_MAX:
            oldest, second = lots.popleft(), lots[0]
            second.quantity += oldest.quantity
            second.value += oldest.value
            second.fee += oldest.fee

    def _close(self, fill: Fill, quantity: int, fee: int, closed: list[ClosedTrade] | None) -> None:
        lots = self._lots[fill.instrument]
        side = -fill.side
        while quantity:
            lot = lots[0]
            part = quantity if quantity < lot.quantity else lot.quantity
            # A merged lot has no single price. The part takes its share rounded down; the lot keeps the remainder.
            value, entry_fee = lot.value * part // lot.quantity, lot.fee * part // lot.quantity
            exit_fee = fee * part // quantity
            profit = side * (part * fill.price - value) - entry_fee - exit_fee
            if closed is not None:
                trade = ClosedTrade(
                    fill.instrument,
                    side,
                    part,
                    lot.step,
                    fill.step,
                    value,
                    part * fill.price,
                    entry_fee + exit_fee,
                    profit,
                    lot.order,
                    fill.client_order_id,
                    fill.trade_id,
                )
                closed.append(trade)
            self.realised[fill.instrument] += profit
            self._open_value[fill.instrument] -= value
            self._open_fees[fill.instrument] -= entry_fee
            lot.quantity -= part
            lot.value -= value
            lot.fee -= entry_fee
            quantity -= part
            fee -= exit_fee
            if lot.quantity == 0:
                lots.popleft()

    def transfer(self, instrument: int, lots: int, cash: int, price: int) -> int:
        """Book a deposit or withdrawal of `lots` and `cash` quanta, which counts as neither profit nor loss.

        Return its value in quanta at `price` ticks. Raises ValueError for an unknown instrument.
        """
        self.validate(instrument, 1, 1, price)
        worth = cash + lots * price
        if lots:
            side = 1 if lots > 0 else -1
            self._apply_one(Fill(TRANSFER, 0, instrument, side, abs(lots), price, 0, 0), [])
        self.cash += worth
        self.starting_cash += worth
        return worth

    def realise(self, instrument: int, profit: int) -> None:
        """Book `profit` quanta of cash, negative for a loss, from trades that leave the open lots as they are."""
        self.cash += profit
        self.realised[instrument] += profit

    def add_fraction(self, change: Fraction) -> None:
        """Book a fraction of a lot, and take its cost out of the fees."""
        at = change.instrument
        self.fractions = self.fractions.after(change)
        self.fees_paid -= change.cost_quanta
        if self._lots[at]:
            self._lots[at][-1].fee -= change.cost_quanta
            self._open_fees[at] -= change.cost_quanta
        else:
            self.realised[at] += change.cost_quanta

    def last_trade_id(self, instrument: int) -> int:
        """Return the highest trade id booked for an instrument; 0 if there is none."""
        return max(self._seen[instrument], default=0)

    def recent_trade_ids(self, instrument: int) -> list[int]:
        """Return an instrument's booked trade ids in ascending order: all, or about half of `TRADE_IDS_MAX` or more."""
        return sorted(self._seen[instrument])

    def open_lots(self, instrument: int) -> list[tuple[int, int, int, int]]:
        """Return the step, quantity, value and fee of each open lot of an instrument, oldest first."""
        return [(lot.step, lot.quantity, lot.value, lot.fee) for lot in self._lots[instrument]]

    def inherit_lots(self, instrument: int, lots: Iterable[tuple[int, int, int, int]]) -> None:
        """Replace the open lots of a starting holding by rows of `open_lots` that add up to the same quantity."""
        inherited = deque(_Lot(f"at the start {number}", *row) for number, row in enumerate(lots))
        unrealised_before = self.unrealised(instrument, 0)
        self._lots[instrument] = inherited
        self._open_value[instrument] = sum(lot.value for lot in inherited)
        self._open_fees[instrument] = sum(lot.fee for lot in inherited)
        self.starting_cash += unrealised_before - self.unrealised(instrument, 0)

    def oldest_step(self, instrument: int) -> int:
        """Return the step at which the oldest open lot was traded. Raises IndexError without a position."""
        return self._lots[instrument][0].step

    def average_price(self, instrument: int) -> float:
        """Return the open position's average entry price in ticks, excluding fees; 0.0 when flat."""
        held: int = self.positions.item(instrument)
        return self._open_value[instrument] / abs(held) if held else 0.0

    def average_prices(self) -> list[float]:
        each = zip(self._open_value, self.positions.tolist(), strict=True)
        return [value / abs(held) if held else 0.0 for value, held in each]

    def entry_price(self, instrument: int, order_lots: int) -> float:
        """Return `average_price` without the oldest lots that together are less than the quantity step `order_lots`.

        Such a fraction is what a commission has left of an earlier position. No order can sell it, and its price must
        not move the stop of the next position.
        """
        lots = self._lots[instrument]
        if len(lots) < 2 or lots[0].quantity >= order_lots:
            return self.average_price(instrument)
        quantity = value = 0
        for lot in islice(lots, len(lots) - 1):
            if quantity + lot.quantity >= order_lots:
                break
            quantity += lot.quantity
            value += lot.value
        held: int = self.positions.item(instrument)
        return (self._open_value[instrument] - value) / (abs(held) - quantity)

    def prices_or_costs(self, marks: Iterable[int]) -> list[int]:
        """Return `marks`, in ticks, with each 0 replaced by the position's average entry price."""
        return [mark or round(self.average_price(at)) for at, mark in enumerate(marks)]

    def unrealised(self, instrument: int, mark: int) -> int:
        """Return the profit in quanta of closing the position at `mark` ticks, net of entry fees only."""
        held: int = self.positions.item(instrument)
        side = 1 if held > 0 else -1
        return held * mark - side * self._open_value[instrument] - self._open_fees[instrument]

    def unrealised_profits(self, marks: list[int]) -> list[int]:
        each = zip(self.positions.tolist(), marks, self._open_value, self._open_fees, strict=True)
        profits = [held * mark - (value if held > 0 else -value) - fees for held, mark, value, fees in each]
        for at in self.fractions.parts:
            profits[at] += self.fractions.unrealised_quanta(at, marks[at])
        return profits

    def equity(self, marks: NDArray[np.int64]) -> int:
        """Return cash plus the value of all positions at `marks` (int64[n] ticks), exactly, in quanta."""
        cash = self.cash + self.fractions.value_quanta(marks.tolist()) if self.fractions.parts else self.cash
        if len(marks) > _FEW_INSTRUMENTS and float(np.abs(self.positions) @ marks.astype(np.float64)) < _INT64_SUM_MAX:
            return cash + int(self.positions @ marks)
        if len(marks) != len(self._lots):
            raise ValueError(f"portfolio: {len(marks)} prices given for {len(self._lots)} instruments")
        value: int = sum(map(mul, self.positions.tolist(), marks.tolist()))
        return cash + value

    def state_hash(self) -> bytes:
        """Return a 32-byte hash of the cash, the positions, the orders in flight and all booked fills."""
        in_flight = "|".join(
            f"{name},{r.instrument},{r.side},{r.quantity},{r.price}" for name, r in self._reservations.items()
        )
        text = f"{FORMAT}|{self.cash}|{self.positions.tolist()}|{self.realised}|{in_flight}"
        if self.fractions.parts:
            text += f"|{self.fractions.to_row()}"
        return hashlib.sha256(self._chain + text.encode()).digest()

    def to_bytes(self) -> bytes:
        """Encode a checkpoint, from which `from_bytes` restores a portfolio with the same behaviour and hash."""
        state = {
            "format": FORMAT,
            "cash": str(self.cash),
            "starting_cash": str(self.starting_cash),
            "positions": self.positions.tolist(),
            "realised": [str(value) for value in self.realised],
            "fees_paid": str(self.fees_paid),
            "fills_applied": self.fills_applied,
            "duplicates_ignored": self.duplicates_ignored,
            "lots": [[[x.order, x.step, x.quantity, str(x.value), str(x.fee)] for x in lots] for lots in self._lots],
            "seen": [sorted(seen) for seen in self._seen],
            "floor": self._floor,
            "in_flight": [[k, r.instrument, r.side, r.quantity, r.price] for k, r in self._reservations.items()],
            "chain": self._chain,
        }
        if self.fractions.parts:
            state["fractions"] = self.fractions.to_row()
        return bytes(msgpack.packb(state))

    @classmethod
    def from_bytes(cls, data: bytes) -> Portfolio:
        """Undo `to_bytes`. Raises ValueError if the bytes are not a checkpoint of this format."""
        try:
            state: dict[str, Any] = msgpack.unpackb(data)
            if state["format"] != FORMAT:
                raise ValueError(f"unsupported checkpoint format {state['format']}, expected {FORMAT}")
            portfolio = cls(len(state["positions"]), int(state["starting_cash"]))
            portfolio._restore(state)
        except (ValueError, KeyError, TypeError, IndexError, msgpack.UnpackException) as error:
            raise ValueError(f"portfolio checkpoint of {len(data)} bytes cannot be read: {error!r}") from error
        return portfolio

    def _restore(self, state: dict[str, Any]) -> None:
        self.cash = int(state["cash"])
        self.positions[:] = state["positions"]
        self.realised = [int(value) for value in state["realised"]]
        self.fractions = LotFractions.from_row(state.get("fractions", [0]))
        self.fees_paid = int(state["fees_paid"])
        self.fills_applied = state["fills_applied"]
        self.duplicates_ignored = state["duplicates_ignored"]
        self._lots = [deque(_Lot(o, s, q, int(v), int(f)) for o, s, q, v, f in lots) for lots in state["lots"]]
        open_quantity = [sum(lot.quantity for lot in lots) for lots in self._lots]
        if open_quantity != np.abs(self.positions).tolist():
            raise ValueError(
                f"the portfolio is inconsistent: open lots {open_quantity} do not add up to positions "
                f"{self.positions.tolist()}"
            )
        self._open_value = [sum(lot.value for lot in lots) for lots in self._lots]
        self._open_fees = [sum(lot.fee for lot in lots) for lots in self._lots]
        self._seen = [set(ids) for ids in state["seen"]]
        self._floor = list(state["floor"])
        self._chain = state["chain"]
        for name, instrument, side, quantity, price in state["in_flight"]:
            self.reserve(name, instrument, side, quantity, price)


def cash_quanta(amount: float, tick_size: float, lot_size: float) -> int:
    """Convert `amount` of quote currency to the nearest quantum. Raises ValueError unless both sizes are > 0."""
    if not (tick_size > 0 and lot_size > 0):
        raise ValueError(f"tick size {tick_size} and lot size {lot_size} must be positive")
    return round(amount / (tick_size * lot_size))


@dataclass(slots=True)
class TradingResults:
    """The trading results so far, in quanta. They are replicated, so all nodes agree on them, also after a restart.

    `drawdown` depends on when fills arrive, because equity is sampled after each log entry that changes it. It is kept
    in checkpoints, but monitors show the drawdown from `core.node.reporting.results` instead.
    """

    equity_high: int = 0
    drawdown: int = 0
    """Largest fall of equity from an earlier high."""
    drawdown_from: int = 0
    """The equity high from which `drawdown` is measured."""
    turnover: int = 0
    """Total value of all purchases and sales."""
    closed_trades: int = 0
    winning_trades: int = 0
    """Number of closed trades with a profit after fees."""

    def marked(self, equity: int) -> None:
        self.equity_high = max(self.equity_high, equity)
        if self.equity_high - equity > self.drawdown:
            self.drawdown, self.drawdown_from = self.equity_high - equity, self.equity_high

    def traded(self, value: int, closed: Iterable[ClosedTrade]) -> None:
        """Count fills worth `value`, and the trades that they closed."""
        self.turnover += value
        for trade in closed:
            self.closed_trades += 1
            self.winning_trades += trade.profit > 0

    def transferred(self, worth: int) -> None:
        """Add a deposit or withdrawal to `equity_high`, so that the transfer counts as neither gain nor drawdown."""
        self.equity_high += worth

    def to_row(self) -> tuple[int | str, ...]:
        """Return plain values for a snapshot. Amounts are text, because they may exceed 64 bits."""
        money = (self.equity_high, self.drawdown, self.drawdown_from, self.turnover)
        return (*map(str, money), self.closed_trades, self.winning_trades)

    @classmethod
    def from_row(cls, row: Any) -> TradingResults:
        """Undo `to_row`. Raises ValueError or TypeError for invalid values."""
        high, drawdown, fallen_from, turnover, closed, won = map(int, row)
        found = cls(high, drawdown, fallen_from, turnover, closed, won)
        if min(found.drawdown, found.turnover, found.closed_trades) < 0 or found.winning_trades > found.closed_trades:
            raise ValueError("the checkpoint has trading results out of range")
        return found
