"""The figures by which a trader judges round trips and an equity curve, with their JSON fields and their labels."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from math import expm1, fsum, log
from typing import Any, Final

import numpy as np
from numpy.typing import ArrayLike

from core.model.equity import drawdowns
from core.model.text.formats import format_amount
from core.observe.ledger.round_trips import RoundTrip

ANNUAL_DAYS_MIN: Final = 90
"""The shortest period whose return is annualised. A good week would otherwise promise thousands of per cent."""
_DAY_NS: Final = 86_400 * 10**9
_YEAR_DAYS: Final = 365.25


@dataclass(frozen=True, slots=True)
class TripResults:
    """The results of some round trips, after fees. A figure that has no trips to come from is None."""

    count: int
    wins: int
    losses: int
    won: float
    """The total profit of the winners."""
    lost: float
    """The total profit of the losers, which is negative or 0."""

    @classmethod
    def of(cls, profits: list[float]) -> TripResults:
        wins = [profit for profit in profits if profit > 0.0]
        losses = [profit for profit in profits if profit < 0.0]
        return cls(count=len(profits), wins=len(wins), losses=len(losses), won=fsum(wins), lost=fsum(losses))

    @property
    def profit(self) -> float:
        return self.won + self.lost

    @property
    def win_rate(self) -> float | None:
        return self.wins / self.count if self.count else None

    @property
    def profit_factor(self) -> float | None:
        """What the winners won for each unit that the losers lost."""
        return self.won / -self.lost if self.losses else None

    @property
    def average_win(self) -> float | None:
        return self.won / self.wins if self.wins else None

    @property
    def average_loss(self) -> float | None:
        return self.lost / self.losses if self.losses else None


@dataclass(frozen=True, slots=True)
class CurveResults:
    """The results of an equity curve. Deposits and withdrawals change none of them."""

    annual_return: float | None
    """The compound return per year; None for less than `ANNUAL_DAYS_MIN`, or if all equity was lost."""
    days: float
    max_drawdown: float
    """The largest fall from an earlier high, as a positive fraction."""
    max_drawdown_amount: float
    """The money that was lost in that fall."""


def curve_results(times_ns: ArrayLike, equity: ArrayLike, transferred: ArrayLike = 0.0) -> CurveResults:
    """Return the results of an equity curve, which has at least one value.

    `transferred` is the net sum of all transfers that each value of `equity` includes. Returns are time-weighted.
    """
    times = np.asarray(times_ns, np.int64)
    values = np.asarray(equity, np.float64)
    net = values - np.asarray(transferred, np.float64)
    growth = net
    if np.any(transferred):
        returns = np.divide(np.diff(net), values[:-1], out=np.zeros(len(net) - 1), where=values[:-1] > 0.0)
        growth = np.append(1.0, np.cumprod(1.0 + returns))
    falls = drawdowns(growth)
    low = int(falls.argmax())
    high = int(growth[: low + 1].argmax())
    days = int(times[-1] - times[0]) / _DAY_NS
    annual_return = None
    if days >= ANNUAL_DAYS_MIN and growth.min() > 0.0:
        annual_return = expm1(log(growth[-1] / growth[0]) * _YEAR_DAYS / days)
    return CurveResults(
        annual_return=annual_return,
        days=days,
        max_drawdown=float(falls[low]),
        max_drawdown_amount=float(net[high] - net[low]),
    )


@dataclass(frozen=True, slots=True)
class TradeStatistics:
    trips: TripResults
    by_exit_reason: dict[str, TripResults]
    """The most frequent reason comes first."""
    curve: CurveResults

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON fields that `backtest` and `pnl` share."""
        return {
            "annual_return": self.curve.annual_return,
            "max_drawdown": self.curve.max_drawdown,
            "round_trips": self.trips.count,
            "winning_round_trips": self.trips.wins,
            "profit_factor": self.trips.profit_factor,
            "average_win": self.trips.average_win,
            "average_loss": self.trips.average_loss,
            "by_exit_reason": {
                reason: {"round_trips": each.count, "winning_round_trips": each.wins, "profit": each.profit}
                for reason, each in self.by_exit_reason.items()
            },
        }

    @property
    def annual_return_text(self) -> str:
        if self.curve.days < ANNUAL_DAYS_MIN:
            return f"– (under {ANNUAL_DAYS_MIN} days)"
        return "–" if self.curve.annual_return is None else f"{self.curve.annual_return:+,.2%}"

    @property
    def profit_factor_text(self) -> str:
        return "–" if self.trips.profit_factor is None else f"{self.trips.profit_factor:,.2f}"

    def trip_rows(self, account: float) -> list[tuple[str, str]]:
        """Return a label and a text for each figure of the trips. `account` is the equity, which sets the decimals."""
        trips = self.trips

        def money(amount: float | None) -> str:
            return "–" if amount is None else format_amount(amount, account, signed=True)

        rows = [
            ("winning / all round trips", f"{trips.wins:,} / {trips.count:,}"),
            ("profit factor", self.profit_factor_text),
            ("average win", money(trips.average_win)),
            ("average loss", money(trips.average_loss)),
        ]
        for reason, each in self.by_exit_reason.items():
            rows.append((f"exit by {reason}: {each.wins:,} of {each.count:,} won", money(each.profit)))
        return rows


def trade_statistics(trips: Iterable[RoundTrip], curve: CurveResults) -> TradeStatistics:
    profits: defaultdict[str, list[float]] = defaultdict(list)
    for trip in trips:
        profits[trip.exit_reason].append(trip.profit)
    reasons = sorted(profits, key=lambda reason: (-len(profits[reason]), reason))
    return TradeStatistics(
        trips=TripResults.of([profit for each in profits.values() for profit in each]),
        by_exit_reason={reason: TripResults.of(profits[reason]) for reason in reasons},
        curve=curve,
    )
