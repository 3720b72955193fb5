"""The checkpoint that a gateway generation starts from: the replicated state just after its appointment.

Every node derives the same bytes and signs them. The gateway trusts them once f + 1 voters have, because one of those
is honest. Their size depends on the instruments and the open orders, not on the length of the session.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from typing import Final, NamedTuple

import msgspec

from core.model.orders import OrderRequest
from core.model.records import OrderState
from core.model.state.generations import CountedFills, Generation
from core.model.state.limits import limit_values
from core.model.state.machine import SwarmState
from core.model.state.order_requests import request_of
from core.model.state.portfolio import Portfolio
from core.model.state.signed_changes import MODE_OF, encode_change
from net.consensus.membership import encode_membership

LATER_IDS_MAX: Final = 32
"""How many of the swarm's own fills in one instrument may follow an unbooked trade by hand without hiding it."""


class BookedTrades(NamedTuple):
    """The trades of one instrument that the log has booked. Any other trade after `up_to_id` is the owner's."""

    up_to_id: int
    """All trades up to this id count as booked; 0 if that is known only of those before the session."""
    later_ids: tuple[int, ...]


class KeptHolding(NamedTuple):
    """The lots of one instrument that the owner keeps aside."""

    instrument: int
    lots: int
    contested_lots: int
    """The part of the swarm's position that should have a stop order, and has none. The owner may have replaced it."""
    entry_step: int
    """The step whose order opened that position."""
    has_rested: bool
    """Whether that position has had a stop order at the venue."""


@dataclass(frozen=True, slots=True)
class InheritedOrder:
    """An open order that was decided for an earlier gateway. It may be at the venue, on its way there, or never
    sent."""

    request: OrderRequest
    counted: CountedFills
    has_rested: bool = False
    """Whether it is a stop order that the venue has acknowledged."""


@dataclass(frozen=True, slots=True)
class Handover:
    """The state that a newly appointed gateway must know before it sends an order."""

    generation: Generation
    predecessor: Generation
    last_report: int
    """Sequence number of the last report in the log; the new generation continues from it."""
    trading_change: bytes
    """The operator's or gateway's last applied change of the trading state, encoded; empty if there was none."""
    limits_change: bytes
    limits: tuple[int, ...]
    epoch: int
    mode: int
    rules: int
    membership: bytes
    cash_quanta: str
    """The cash as decimal text, because it may exceed 64 bits."""
    positions: tuple[int, ...]
    marks: tuple[int, ...]
    decided_steps: tuple[int, ...]
    last_trade_ids: tuple[int, ...]
    """The highest booked trade id of each instrument; 0 if it has none."""
    orders: tuple[InheritedOrder, ...]
    orders_filled: int
    orders_unfilled: int
    """Number of orders that were sent and ended without being filled completely."""
    fired: tuple[tuple[int, int], ...]
    """Each instrument whose stop has fired, with the sequence number of the latest such report."""
    booked_trades: tuple[BookedTrades, ...]
    """One item for each instrument on a live market; otherwise empty."""
    kept: tuple[KeptHolding, ...]

    def books(self) -> Portfolio:
        """Return the positions, the cash, and the reservations for the unfilled part of every inherited order."""
        books = Portfolio(len(self.positions), 0)
        for instrument, (lots, mark) in enumerate(zip(self.positions, self.marks, strict=True)):
            books.transfer(instrument, lots, 0, max(mark, 1))
        books.cash = int(self.cash_quanta)
        for order in self.orders:
            request = order.request
            left = request.quantity_lots - sum(lots for lots, _ in order.counted.values())
            if left > 0 and not request.trigger_ticks:
                books.reserve(request.client_order_id, request.instrument, request.side, left, request.limit_ticks)
        return books


def encode_handover(state: SwarmState, epoch: int) -> bytes:
    """Encode the `Handover` for a newly appointed gateway.
    `state` must have just applied the appointment, and `epoch` is the epoch of that log entry."""
    generations, portfolio = state.generations, state.portfolio
    filled = state.orders_closed.get(OrderState.FILLED, 0)
    handover = Handover(
        generation=generations.current,
        predecessor=generations.previous,
        last_report=state.last_report,
        trading_change=b"" if state.trading_change is None else encode_change(state.trading_change),
        limits_change=b"" if state.limits_change is None else encode_change(state.limits_change),
        limits=tuple(limit_values(state.limits)),
        epoch=epoch,
        mode=int(MODE_OF[state.toggles.consensus]),
        rules=state.rules,
        membership=encode_membership(state.membership),
        cash_quanta=str(portfolio.cash),
        positions=tuple(portfolio.positions.tolist()),
        marks=tuple(state.marks.tolist()),
        decided_steps=tuple(state.decided_step.tolist()),
        last_trade_ids=tuple(map(portfolio.last_trade_id, range(portfolio.instruments))),
        orders=_inherited_orders(state),
        orders_filled=filled,
        orders_unfilled=sum(state.orders_closed.values()) - filled - state.orders_closed.get(OrderState.DENIED, 0),
        fired=tuple(sorted((at, each.report) for at, each in state.stops.fired.items())),
        booked_trades=_booked_trades(state),
        kept=_kept_holdings(state),
    )
    return msgspec.msgpack.encode(handover)


def _booked_trades(state: SwarmState) -> tuple[BookedTrades, ...]:
    if not state.spec.is_live:
        return ()
    booked = []
    for at in range(state.portfolio.instruments):
        own_ids = state.portfolio.recent_trade_ids(at)
        up_to_id = max([state.generations.booked_by_hand.get(at, 0), *own_ids[:-LATER_IDS_MAX]])
        booked.append(BookedTrades(up_to_id, tuple(each for each in own_ids if each > up_to_id)))
    return tuple(booked)


def _kept_holdings(state: SwarmState) -> tuple[KeptHolding, ...]:
    covered = {each.request.instrument: each.request.quantity_lots for each in state.stops.orders.values()}
    tracks = state.tracks.latest
    holdings = []
    for at, lots in sorted(state.kept_lots.items()):
        held = state.portfolio.positions.item(at)
        contested = max(held - covered.get(at, 0), 0) if tracks.distances[at].has_stop_within_bar else 0
        entry_step = tracks.entry_step(at, held)
        has_rested = state.has_rested(at)
        holdings.append(KeptHolding(at, lots, contested_lots=contested, entry_step=entry_step, has_rested=has_rested))
    return tuple(holdings)


def _inherited_orders(state: SwarmState) -> tuple[InheritedOrder, ...]:
    counted = state.generations.counted
    resting = [
        InheritedOrder(each.request, counted.get(name, {}), has_rested=True)
        for name, each in state.stops.orders.items()
        if name not in state.open_decisions
    ]
    under_way = [
        InheritedOrder(request_of(each), counted.get(name, {}))
        for name, each in state.open_decisions.items()
        if each.generation < state.generations.current.number
    ]
    return (*resting, *under_way)


def decode_handover(data: bytes) -> Handover:
    """Undo `encode_handover`. Raises ValueError for other bytes."""
    try:
        return msgspec.msgpack.decode(data, type=Handover)
    except msgspec.MsgspecError as error:
        raise ValueError(f"invalid gateway checkpoint ({len(data)} bytes): {error}") from error


def handover_bytes(data: bytes) -> bytes:
    """Return the digest that a voter signs for an encoded `Handover`."""
    return hashlib.sha256(b"tradetui handover" + data).digest()
