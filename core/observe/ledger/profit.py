"""Computes a session's equity curve, and tests whether another session earned more over the same steps.

Profits are compared step by step, so that moves of the whole market cancel. The interval of the mean difference comes
from a circular block bootstrap, because the profits of consecutive steps are not independent.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from core.model.equity import drawdowns, sharpe_ratio
from core.observe.analysis.bootstrap import block_length, quotient_intervals
from core.observe.analysis.designs import student_t_quantile
from core.session.store import Session, SessionError
from core.session.store.market import market_spec

if TYPE_CHECKING:
    from core.observe.ledger.totals import Ledger

STEPS_MIN = 30
SEED = 1
NORMAL_QUANTILE = 1.96


@dataclass(frozen=True, slots=True, eq=False)
class EquityCurve:
    """The equity curve of a session. Each array has one value per market step; money is in the quote currency."""

    name: str
    market: str
    steps: NDArray[np.int64]
    equity: NDArray[np.float64]
    exposure: NDArray[np.float64]
    """Absolute value of all positions, long and short."""
    fees: NDArray[np.float64]
    """Cumulative fees up to each step; `turnover` is cumulative too."""
    turnover: NDArray[np.float64]
    steps_per_year: float
    starting_equity: float | None = None
    """Cash plus starting holdings at their value when the session began; if None, the first value of `equity`."""
    starting_high: float = 0.0
    """The highest equity before the first step: on a live market, `starting_equity`."""

    @property
    def drawdown(self) -> NDArray[np.float64]:
        """The fraction by which equity is below its highest value so far, at each step."""
        return drawdowns(np.append(self.starting_high, self.equity))[1:]

    @property
    def sharpe_ratio(self) -> float:
        """The annualised Sharpe ratio, with no risk-free rate; 0 if equity never moved."""
        return sharpe_ratio(self.equity, self.steps_per_year)

    @property
    def sharpe_ratio_told(self) -> str:
        """The Sharpe ratio for display; a dash if there is less than a month of data to annualise."""
        return f"{self.sharpe_ratio:.2f}" if len(self.steps) >= self.steps_per_year / 12 else "–"

    def at(self, steps: NDArray[np.int64]) -> EquityCurve:
        """Return the curve at `steps` only, with fees and turnover counted from the first of them."""
        rows = np.searchsorted(self.steps, steps)
        fees, turnover = self.fees[rows], self.turnover[rows]
        return replace(
            self,
            steps=steps,
            equity=self.equity[rows],
            exposure=self.exposure[rows],
            fees=fees - fees[0],
            turnover=turnover - turnover[0],
            starting_equity=None,
            starting_high=0.0,
        )

    @property
    def time_in_market(self) -> float:
        """Share of the steps that ended with a position."""
        return float((self.exposure > 0.0).mean())


def equity_curve(session: Session, ledger: Ledger | None = None) -> EquityCurve:
    """Compute the equity curve of one session, without its transfers. Raises SessionError if nothing was traded.

    `ledger` saves reading the trades again. It must hold no other session.
    """
    # A backtest uses this module's types, and must not wait for the imports of the recorder and the gateway.
    from core.observe.ledger.totals import Ledger, rows_of
    from core.observe.ledger.trading_record import read_record
    from core.session.genesis import starting_portfolio
    from core.session.store.takeover import read_opening

    if ledger is None:
        ledger = Ledger([read_record(session, {})])
    (record,) = ledger.records
    history = ledger.history
    fills = ledger.fills
    rows = rows_of(fills, record.closes)
    count = len(history.equity)
    settings = session.settings()
    spec = market_spec(session, settings)
    starting_equity = float(ledger.first_equity)
    if marks := read_opening(session).marks:  # What inherited positions had gained belongs to earlier sessions.
        start = starting_portfolio(settings, spec)
        starting_equity = start.equity(np.array(start.prices_or_costs(marks))) * spec.quantum
    return EquityCurve(
        name=session.directory.name,
        market=settings.market or settings.data,
        steps=record.closes.steps,
        equity=history.equity - history.transferred,
        exposure=history.exposure,
        fees=np.bincount(rows, [float(each.fee) for each in fills], count).cumsum(),
        turnover=np.bincount(rows, [float(abs(each.quantity) * each.price) for each in fills], count).cumsum(),
        steps_per_year=spec.annualisation,
        starting_equity=starting_equity,
        starting_high=starting_equity if spec.is_live else 0.0,
    )


class ProfitVerdict(StrEnum):
    FIRST = "the first earned more"
    SECOND = "the second earned more"
    CANNOT_TELL = "cannot tell"


@dataclass(frozen=True, slots=True)
class ProfitDifference:
    """The profits of two sessions over the steps that both traded, in the quote currency.
    `low` and `high` are the 95 % confidence interval of `second - first`."""

    steps: int
    first: float
    second: float
    low: float
    high: float

    @property
    def difference(self) -> float:
        return self.second - self.first

    @property
    def verdict(self) -> ProfitVerdict:
        if self.low > 0.0:
            return ProfitVerdict.SECOND
        return ProfitVerdict.FIRST if self.high < 0.0 else ProfitVerdict.CANNOT_TELL


def profit_difference(first: EquityCurve, second: EquityCurve) -> ProfitDifference:
    """Compare two sessions' profits. Raises SessionError for different markets, or 30 or fewer common steps."""
    if first.market != second.market:
        raise SessionError(
            f"{first.name} traded {first.market} and {second.name} traded {second.market}: profits can only be"
            " compared on the same market"
        )
    common, mine, theirs = np.intersect1d(first.steps, second.steps, return_indices=True)
    if len(common) <= STEPS_MIN:
        raise SessionError(
            f"only {len(common)} steps were traded by both sessions; a comparison needs at least {STEPS_MIN + 1}"
        )
    profits = np.diff(first.equity[mine]), np.diff(second.equity[theirs])
    difference = profits[1] - profits[0]
    n = len(difference)
    low, high = quotient_intervals(difference[:, None], np.ones(n), SEED)
    # The bootstrap is too narrow for a few blocks, so widen it as Student's t widens a normal interval.
    blocks = n // block_length(n)
    widening = (blocks / (blocks - 1)) ** 0.5 * student_t_quantile(0.975, blocks - 1) / NORMAL_QUANTILE
    total = difference.sum()
    return ProfitDifference(
        steps=n,
        first=float(profits[0].sum()),
        second=float(profits[1].sum()),
        low=float(total + widening * (low[0] * n - total)),
        high=float(total + widening * (high[0] * n - total)),
    )
