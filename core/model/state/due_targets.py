"""A bar's target stays due on a live market until it is reached or replaced.

This holds for exits and entries (`core.model.state.due_entries`), unless the strategy has set the order's limit price.
An exit is also due after a stop has fired, and while `flatten` names its instrument. Then:

1. Every node reports the due orders to the gateway (`core.node.gateways.links`).
2. The leader requests prices for them (`core.node.leader.due_orders`).
3. The gateway prices the orders that f + 1 voters report at the venue's quotes, and signs them
   (`core.orders.gateway.exits`).
4. The leader commits that `GatewayBatch`, and sends it back with its certificate like any other decision.

So no single node can add to the due orders, or price them. The batch decides no step and sets no mark price.

A take-profit is due only at its level or better, and only until the next decision (`core.strategy.stops.reopened`).
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from core.model.proposals import PRICE_VETOES, STOP_REASONS, Reason, Veto, unpack_proposals
from core.model.state.due_entries import DueEntries
from core.model.state.due_order import DueOrder
from core.model.state.entries import Applied, DecisionBatch
from core.model.state.portfolio import Portfolio
from core.model.stops import Levels
from net.messages import Mode

LONG_BAR_MS: Final = 60_000
"""With shorter bars, the strategy soon decides again."""


class _Unfinished(NamedTuple):
    order: DueOrder
    kept_lots: int
    """The size of the position once the exit is complete."""
    limit_ticks: int = 0
    """The limit price that binds the exit, which is then never due; 0 without one."""


class DueTargets:
    """The part of `SwarmState` that remembers what is left of each instrument's latest exit and entry."""

    def __init__(self, rows: Iterable[Any] = (), entry_rows: Iterable[Any] = (), forgotten: Iterable[Any] = ()) -> None:
        """The rows are results of a `to_rows`. Raises TypeError or ValueError for other values."""
        self.entries = DueEntries(entry_rows)
        self.forgotten: dict[int, int] = dict(forgotten)
        """By instrument, the latest step whose order was denied because the peers had forgotten their opinions."""
        self._exits = {
            order[0]: _Unfinished(DueOrder(*order), kept_lots, limit_ticks) for kept_lots, *order, limit_ticks in rows
        }

    @property
    def has_exits(self) -> bool:
        return bool(self._exits)

    def to_rows(self) -> list[tuple[int, ...]]:
        """Return plain values of the exits, for the state hash and for snapshots."""
        return [exit_row(*each) for each in sorted(self._exits.values())]

    def decided(
        self,
        batch: DecisionBatch,
        vetoes: Sequence[int],
        by_peers: Sequence[int],
        portfolio: Portfolio,
        step_ms: int,
        *,
        levels: Callable[[int], Levels | None] = lambda at: None,
        fired: Container[int] = (),
        order_lots: Sequence[int] = (),
        halted: Mapping[int, int],
        limits_targets: bool = True,
    ) -> None:
        """Replace the exits of the instruments that a cycle has decided on a known, undisputed close.

        `vetoes` holds only the first `Veto` of each row, which can hide the peers' veto in `by_peers`. `levels` returns
        a position's levels before this batch. `fired` has the instruments in which a stop has fired within a bar.
        `order_lots` has each instrument's quantity step. `halted` has the last target of each instrument for which the
        venue takes no orders. `limits_targets` is False before `RULES_OF_TARGET_LIMITS`.
        """
        assert batch.bars is not None
        closes = batch.bars["close"].tolist()
        rows = zip(unpack_proposals(batch.proposals).rows, closes, vetoes, by_peers, strict=True)
        own_limits = set(batch.own_limits or ())
        for index, (row, close, veto, peer_veto) in enumerate(rows):
            at = row.instrument
            side = row.side
            lots = row.quantity
            reason = row.reason
            if veto != Veto.DUPLICATE:
                self.forgotten.pop(at, None)
            is_disputed = veto in PRICE_VETOES or peer_veto in PRICE_VETOES
            if not close or veto == Veto.DUPLICATE or is_disputed:
                continue
            follows_quote = batch.own_limits is not None and at not in own_limits
            position = portfolio.positions.item(at)
            if not side and follows_quote and at in halted and self._is_leaving(at, position, row.target, halted[at]):
                side = -1 if position > 0 else 1  # The halt may end long before the next close.
                lots = abs(position)
            if reason in STOP_REASONS and not side:  # the stop's earlier order is still open, and may fail
                continue
            is_leaving = row.target * position <= 0
            unfinished = self._exits.get(at)
            if limits_targets and unfinished is not None and unfinished.order.reason == Reason.TAKE_PROFIT:
                # The sale may still be open. If it fails, the strategy's own exit must not wait for the level.
                if is_leaving and follows_quote and reason != Reason.FLATTEN:
                    self._exits[at] = unfinished._replace(order=unfinished.order._replace(reason=reason))
            # No row names a stop once its signal has ended. Only a new signal ends that stop's exit.
            elif is_leaving and self._is_closed_by_stop(at) and (at in fired or _has_logged_stop(levels(at))):
                continue
            if follows_quote and not side and self._is_under_way(at, portfolio):  # The plan counts on that order.
                continue
            self._exits.pop(at, None)
            held = -side * position
            if held <= 0 or lots <= 0 or abs(side) != 1:
                continue
            leaves_position = row.target * side >= 0
            if leaves_position and reason not in (*STOP_REASONS, Reason.FLATTEN) and (own := levels(at)) is not None:
                # If this close or a missed one has also passed the stop, no limit price may hold the sale up.
                missed = batch.missed[2 * index : 2 * index + 2]
                reached = [own.reached_by(each) for each in (close, *missed) if each]
                if limits_targets:
                    reached = [each for each in reached if each != Reason.TAKE_PROFIT]
                reason = next(filter(None, reached), reason)
            if reason == Reason.FLATTEN:  # `exits` derives that exit from the trading state.
                continue
            if reason in STOP_REASONS or follows_quote:
                # The order leaves out what open orders are closing, and those may still fail.
                closing = portfolio.reserved_buy if side > 0 else portfolio.reserved_sell
                lots += closing.item(at)
                leaves_fraction = batch.own_limits is not None and order_lots and held - lots < order_lots[at]
                order = DueOrder(at, side, held if leaves_fraction else min(lots, held), reason)
                self._exits[at] = _Unfinished(order, kept_lots=held - order.lots)
                continue
            # Before log version 8, a batch named no own limits, and its state hash covers these orders instead.
            was_recorded = leaves_position and side * (row.limit_price - close) > 0 and step_ms >= LONG_BAR_MS
            if at in own_limits or was_recorded:
                order = DueOrder(at, side, min(lots, held), reason)
                self._exits[at] = _Unfinished(order, kept_lots=held - order.lots, limit_ticks=row.limit_price)

    def _is_leaving(self, at: int, position: int, target: int, last_target: int) -> bool:
        """Return whether a target ends a position. A strategy that has failed only repeats its last target."""
        is_due = at in self._exits and not self._exits[at].limit_ticks
        return position != 0 and target * position <= 0 and (is_due or last_target * position > 0)

    def _is_under_way(self, at: int, portfolio: Portfolio) -> bool:
        unfinished = self._exits.get(at)
        if unfinished is None:
            return False
        closing = portfolio.reserved_buy if unfinished.order.side > 0 else portfolio.reserved_sell
        return bool(closing.item(at))

    def _is_closed_by_stop(self, at: int) -> bool:
        unfinished = self._exits.get(at)
        return unfinished is not None and unfinished.order.reason in STOP_REASONS and not unfinished.kept_lots

    def closes_at_any_price(self, at: int) -> bool:
        """Return whether the whole position is due, and neither a limit price nor a target's level binds that."""
        unfinished = self._exits.get(at)
        if unfinished is None or unfinished.kept_lots or unfinished.limit_ticks:
            return False
        return unfinished.order.reason != Reason.TAKE_PROFIT

    def close(self, at: int, side: int, reason: int, portfolio: Portfolio) -> None:
        """Make the whole position due, if it is on this side, and end any entry."""
        self.entries.end([at])
        held = side * portfolio.positions.item(at)
        if held > 0:
            self._exits[at] = _Unfinished(DueOrder(at, -side, held, reason), kept_lots=0)

    def withdraw(self, instruments: Sequence[int]) -> None:
        self.entries.end(instruments)
        for at in instruments:
            self._exits.pop(at, None)
            self.forgotten.pop(at, None)

    def note_forgotten(self, reports: Applied, decided_steps: Sequence[int]) -> None:
        for decision, veto in reports.vetoed:
            is_latest = decision.step == decided_steps[decision.instrument]  # It may be withdrawn already.
            if veto == Veto.STALE_DATA and is_latest and decision.committed.certificate.mode is not Mode.BFT:
                self.forgotten[decision.instrument] = decision.step

    def unjudged(self, step: int, portfolio: Portfolio) -> list[int]:
        """Return the instruments whose decision at `step` has neither opinions nor an order that could still trade.

        A leader has committed it alone, and the opinions were lost with the nodes. It must be decided again.
        """
        steps = self.forgotten | self.entries.unconfirmed()
        found = sorted(at for at, decided_step in steps.items() if decided_step == step)
        return [at for at in found if not (portfolio.reserved_buy.item(at) or portfolio.reserved_sell.item(at))]

    def booked(self, reports: Applied, portfolio: Portfolio) -> None:
        """Drop or shrink what is due after execution reports were booked."""
        for decision, veto in reports.vetoed:
            # Byzantine votes have already confirmed the prices, and a late veto may only mean that a node restarted.
            if veto in PRICE_VETOES and decision.committed.certificate.mode is not Mode.BFT:
                self._exits.pop(decision.instrument, None)
        self.shrink(portfolio)
        self.entries.booked(reports, portfolio)

    def shrink(self, portfolio: Portfolio) -> None:
        """Limit each exit to what is left of its position. A deposit never enlarges an exit."""
        for at, (order, kept_lots, limit_ticks) in list(self._exits.items()):
            held = -order.side * portfolio.positions.item(at)
            lots = min(order.lots, held - kept_lots)
            if lots > 0:
                self._exits[at] = _Unfinished(order._replace(lots=lots), held - lots, limit_ticks)
            else:
                del self._exits[at]

    def limited(self) -> list[int]:
        """Return the instruments whose exit has not filled at its limit price, and waits for the next decision."""
        return [at for at, each in self._exits.items() if each.limit_ticks]

    def exits(self, closing: Iterable[int], portfolio: Portfolio) -> list[DueOrder]:
        """Return the exits that follow the quote, and one for each position that `flatten` is `closing`."""
        found = {at: each.order for at, each in self._exits.items() if not each.limit_ticks}
        for at in closing:
            held = portfolio.positions.item(at) if at < portfolio.instruments else 0
            if held:
                found[at] = DueOrder(at, -1 if held > 0 else 1, abs(held), Reason.FLATTEN.value)
        return sorted(found.values())


def exit_row(order: DueOrder, kept_lots: int, limit_ticks: int = 0) -> tuple[int, ...]:
    """Return an exit as a row of `DueTargets.to_rows`."""
    return kept_lots, order.instrument, order.side, order.lots, order.reason, limit_ticks


def _has_logged_stop(levels: Levels | None) -> bool:
    """Return whether the log holds a position's stop. It never does under rules before version 6."""
    return levels is not None and levels.stop_ticks is not None
