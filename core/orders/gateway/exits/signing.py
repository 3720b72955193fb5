"""Signs the exits and stop orders that the gateway offers to a leader."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from core.model.proposals import ProposalRow, pack_proposals
from core.model.state.entries import GatewayBatch, encode_exits, exit_bytes
from core.orders.gateway.context import GatewayContext


def last_closed_step(context: GatewayContext, ago_ms: int = 0) -> int:
    """Return the step of the live bar that had closed last `ago_ms` ago, or the first step if none had."""
    assert context.quotes is not None
    return max(0, (context.quotes.since_close_ms(0) - ago_ms) // context.spec.step_ms)


def sign_orders(
    context: GatewayContext,
    rows: Sequence[ProposalRow],
    *,
    node: int,
    applied_index: int,
    middles: tuple[int, ...] = (),
    are_stops: bool = False,
) -> bytes:
    """Return the rows, which must share one step, as a signed `GatewayBatch` that `node` may propose."""
    batch = GatewayBatch(
        step=rows[0].step,
        proposer=node,
        proposals=pack_proposals(rows),
        opinions=(),
        judged_index=applied_index,
        generation=context.guard.generation,
        deadline_ms=context.deadlines.at(context.settings.now_ms()),
        gateway=context.swarm.gateway_id,
        middles=middles,
        are_stops=are_stops,
    )
    return encode_exits(replace(batch, signature=context.swarm.sign(exit_bytes(batch))))
