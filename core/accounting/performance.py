"""Computes the result of a session's trading from the venue's records: profit, drawdown, turnover and slippage.

Money is exact, in cash quanta (one lot at one tick). Realised profit by FIFO comes from `core.state.portfolio`, and is
after the fees of both trades. Realised profit by average cost is before fees, because it has fractions of a quantum.
Slippage is measured against the mid price at the market step on which the order was decided, or against the
trigger of a stop order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from fractions import Fraction

import numpy as np
from numpy.typing import NDArray

from core.analysis.equity import largest_drawdown
from core.state.portfolio import ClosedTrade, Fill, Portfolio
from core.venue.events import AccountOpened, OrderAccepted, StepAdvanced, Traded, VenueEvent


@dataclass(frozen=True, slots=True)
class InstrumentPerformance:
    """The trading result of one instrument; money is in quanta."""

    position_lots: int
    average_cost_ticks: float
    """Average cost of the open position; 0.0 when flat."""
    realised_fifo: int
    """Realised profit by FIFO, after entry and exit fees."""
    realised_average_cost: Fraction
    """Realised profit by average cost, before fees."""
    unrealised: int
    """Unrealised profit at the last close, after entry fees."""
    fees: int
    turnover: int
    """Total value of purchases and sales."""
    slippage: int
    """Amount paid beyond the mid price at decision time; negative is a gain."""
    entry_ticks: float = 0.0
    """Average price of the lots that are still open by FIFO, from which `unrealised` and stops are measured."""


@dataclass(frozen=True, slots=True)
class Commission:
    """The fees paid in one asset, as maker or as taker; exchanges charge takers more."""

    asset: str
    is_maker: bool
    amount: float
    """The fees in units of `asset`."""
    quanta: int
    """The value of the fees in quanta."""
    turnover: int
    """Value of the trades on which this fee was paid, in quanta."""


Quote = Callable[[int, int, int], float]
"""A function from step, instrument and close to the mid price at that step; prices are in ticks."""


@dataclass(frozen=True, slots=True)
class MarketClose:
    """The account at the close of one market step, before that step's orders execute. Money is in quanta."""

    step: int
    equity: int
    exposure: int
    """Absolute value of all positions, long and short."""
    fees: int
    """Cumulative fees up to this step; `turnover` is cumulative too."""
    turnover: int


@dataclass(frozen=True, slots=True)
class Transfer:
    """A change of the account that none of the swarm's orders caused."""

    step: int
    instrument: int
    lots: int
    cash_quanta: int
    price_ticks: int = 0
    """The price of a `PRICED_TRANSFER`. With 0, the lots are valued at the close of `step`."""
    is_result: bool = False
    """True if the cash is the profit or loss of trades by hand."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StopTrade:
    """The fills of one stop order. `step` and `time_ms` are those of the last fill, and `value` is in quanta."""

    order: str
    instrument: int
    side: int
    trigger_ticks: int
    lots: int
    value: int
    step: int
    time_ms: int


@dataclass(frozen=True, slots=True)
class EveryStep:
    """The closing prices needed to value the account at every step. Venue events cover only steps with an order."""

    closes_of: Callable[[int], NDArray[np.int64]]
    """Returns each instrument's closing price at a step, in ticks."""
    last: int = -1
    """The last step that was traded. If an order has a later step, that step is used instead."""
    order_delay_steps: int = 0
    """Steps between an order's decision and its events: 1 for paper orders, which fill during the next live bar."""


@dataclass(frozen=True, slots=True)
class Performance:
    """The trading result of a whole account; money is in quanta."""

    instruments: tuple[InstrumentPerformance, ...]
    starting_cash: int
    cash: int
    equity: int
    """Equity at the last close."""
    drawdown: int
    """The size in quanta of the largest relative fall of equity from an earlier high, measured at closes."""
    drawdown_fraction: float
    """`drawdown` as a fraction of the high from which equity fell."""
    closed_trades: int
    winning_trades: int
    """Number of closed trades with a profit after fees."""
    paid: tuple[tuple[int, int], tuple[int, int]] = ((0, 0), (0, 0))
    """(fees, turnover) in quanta, first as taker and then as maker."""
    closes: tuple[MarketClose, ...] = ()
    """The equity curve (`core.analysis.equity`); filled only if `performance` was given `EveryStep`.

    The final element shows the account after the last step's orders, at that step's prices, and is numbered one step
    later.
    """
    step: int = 0
    """The step at whose close open positions are valued."""
    transfers: int = 0
    """Number of transfers, which are neither profit nor loss."""
    transferred: int = 0
    """Net value of the transfers. `starting_cash` and `equity` include it; `closes` and `drawdown` do not."""
    rounding: int = 0
    """Net cost of the fractions of a lot or tick that an exchange traded, and that the books cannot hold. It lowers
    profit and is part of the fees of `paid`, but not of those of `instruments` and `closes`."""
    stop_trades: tuple[StopTrade, ...] = ()

    @property
    def hit_rate(self) -> float:
        """The fraction of closed trades that made a profit; 0.0 if none closed."""
        return self.winning_trades / self.closed_trades if self.closed_trades else 0.0

    @property
    def turnover(self) -> int:
        return sum(row.turnover for row in self.instruments)

    @property
    def slippage_bps(self) -> float:
        """Slippage in basis points of the traded value; 0.0 if nothing traded."""
        return sum(row.slippage for row in self.instruments) / self.turnover * 1e4 if self.turnover else 0.0


class AverageCost:
    """One instrument's position at average cost; profit is realised against the average, before fees."""

    def __init__(self) -> None:
        self.lots = 0
        self.value = Fraction(0)
        """Cost of the open position in quanta; positive for both long and short."""
        self.realised = Fraction(0)

    def trade(self, side: int, lots: int, price: int) -> None:
        """Book a fill: `side` is 1 to buy or -1 to sell, `lots` is positive, and `price` is in ticks."""
        closing = min(lots, abs(self.lots)) if self.lots * side < 0 else 0
        if closing:
            cost = self.value * closing / abs(self.lots)
            self.realised += -side * (closing * price - cost)
            self.value -= cost
            self.lots += side * closing
        if lots > closing:
            self.lots += side * (lots - closing)
            self.value += (lots - closing) * price


def performance(
    events: Iterable[VenueEvent | Transfer],
    owner: int,
    instruments: int,
    quote: Quote = lambda step, instrument, close: close,
    start: Portfolio | None = None,
    steps: EveryStep | None = None,
) -> Performance:
    """Replay a venue's events for the account `owner`, and return its result.

    `start` is the starting portfolio, if it held more than cash. Raises ValueError if the account was never opened.
    """
    replay: _Replay | None = None
    for event in events:
        if isinstance(event, AccountOpened) and event.owner == owner:
            replay = _Replay(start or Portfolio(instruments, event.cash_quanta), quote, steps)
        elif replay is not None:
            replay.take(event, owner)
        elif isinstance(event, StepAdvanced):
            raise ValueError(
                "the venue's journal is inconsistent: it has a market event from before the account was opened"
            )
    if replay is None:
        raise ValueError(f"the venue's journal shows that account {owner} was never opened")
    return replay.result()


class _Replay:
    def __init__(self, portfolio: Portfolio, quote: Quote, steps: EveryStep | None) -> None:
        self._steps = steps
        self._marks: list[MarketClose] = []
        instruments, cash = portfolio.instruments, portfolio.starting_cash
        self._portfolio, self._quote = portfolio, quote
        self._average = [AverageCost() for _ in range(instruments)]
        for at, average in enumerate(self._average):
            if held := int(portfolio.positions[at]):
                average.trade(1 if held > 0 else -1, abs(held), round(portfolio.average_price(at)))
        self._paid = [[0, 0], [0, 0]]
        self._fees, self._turnover = ([0] * instruments for _ in range(2))
        self._slippage = [0.0] * instruments
        self._orders: dict[int, OrderAccepted] = {}
        self._decided_at: dict[int, float] = {}
        self._closes: tuple[int, ...] = (0,) * instruments
        self._closed: list[ClosedTrade] = []
        self._stop_trades: dict[str, StopTrade] = {}
        self._step = 0
        self._order_step = -1
        """The step of the latest order. An exit before the first live bar has step -1."""
        self._transfers = self._transferred = 0
        self._named_equity = [cash]
        """Equity at the steps that appear in the events; this is the equity curve if `steps` is None."""

    def take(self, event: VenueEvent | Transfer, owner: int) -> None:
        if isinstance(event, Transfer):
            self._transfer(event)
        elif isinstance(event, StepAdvanced):
            self._mark()
            self._step, self._closes = event.step, event.closes
            self._mark()
        elif isinstance(event, OrderAccepted) and event.owner == owner:
            if self._steps is not None:
                self._order_step = max(self._order_step, event.step - self._steps.order_delay_steps)
                self._follow(self._steps, self._order_step)
            self._orders[event.order_id] = event
            close = self._closes[event.instrument]
            self._decided_at[event.order_id] = event.trigger_ticks or self._quote(event.step, event.instrument, close)
        elif isinstance(event, Traded) and event.order_id in self._orders:
            self._trade(event, self._orders[event.order_id])

    def _transfer(self, transfer: Transfer) -> None:
        at, lots, price = transfer.instrument, transfer.lots, self._closes[transfer.instrument]
        if self._steps is not None:
            self._follow(self._steps, transfer.step)
            price = int(self._steps.closes_of(transfer.step)[at])
        if transfer.is_result:
            self._portfolio.realise(at, transfer.cash_quanta)
            self._average[at].realised += transfer.cash_quanta
            return
        price = transfer.price_ticks or price
        self._transferred += self._portfolio.transfer(at, lots, transfer.cash_quanta, max(price, 1))
        if not transfer.price_ticks:  # A priced transfer has a second report, which counts for both.
            self._transfers += 1
        if lots:
            self._average[at].trade(1 if lots > 0 else -1, abs(lots), max(price, 1))

    def _follow(self, steps: EveryStep, last: int) -> None:
        """Extend the equity curve up to and including step `last`."""
        for step in range(len(self._marks), last + 1):
            self._add_close(step, steps.closes_of(step))

    def _add_close(self, step: int, closes: NDArray[np.int64]) -> None:
        exposure = int(np.abs(self._portfolio.positions * closes).sum())
        equity = self._portfolio.equity(closes) - self._transferred
        self._marks.append(MarketClose(step, equity, exposure, sum(self._fees), sum(self._turnover)))

    def _note_stop_fill(self, trade: Traded, order: OrderAccepted) -> None:
        """Value the account at the closes that passed while a stop order rested, and add up the order's fills."""
        if self._steps is not None:
            self._order_step = max(self._order_step, self._step - self._steps.order_delay_steps)
            self._follow(self._steps, self._step - 1)
        before = self._stop_trades.get(order.client_order_id)
        self._stop_trades[order.client_order_id] = StopTrade(
            order=order.client_order_id,
            instrument=order.instrument,
            side=order.side,
            trigger_ticks=order.trigger_ticks,
            lots=trade.quantity_lots + (0 if before is None else before.lots),
            value=trade.quantity_lots * trade.price_ticks + (0 if before is None else before.value),
            step=self._step,
            time_ms=trade.time_ms,
        )

    def _trade(self, trade: Traded, order: OrderAccepted) -> None:
        if order.trigger_ticks:
            self._note_stop_fill(trade, order)
        i, side, lots, price = order.instrument, order.side, trade.quantity_lots, trade.price_ticks
        name = order.client_order_id
        fill = Fill(name, trade.trade_id, i, side, lots, price, trade.fee_quanta, order.step)
        self._closed += self._portfolio.apply([fill])
        self._average[i].trade(side, lots, price)
        self._fees[i] += trade.fee_quanta
        self._turnover[i] += lots * price
        paid = self._paid[trade.is_maker]
        paid[0], paid[1] = paid[0] + trade.fee_quanta, paid[1] + lots * price
        self._slippage[i] += side * lots * (price - self._decided_at[order.order_id])

    def _equity(self) -> int:
        return self._portfolio.equity(np.array(self._closes, np.int64))

    def _mark(self) -> None:
        if self._steps is None and any(self._closes):
            self._named_equity.append(self._equity() - self._transferred)

    def result(self) -> Performance:
        self._mark()
        if self._steps is not None:
            self._step = max(self._order_step, self._steps.last, 0)
            self._follow(self._steps, self._step)
            closes = self._steps.closes_of(self._step)
            self._add_close(self._step + 1, closes)
            self._closes = tuple(closes.tolist())
        drawdown = largest_drawdown([close.equity for close in self._marks] or self._named_equity)
        portfolio = self._portfolio
        rows = tuple(
            InstrumentPerformance(
                position_lots=int(portfolio.positions[i]),
                average_cost_ticks=float(average.value / abs(average.lots)) if average.lots else 0.0,
                realised_fifo=portfolio.realised[i],
                realised_average_cost=average.realised,
                unrealised=portfolio.unrealised(i, self._closes[i]),
                fees=self._fees[i],
                turnover=self._turnover[i],
                slippage=round(self._slippage[i]),
                entry_ticks=portfolio.average_price(i),
            )
            for i, average in enumerate(self._average)
        )
        return Performance(
            instruments=rows,
            starting_cash=portfolio.starting_cash,
            cash=portfolio.cash,
            equity=self._equity(),
            drawdown=round(drawdown.amount),
            drawdown_fraction=drawdown.fraction,
            closed_trades=len(self._closed),
            winning_trades=sum(trade.profit > 0 for trade in self._closed),
            step=self._step,
            transfers=self._transfers,
            transferred=self._transferred,
            closes=tuple(self._marks),
            stop_trades=tuple(self._stop_trades.values()),
            paid=((self._paid[0][0], self._paid[0][1]), (self._paid[1][0], self._paid[1][1])),
        )
