"""Computes the loss of a stopped session's last day from that day's fills and transfers. No I/O."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal

from core.model.state.day_equity import scaled_opening_equity
from core.model.state.portfolio import Portfolio
from core.session.store.day_record import DayRecord

ClosesAt = Callable[[int], Mapping[int, int]]
"""Returns the known closes of a step, in ticks by instrument."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DayResult:
    """A session's last equity, and the equity from which its daily loss limit measured."""

    opening_equity: Decimal
    equity: Decimal
    worst_loss: float = 0.0

    def after(self, records: Sequence[DayRecord]) -> DayResult:
        """Return the result with the limit as the nodes left it: reached, or lifted by the latest `resume`."""
        if not records:
            return self
        record = max(records, key=lambda each: (each.resumed_ns, each.worst_loss))
        opening_equity = self.opening_equity * Decimal(record.lifted_share)
        return DayResult(opening_equity=opening_equity, equity=self.equity, worst_loss=record.worst_loss)


def carried_loss(results: Sequence[DayResult], equity: Decimal) -> Decimal:
    """Return the loss that is the same fraction for a new session with `equity` as it was for its predecessors."""
    loss = sum((each.opening_equity - each.equity for each in results), Decimal(0))
    equities = [each.equity for each in results]
    # Sessions on one account may have counted the same cash, so only the bounds of their joint equity are known.
    joint_equity = min(max(equity, *equities), sum(equities))
    return loss * equity / joint_equity if joint_equity > 0 and equity > 0 else loss


@dataclass(slots=True)
class _Changes:
    """What happened to the account between two closes."""

    lots: Counter[int] = field(default_factory=Counter)
    cash_quanta: int = 0
    transferred_lots: Counter[int] = field(default_factory=Counter)
    transferred_cash_quanta: int = 0


class DayBooks:
    """Collects the changes since the close of `midnight_step`. Each has the last step that had closed before it."""

    def __init__(self, midnight_step: int) -> None:
        self.midnight_step = midnight_step
        self._changes: defaultdict[int, _Changes] = defaultdict(_Changes)

    def trade(self, step: int, at: int, *, lots: int, cash_quanta: int) -> None:
        if step >= self.midnight_step:
            self._changes[step].lots[at] += lots
            self._changes[step].cash_quanta += cash_quanta

    def transfer(self, step: int, at: int, *, lots: int, cash_quanta: int) -> None:
        self.trade(step, at, lots=lots, cash_quanta=cash_quanta)
        if step >= self.midnight_step:
            self._changes[step].transferred_lots[at] += lots
            self._changes[step].transferred_cash_quanta += cash_quanta

    def result(
        self,
        final: Portfolio,
        *,
        marks: Mapping[int, int],
        closes_at: ClosesAt,
        inherited_quanta: int,
        quantum: Decimal,
    ) -> DayResult:
        """Replay the day as the nodes measured it. Raises KeyError if a close that it needs is not on record.

        `inherited_quanta` is the opening equity that the session took over for this day, or 0.
        """
        lots = Counter(dict(enumerate(final.positions.tolist())))
        cash = final.cash
        for changes in self._changes.values():
            lots.subtract(changes.lots)
            cash -= changes.cash_quanta
        opening = inherited_quanta or cash + _value(lots, closes_at(self.midnight_step))

        transferred = 0
        for step, changes in sorted(self._changes.items()):
            before = lots.copy()
            lots.update(changes.lots)
            cash += changes.cash_quanta
            if not changes.transferred_lots:
                continue
            closes = closes_at(step)
            transferred += changes.transferred_cash_quanta + _value(changes.transferred_lots, closes)
            # After the last step, and for a symbol without a bar, there is no next close.
            equity = cash + _value(lots, {**marks, **closes, **closes_at(step + 1)})
            if equity > 0:
                last_equity = cash - changes.cash_quanta + _value(before, {**marks, **closes})
                opening = scaled_opening_equity(
                    opening, transferred, equity=equity, cash=cash, last_equity=last_equity or None
                )
                transferred = 0
        # A withdrawal that emptied the account is left out, because it would leave no fraction.
        equity = cash + _value(lots, marks) - transferred
        return DayResult(opening_equity=opening * quantum, equity=equity * quantum)


def _value(lots: Mapping[int, int], prices: Mapping[int, int]) -> int:
    return sum(held * prices[at] for at, held in lots.items() if held)
