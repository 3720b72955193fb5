"""Orders that were still in doubt when their session was taken over. The new session looks them up like its own."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from core.model.orders import OrderRequest
from core.model.proposals import ProposalRow, pack_proposals
from core.model.state.entries import DecisionBatch, OpenDecision, encode_decisions
from core.model.state.generations import CountedFills
from core.model.state.machine import SwarmState
from core.model.toggles import Serialization
from net.messages import Certificate, Committed, Entry, EntryKind, Mode, Phase


class AdoptedOrder(NamedTuple):
    request: OrderRequest
    reason: int
    """A `Reason`."""
    counted: CountedFills
    """The fills that the earlier session has booked."""


def adopt_in_doubt(state: SwarmState, orders: Sequence[AdoptedOrder]) -> None:
    """Open the orders in a state that has applied no entry.

    They count as decided in an entry 0 without signatures, for no gateway generation, so no gateway would send them.
    """
    if not orders:
        return
    rows = [
        ProposalRow(0, request.quantity_lots, request.limit_ticks, 0, 1.0, request.instrument, request.side, reason)
        for request, reason, _ in orders
    ]
    payload = encode_decisions(DecisionBatch(0, 0, pack_proposals(rows), ()), Serialization.MSGPACK)
    certificate = Certificate(Mode.RAFT, 0, b"", Phase.FINALIZE, 0, 0, b"", b"", (), ())
    committed = Committed(0, Entry(0, 0, EntryKind.DATA, payload), certificate)
    for position, (request, _, counted) in enumerate(orders):
        name = request.client_order_id
        state.open_decisions[name] = OpenDecision(
            client_order_id=name,
            committed=committed,
            part=0,
            position=position,
            step=0,
            instrument=request.instrument,
            side=request.side,
            quantity=request.quantity_lots,
            limit_price=request.limit_ticks,
            deadline_ms=request.deadline_ms,
        )
        state.generations.in_doubt[name] = request.instrument
        if counted:
            state.generations.counted[name] = dict(counted)
        if (open_lots := request.quantity_lots - sum(lots for lots, _ in counted.values())) > 0:
            state.portfolio.reserve(name, request.instrument, request.side, open_lots, request.limit_ticks)
