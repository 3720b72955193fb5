"""Converts a committed decision to its order. The nodes and the gateway must arrive at the same terms."""

from __future__ import annotations

from msgspec import UNSET

from core.model.orders import PREFIX, STOP_PREFIX, OrderRequest, TimeInForce, client_order_id
from core.model.proposals import ProposalRow, Reason
from core.model.state.entries import DecisionBatch, OpenDecision


def order_name(batch: DecisionBatch, epoch: int, index: int, position: int, digest: bytes) -> str:
    """Return the client order id of a batch's row. `digest` is the SHA-256 of the batch's payload."""
    name = client_order_id(epoch, index, position, digest)
    return STOP_PREFIX + name.removeprefix(PREFIX) if batch.places_stops else name


def order_request(name: str, row: ProposalRow, epoch: int, index: int, position: int, deadline_ms: int) -> OrderRequest:
    """Return the order of a row. If `name` is that of a stop order, the row's price is its trigger."""
    is_stop = name.startswith(STOP_PREFIX)
    return OrderRequest(
        client_order_id=name,
        instrument=row.instrument,
        side=row.side,
        quantity_lots=row.quantity,
        limit_ticks=0 if is_stop else row.limit_price,
        time_in_force=TimeInForce.IOC,
        step=row.step,
        epoch=epoch,
        index=index,
        position=position,
        deadline_ms=deadline_ms,
        trigger_ticks=row.limit_price if is_stop else 0,
        is_target=True if is_stop and row.reason == Reason.TAKE_PROFIT else UNSET,
    )


def request_of(decision: OpenDecision) -> OrderRequest:
    row = ProposalRow(
        decision.step, decision.quantity, decision.limit_price, 0, 0.0, decision.instrument, decision.side, 0
    )
    return order_request(
        decision.client_order_id,
        row,
        epoch=decision.committed.epoch,
        index=decision.committed.entry.index,
        position=decision.position,
        deadline_ms=decision.deadline_ms,
    )
