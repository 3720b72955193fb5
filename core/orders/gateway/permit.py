"""Rules for which committed decisions a gateway may send, and whether it may reuse its journal. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from core.model.orders import OrderRequest
from core.model.orders.ends import LATE_VETO_REASONS
from core.model.state.entries import DecisionBatch
from core.model.state.handover import Handover
from core.model.state.late_opinions import late_vetoes
from core.orders.gateway.guard import GuardError
from net.consensus.certificate import Verifier


def refuse_other_generation(batch: DecisionBatch, generation: int, is_after_appointment: bool) -> None:
    """Raise GuardError unless the decisions were made for this `generation`, the number of this gateway's appointment.

    This check alone keeps a gateway from sending an order again that an earlier gateway has sent.
    """
    if batch.generation != generation:
        raise GuardError(
            f"only gateway generation {batch.generation} may send these orders, but this gateway is generation "
            f"{generation} (each activation of a gateway starts a new generation)"
        )
    if not is_after_appointment:
        raise GuardError(f"the swarm denied these orders: they precede the appointment of generation {generation}")


def veto_denials(
    batch: DecisionBatch,
    requests: Iterable[OrderRequest],
    opinions: bytes,
    electorates: Sequence[Verifier],
    *,
    is_byzantine: bool = False,
) -> dict[str, str]:
    """Return {client order id: reason} for the requests that the nodes have vetoed in their signed `opinions`.

    This is for single-round execution, where the opinions arrive after the commit. Raises ValueError if they are
    missing or forged; no order of the entry may then be sent.
    """
    vetoes = late_vetoes(batch, opinions, electorates, is_byzantine=is_byzantine)
    return {
        each.client_order_id: LATE_VETO_REASONS[vetoes[each.position]] for each in requests if vetoes[each.position]
    }


def continues_log(handover: Handover, last_writer: bytes, last_sequence: int) -> bool:
    """Return whether a journal can be reused: its execution reports must begin with all those in the replicated log.

    `last_writer` is the nonce of the gateway appointment that last wrote to the journal. If another gateway was active
    since, the log uses the same sequence numbers for different reports. A journal that ends before the log's last
    report was lost or restored from a backup.
    """
    return last_writer == handover.predecessor.nonce and last_sequence >= handover.last_report
