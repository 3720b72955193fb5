"""Prices and a strategy whose orders are known in advance, and an oracle that judges the exchange's record.

Four instruments pass through four phases, each a bar after the previous instrument. From bar 2 on, every bar therefore
has an entry, a position to hold, an exit and an instrument to stay out of. Nothing is imported from the product.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum, StrEnum
from functools import partial
from random import Random

from tests.support.chaos.judge import Account, Order

ASSETS = ("AAA", "BBB", "CCC", "DDD")
BAR_S = 3_600
EXIT_WITHIN_S = 60.0
SIZE = 0.1
SIZE_TOLERANCE = 0.002
"""The share of a position by which the expected costs, or the last digits of the strategy's numbers, may change it."""
TICKS_PER_UNIT = 100
USUAL_TICKS = 10_000
NOISE_TICKS = 30
STOP_FRACTION = 0.015
JUMP_TICKS = 300
LIMIT_OFFSET = 0.002
PRICE_BAND = 0.01
REPEATED_AFTER_S = 0.25
"""From then on, the gateway may price an unfinished order itself, within the band."""

UNASKED = "the strategy did not ask for"
TWICE = "more than one order"
LATE_EXIT = "no exit within a minute"
LATE_ENTRY = "the entry is more than one bar late"

_REMEMBERING = """\
    memory = remembered([{size}, np.arange(4), -1])

    def signals(self, market):
        ones = np.ones(len(market))
        size, delays, _ = self.memory
        self.memory[2] = market.step
        return {returns}
"""


class Phase(IntEnum):
    ENTER = 0
    HOLD = 1
    EXIT = 2
    FLAT = 3

    @classmethod
    def of(cls, instrument: int, bar: int) -> Phase:
        return cls.FLAT if bar < instrument else cls((bar - instrument) % len(cls))


class Exit(StrEnum):
    """What closes the positions."""

    SIGNAL = "signal"
    STOP_LOSS = "stop_loss"
    TAKE_PROFIT = "take_profit"
    TRAILING_STOP = "trailing_stop"


@dataclass(frozen=True, kw_only=True)
class Script:
    seed: int
    has_weights: bool
    exit: Exit
    remembers: bool = False

    @property
    def returns(self) -> str:
        """The strategy's expression, for `rig.trading`."""
        return self._expression(age="(market.step - np.arange(4))", size=str(SIZE))

    @property
    def members(self) -> str:
        """The body of a class that sends the same orders, but takes their terms from a remembered value."""
        return _REMEMBERING.format(size=SIZE, returns=self._expression(age="(market.step - delays)", size="size"))

    def _expression(self, *, age: str, size: str) -> str:
        last_phase = Phase.HOLD if self.exit is Exit.SIGNAL else Phase.EXIT
        signals = f"ones * ({age} >= 0) * ({age} % 4 <= {last_phase.value})"
        stop = "" if self.exit is Exit.SIGNAL else f", {self.exit}={STOP_FRACTION}, within_bar=False"
        if self.has_weights:
            return f"Weights({size} * {signals}{stop})"
        return f"Targets({signals}, sizes={size}, rebalance=False{stop})"

    @property
    def closes(self) -> dict[str, Callable[[int], float]]:
        return {asset: partial(self._close, at) for at, asset in enumerate(ASSETS)}

    def close_ticks(self, instrument: int, bar: int) -> int:
        if bar < 0:
            return USUAL_TICKS + bar % 2
        ticks = USUAL_TICKS + Random(f"{self.seed} {instrument} {bar}").randint(-NOISE_TICKS, NOISE_TICKS)
        if Phase.of(instrument, bar) is not Phase.EXIT:
            return ticks
        return ticks + JUMP_TICKS if self.exit is Exit.TAKE_PROFIT else ticks - JUMP_TICKS

    def _close(self, instrument: int, bar: int) -> float:
        return self.close_ticks(instrument, bar) / TICKS_PER_UNIT


@dataclass(frozen=True, kw_only=True)
class ScriptOracle:
    script: Script
    first_close_s: float
    orders: Sequence[Order]
    accounts: Sequence[Account]

    def wrong_orders(self, bar: int) -> Iterator[str]:
        """Describe the orders after a bar's close that the exchange should not have received."""
        for at, asset in enumerate(ASSETS):
            orders = [each for each in self.orders if each.instrument == at and self._bar_of(each) == bar]
            if len(orders) > 1:
                yield f"bar {bar}, {asset}: {TWICE}: {orders}"
            elif orders and not self._is_asked_for(orders[0], bar):
                yield f"bar {bar}, {asset}: {UNASKED} {orders[0]}"

    def late_orders(self, bar: int) -> Iterator[str]:
        """Describe the orders that the exchange should have received by the end of a bar."""
        for at, asset in enumerate(ASSETS):
            phase = Phase.of(at, bar)
            if phase is Phase.EXIT and self._held(at, self._close_s(bar) + EXIT_WITHIN_S):
                yield f"bar {bar}, {asset}: {LATE_EXIT}"
            if phase is Phase.HOLD and not self._held(at, self._close_s(bar + 1)):
                yield f"bar {bar}, {asset}: {LATE_ENTRY}"

    def is_complete(self, bar: int) -> bool:
        """Return whether the account holds exactly the instruments that the strategy wants after a bar."""
        end_s = self._close_s(bar + 1)
        return all(bool(self._held(at, end_s)) == (Phase.of(at, bar) <= Phase.HOLD) for at in range(len(ASSETS)))

    def _is_asked_for(self, order: Order, bar: int) -> bool:
        at = order.instrument
        if not self._has_right_price(order, bar):
            return False
        before = self._held(at, self._close_s(bar))
        after = before + order.side * order.lots
        phase = Phase.of(at, bar)
        if phase >= Phase.EXIT:
            return after == 0
        if phase is Phase.ENTER or self.script.has_weights:  # Some weight changes at every bar, which rebalances all.
            return after in self._full_lots(at, bar)
        return before == 0 and after in (*self._full_lots(at, bar - 1), *self._full_lots(at, bar))

    def _has_right_price(self, order: Order, bar: int) -> bool:
        close_ticks = self.script.close_ticks(order.instrument, bar)
        offset_ticks = order.side * (order.price_ticks - close_ticks)
        if order.time_s >= self._close_s(bar) + REPEATED_AFTER_S:
            return 0 < offset_ticks <= PRICE_BAND * close_ticks
        return abs(offset_ticks - LIMIT_OFFSET * close_ticks) <= 1

    def _full_lots(self, instrument: int, bar: int) -> range:
        close_s = self._close_s(bar)
        values = [self._held(at, close_s) * self.script.close_ticks(at, bar) for at in range(len(ASSETS))]
        equity = self._account(close_s).cash + sum(values)
        lots = SIZE * equity / self.script.close_ticks(instrument, bar)
        return range(int(lots * (1 - SIZE_TOLERANCE)), int(lots * (1 + SIZE_TOLERANCE)) + 1)

    def _account(self, time_s: float) -> Account:
        return next(each for each in reversed(self.accounts) if each.time_s < time_s)

    def _held(self, instrument: int, time_s: float) -> int:
        return self._account(time_s).positions_e8[instrument] // 10**8

    def _close_s(self, bar: int) -> float:
        return self.first_close_s + bar * BAR_S

    def _bar_of(self, order: Order) -> int:
        return int((order.time_s - self.first_close_s) // BAR_S)
