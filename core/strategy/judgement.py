"""Judges another node's proposals with this node's strategies, memory and local risk checks.

Every voting node judges each proposal and may veto it with a reason; f + 1 vetoes deny the proposal. The risk checks
add to the replicated limits and use this node's clock and feed. The daily loss is measured in market time, as is the
order rate on a recording. An order that only reduces a position is exempt from all but the clock check.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from operator import mul
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.model.proposals import OPINION_DTYPE, PROPOSAL_DTYPE, ProposalRow, Veto, unpack_proposals
from core.model.state.day_equity import scaled_opening_equity
from core.model.state.limits import Limits, check, is_reduction
from core.model.state.portfolio import Portfolio
from core.strategy.agents import price_votes, situation_vectors
from core.strategy.decide import DecisionConfig, combine
from core.strategy.inputs import AgentInputs
from core.strategy.memory.bank import ReasoningBank, record_of_side, verdict
from core.strategy.plan.books import Account, Books, books_at
from core.strategy.risk import is_far_below, value_at_risk_or_floor
from kernels.step.weighing import form_opinions

_DAY_NS: Final = 86_400_000_000_000
_SECOND_NS: Final = 1_000_000_000
_EVIDENCE_MIN: Final = 4.0
"""Minimum sum of similarities of past trades on the proposed side for a memory veto."""
_OUTCOME_MAX: Final = -0.75
"""The memory vetoes if similar trades' mean outcome is at most this: -1 is a large loss, +1 a large profit."""
_HOLD_BELOW: Final = 0.05
"""This node's opinion is HOLD if the absolute weighted vote is below this."""
_STALE_DATA: Final = Veto.STALE_DATA.value


def judge(
    proposals: NDArray[Any],
    feed_step: int,
    inputs: AgentInputs,
    marks: NDArray[np.int64],
    portfolio: Portfolio | Account,
    limits: Limits,
    memory: ReasoningBank | None,
    decision: DecisionConfig | None = None,
    votes: NDArray[np.float64] | None = None,
    weights: NDArray[np.float64] | None = None,
    situations: NDArray[np.float32] | None = None,
) -> NDArray[Any]:
    """Return this node's opinion of each row of `proposals`, OPINION_DTYPE[rows].

    An opinion's side and confidence come from this node's strategies, weighted by its memory. Its veto is the first
    that applies: the feed is at another step; the order breaks a limit or is priced too far from this node's marks;
    similar past trades lost money. Memory never vetoes an order that reduces a position.

    `feed_step`, `inputs` and `marks` describe the newest step of this node's feed. `votes`, float64[n, k], and
    `weights`, float64[k], come from its k agents; the default is the built-in agents that need only prices.
    `situations` are the inputs' `situation_vectors`, if already computed. Raises TypeError unless `proposals` has
    PROPOSAL_DTYPE.
    """
    decision = decision or DecisionConfig()
    if proposals.dtype != PROPOSAL_DTYPE:
        raise TypeError(f"judge(): `proposals` must have the dtype PROPOSAL_DTYPE, not {proposals.dtype}")
    opinions = np.zeros(len(proposals), OPINION_DTYPE)
    steps = opinions["step"] = proposals["step"]
    instruments = opinions["instrument"] = proposals["instrument"]
    sides, vetoes, is_fresh = proposals["side"], opinions["veto"], steps == feed_step
    vetoes[:] = check(proposals, portfolio, marks, limits)
    # `check` has vetoed unknown instruments; map them to index 0 to keep the lookups in range.
    instruments = instruments * (instruments < len(marks))
    votes = (price_votes(inputs) if votes is None else votes).take(instruments, 0)
    multipliers = np.empty(votes.shape)
    multipliers[:] = 1.0 if weights is None else weights
    # A HOLD changes nothing, so search the memory only for orders.
    orders = (sides * is_fresh).nonzero()[0]
    if memory is not None and len(orders) and len(memory):
        rows, side = instruments[orders], sides[orders]
        seen = (situation_vectors(inputs) if situations is None else situations).take(rows, 0)
        trajectories = memory.trajectory_lookup(*memory.vector_search(seen))
        multipliers[orders] *= verdict(trajectories)[:, : votes.shape[1]]
        outcome, evidence = record_of_side(trajectories, side)
        if min(outcome.tolist()) <= _OUTCOME_MAX:
            bad = (outcome <= _OUTCOME_MAX) & (evidence >= _EVIDENCE_MIN)
            vetoes[orders[bad & (portfolio.positions[rows] * side >= 0) & (vetoes[orders] == 0)]] = Veto.MEMORY
    signal, said = combine(votes, multipliers, decision).signal, (opinions["side"], opinions["confidence"], vetoes)
    form_opinions(signal, is_fresh, _HOLD_BELOW, decision.full_signal, _STALE_DATA, *said)
    return opinions


@dataclass(frozen=True, slots=True)
class PreTradeLimits:
    """The limits of one node's local pre-trade risk checks."""

    orders_per_s_max: int = 5_000
    """Orders per second: by this node's clock on a live market, in market time on a recording."""
    var_budget_fraction: float = 0.10
    """Maximum one-step 97.5 % value at risk of the positions including the order, as a fraction of equity."""
    daily_loss_fraction_max: float = 0.25
    """Maximum fraction of equity lost since the start of the UTC day; beyond it, positions may only be reduced."""
    clock_skew_ms_max: float = 1_000.0
    """Maximum difference between the proposer's clock and this node's."""

    def __post_init__(self) -> None:
        for name in ("orders_per_s_max", "var_budget_fraction", "daily_loss_fraction_max", "clock_skew_ms_max"):
            if not getattr(self, name) > 0:
                raise ValueError(f"pre-trade risk: {name} = {getattr(self, name)}; must be a positive number")


def _day_of(time_ns: int, lap: int) -> tuple[int, int]:
    # A bar that ends at midnight belongs to the day before.
    return lap, (time_ns - 1) // _DAY_NS


class PreTradeRisk:
    """A node's pre-trade risk checks, with their state: recent order times and the day's opening equity."""

    def __init__(self, limits: PreTradeLimits) -> None:
        self.limits = limits
        self._accepted_ns: deque[int] = deque(maxlen=limits.orders_per_s_max)
        self._day = -1
        self._market_day: tuple[int, int] | None = None
        """The current pass through the recording, and the market day. None before `open_day`; days then follow the
        clock."""
        self._day_equity = 0
        self._paid_in: int | None = None
        """The starting equity and net transfers that `_day_equity` includes, in quanta; None if unknown."""
        self._last_equity: int | None = None
        """The equity at the day's last call of `follow_transfers`."""
        self.daily_loss_max = limits.daily_loss_fraction_max
        """The limit in force, which an operator can change."""
        self.worst_loss = 0.0
        """The largest fraction that the day had lost at a close. A recovery does not end the limit."""
        self.resumed_ns = 0
        """The timestamp of the last `resume` that was applied."""

    @property
    def day_equity_quanta(self) -> int:
        """The equity from which the day's loss is measured."""
        return self._day_equity

    def begins_day(self, time_ns: int, lap: int) -> bool:
        """Return whether the step that ends at market time `time_ns` is the first of a new day."""
        return _day_of(time_ns, lap) != self._market_day

    def open_day(
        self, time_ns: int, lap: int, equity: int, *, paid_in: int | None = None, worst_loss: float = 0.0
    ) -> None:
        """Start a market day at the step that ends at `time_ns`; its loss is measured from `equity`, in quanta.

        `paid_in` is the result of `paid_in_quanta` for the same portfolio as `equity`. A takeover passes on
        `worst_loss`.
        """
        self._market_day = _day_of(time_ns, lap)
        self._day_equity = equity
        self._paid_in = paid_in
        self._last_equity = None
        self.worst_loss = worst_loss

    @property
    def is_daily_loss_reached(self) -> bool:
        return self.worst_loss > self.daily_loss_max

    def note_close(self, equity: float) -> None:
        """Record the equity at one of the day's closes, after `follow_transfers`."""
        if equity > 0 or self._paid_in is None:  # An account that was emptied by a withdrawal has lost nothing.
            self.worst_loss = max(self.worst_loss, self._loss(equity))

    def follow_resume(self, resumed_ns: int, *, equity: int, paid_in: int) -> None:
        """Apply an operator's new `resume`. If the limit was reached, the loss then counts from `equity`."""
        self.resumed_ns = resumed_ns
        if self.is_daily_loss_reached:
            self._lift(equity, paid_in)

    def _lift(self, equity: int, paid_in: int) -> None:
        self.worst_loss = 0.0
        self._day_equity = equity
        self._last_equity = equity
        if self._paid_in is not None:
            self._paid_in = paid_in

    def follow_transfers(self, *, paid_in: int, equity: int, cash: int) -> None:
        """Scale the day's opening equity, so that new deposits and withdrawals leave the lost fraction unchanged."""
        if equity <= 0:  # Scaling to nothing would forget the loss, so this waits for the next deposit.
            return
        if self._paid_in is not None and paid_in != self._paid_in:
            self._day_equity = scaled_opening_equity(
                self._day_equity, paid_in - self._paid_in, equity=equity, cash=cash, last_equity=self._last_equity
            )
        self._paid_in = paid_in
        self._last_equity = equity

    def accepted(self, orders: int, now_ns: int) -> None:
        """Count `orders` orders, committed at `now_ns`, towards the order rate."""
        self._accepted_ns.extend([now_ns] * orders)

    def check(
        self,
        proposals: NDArray[Any],
        portfolio: Portfolio,
        marks: NDArray[np.int64],
        returns: NDArray[np.float64],
        proposed_ns: int,
        now_ns: int,
        market_ns: int | None = None,
    ) -> NDArray[np.uint8]:
        """Return a veto code, uint8[rows], for each PROPOSAL_DTYPE row. Rows must be valid and name known instruments.

        The first failing check gives the code: clock skew, order rate, daily loss, VaR budget. `marks`, int64[n] in
        ticks, and `returns`, float64[t, n], come from this node's feed. `proposed_ns` and `now_ns` are the Unix times
        of the proposer and of this node. `market_ns` replaces `now_ns` for the order rate; `accepted` must then be
        given market times too.
        """
        orders = proposals["side"].nonzero()[0]
        veto = np.zeros(len(proposals), np.uint8)
        if not len(orders):
            return veto
        if abs(now_ns - proposed_ns) > self.limits.clock_skew_ms_max * 1e6:
            veto[orders] = Veto.CLOCK_SKEW
            return veto
        if self._market_day is None and now_ns // _DAY_NS != self._day:
            self._day, self._day_equity = now_ns // _DAY_NS, portfolio.equity(marks)
        room = self._room(now_ns if market_ns is None else market_ns)
        books = books_at(0, marks.tolist(), portfolio, with_history=False)
        rows = [row for row in unpack_proposals(proposals).rows if row.side]
        veto[orders] = self._check_orders(rows, books, returns, math.inf, room)
        return veto

    def check_step(
        self,
        orders: Sequence[ProposalRow],
        books: Books,
        returns: NDArray[np.float64],
        volatility_max: float,
        step_s: float,
    ) -> list[int]:
        """Check all orders of a recorded step of `step_s` seconds like `check`, but without any clock.

        `volatility_max` is at least the root mean square of each column of `returns`.
        """
        room = max(1, int(self.limits.orders_per_s_max * min(step_s, 1.0)))
        return self._check_orders(orders, books, returns, volatility_max, room)

    def _check_orders(
        self,
        orders: Sequence[ProposalRow],
        books: Books,
        returns: NDArray[np.float64],
        volatility_max: float,
        room: int,
    ) -> list[int]:
        vetoes, adds = [0] * len(orders), {}
        held, buying, selling = books.held_lots, books.buying_lots, books.selling_lots
        for row, order in enumerate(orders):
            at = order.instrument
            if held[at] * order.side < 0 and is_reduction(
                order.side, order.quantity, held[at], buying[at], selling[at]
            ):
                continue
            if row >= room:
                vetoes[row] = Veto.ORDER_RATE.value
            else:
                adds[row] = at, order.side * order.quantity
        if adds:
            if self._exceeds_daily_loss(books.equity):
                for row in adds:
                    vetoes[row] = Veto.DAILY_LOSS.value
            else:
                for row in self._beyond_budget(adds, books, returns, volatility_max):
                    vetoes[row] = Veto.VAR_BUDGET.value
        return vetoes

    def has_reached_daily_loss(self, equity: int, *, paid_in: int) -> bool:
        """Return whether `equity`, without the transfers since the last step, is below an open day's limit."""
        return self._market_day is not None and self._exceeds_daily_loss(equity - self._transferred(paid_in))

    def _transferred(self, paid_in: int) -> int:
        return 0 if self._paid_in is None else paid_in - self._paid_in

    def _exceeds_daily_loss(self, equity: int) -> bool:
        return self.is_daily_loss_reached or self._loss(equity) > self.daily_loss_max

    def _loss(self, equity: float) -> float:
        return 1.0 - equity / self._day_equity if self._day_equity > 0 else 1.0

    def _room(self, now_ns: int) -> int:
        # Future timestamps mean that the clock was set back. Drop them, or they could count for hours.
        while self._accepted_ns and not 0 <= now_ns - self._accepted_ns[0] < _SECOND_NS:
            self._accepted_ns.popleft()
        return self.limits.orders_per_s_max - len(self._accepted_ns)

    def _beyond_budget(
        self, adds: dict[int, tuple[int, int]], books: Books, returns: NDArray[np.float64], volatility_max: float
    ) -> list[int]:
        """Return the rows whose orders would exceed the VaR budget. `adds` maps a row to (instrument, signed lots).

        If the rows do not all fit, each is checked together with the earlier rows that passed.
        """
        if books.equity <= 0:
            return list(adds)
        lots = books.held_lots.copy()
        for instrument, quantity in adds.values():
            lots[instrument] += quantity
        if not self._exceeds_budget(lots, books, returns, volatility_max):
            return []
        lots, refused = books.held_lots.copy(), []
        for row, (instrument, quantity) in adds.items():
            lots[instrument] += quantity
            if self._exceeds_budget(lots, books, returns, volatility_max):
                lots[instrument] -= quantity
                refused.append(row)
        return refused

    def _exceeds_budget(
        self, lots: list[int], books: Books, returns: NDArray[np.float64], volatility_max: float
    ) -> bool:
        """Return whether the historical or the normal value at risk of `lots` is above its budget."""
        budget = self.limits.var_budget_fraction
        gross = sum(map(mul, map(abs, lots), books.closes)) / books.equity
        if is_far_below(budget, gross * volatility_max):
            return False
        weights = np.array(lots, np.float64) * np.array(books.closes, np.int64) / books.equity
        return value_at_risk_or_floor(returns, weights, budget) > budget
