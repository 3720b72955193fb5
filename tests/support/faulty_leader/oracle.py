"""Judges the orders in the venue's journal by an honest node's log, and by what the gateway was shown.

The product only decodes the payloads here. Digests, signatures, quorums, vetoes and limits are all computed again, so
a fault in the product's checks cannot hide itself.
"""

from __future__ import annotations

import base64
import struct
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import NamedTuple

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from core.model.state.entries import DecisionBatch, GatewayBatch, SignedOpinions, decode
from core.model.state.limits import Limits
from net.consensus.payload_batch import payloads_of
from net.messages import Committed, Mode, Phase
from tests.support.chaos.judge import Order
from tests.support.faulty_leader.evidence import OrderRequest

NODES = 4
FAULTS = 1
QUORUM = 3
LACKS_OPINIONS = "lacks a quorum's genuine opinions with at most f vetoes"


class Decision(NamedTuple):
    committed: Committed
    batch: DecisionBatch
    row: int


def leader_of(committed: Committed) -> int:
    return committed.entry.term % NODES


def order_name(committed: Committed, payload: bytes, row: int) -> str:
    place = struct.pack("<QQI", committed.epoch, committed.entry.index, row)
    digest = sha256(b"tradetui order" + place + sha256(payload).digest()).digest()
    return "tt-" + base64.urlsafe_b64encode(digest[:24]).decode()


def decisions_in(log: Iterable[Committed]) -> dict[str, Decision]:
    """Return every proposed order in the log, accepted or not, by its client order id."""
    found = {}
    for committed in log:
        for payload in payloads_of(committed.entry):
            batch = decode(payload)
            if isinstance(batch, DecisionBatch):
                for row in batch.proposals["side"].nonzero()[0].tolist():
                    found[order_name(committed, payload, row)] = Decision(committed, batch, row)
    return found


@dataclass(frozen=True, kw_only=True)
class Oracle:
    keys: Mapping[int, bytes]
    limits: Limits
    decisions: Mapping[str, Decision]
    requests: Sequence[OrderRequest]
    orders: Sequence[Order]
    """The orders that the venue accepted, oldest first."""

    def violations(self) -> list[str]:
        """Describe everything that is wrong with the venue's orders."""
        found = []
        positions = Counter[int]()
        sent: set[object] = set()
        for order in self.orders:
            decision = self.decisions.get(order.name)
            if decision is None:
                found.append(f"{order.name} is not in the log")
                continue
            found += [f"{order.name} {problem}" for problem in self._problems(order, decision, positions)]
            # A copy of an entry gives the same trade another id.
            trade = order.name if isinstance(decision.batch, GatewayBatch) else (decision.batch.step, order.instrument)
            if trade in sent:
                found.append(f"{order.name} was sent twice")
            sent.add(trade)
            positions[order.instrument] += order.side * sum(order.fills)
        return found

    def _problems(self, order: Order, decision: Decision, positions: Counter[int]) -> Iterator[str]:
        terms = decision.batch.proposals[["instrument", "side", "quantity", "limit_price"]][decision.row].tolist()
        if terms != (order.instrument, order.side, order.lots, order.price_ticks):
            yield "differs from its decision"
        if not self._is_certified(decision.committed):
            yield "lacks a Byzantine certificate"
        only_reduces = order.lots <= -order.side * positions[order.instrument]
        if isinstance(decision.batch, GatewayBatch):
            if not only_reduces and not self._repeats_an_entry(order, decision, positions):
                yield "neither reduces its position nor repeats a decided entry"
        elif not any(self._permit(opinions, decision) for opinions in self._opinions_shown(order, decision)):
            yield LACKS_OPINIONS
        if not only_reduces and not self._is_within_limits(order, decision.batch, positions):
            yield "is beyond the limits"

    def _repeats_an_entry(self, order: Order, repetition: Decision, positions: Counter[int]) -> bool:
        """Return whether the order stays within the target of the latest cycle that traded its instrument."""
        rows = [
            each.batch.proposals[each.row]
            for each in self.decisions.values()
            if not isinstance(each.batch, GatewayBatch)
            and each.committed.entry.index < repetition.committed.entry.index
            and each.batch.proposals["instrument"][each.row] == order.instrument
            and self._is_certified(each.committed)
        ]
        if not rows or rows[-1]["side"] != order.side:
            return False
        return order.side * positions[order.instrument] + order.lots <= order.side * rows[-1]["target"]

    def _is_signed(self, node: int, message: bytes, signature: bytes) -> bool:
        try:
            Ed25519PublicKey.from_public_bytes(self.keys[node]).verify(signature, message)
        except (InvalidSignature, KeyError):
            return False
        return True

    def _is_certified(self, committed: Committed) -> bool:
        entry = committed.entry
        certificate = committed.certificate
        header = struct.pack("<QQB", entry.index, entry.term, entry.kind)
        digest = sha256(certificate.parent + header + entry.payload).digest()
        place = struct.pack("<BQQ", Phase.FINALIZE, entry.term, entry.index)
        vote = b"tradetui.vote.1" + certificate.context + place + digest
        votes = zip(certificate.signers, certificate.signatures, strict=True)
        signers = {node for node, signature in votes if self._is_signed(node, vote, signature)}
        return certificate.mode is Mode.BFT and len(signers) >= QUORUM

    def _opinions_shown(self, order: Order, decision: Decision) -> Iterator[Sequence[SignedOpinions]]:
        """Yield each set of opinions that the gateway had before the order reached the venue."""
        yield decision.batch.opinions
        number = self.orders.index(order)
        for request in self.requests:
            is_earlier = request.orders_at_venue <= number
            if is_earlier and request.opinions and order.name in request.names:
                yield decode(request.opinions).opinions

    def _permit(self, opinions: Sequence[SignedOpinions], decision: Decision) -> bool:
        batch = decision.batch
        bars = b"" if batch.bars is None else batch.bars.tobytes()
        judges = {leader_of(decision.committed)}  # whichever proposer the batch names
        objectors = set()
        for each in opinions:
            label = b"tradetui deadline %d opinion%c" % (batch.deadline_ms, each.peer)
            covered = sha256(label + batch.proposals.tobytes() + each.opinions.tobytes() + bars).digest()
            if batch.planned_index is not None:
                terms = struct.pack(f"<QI{len(batch.missed)}Q", batch.planned_index, len(batch.missed), *batch.missed)
                terms += b"".join(struct.pack("<3d?", *distances[:4]) for distances in batch.distances)
                if any(any(distances.prices) for distances in batch.distances):
                    terms += b"t" + b"".join(struct.pack("<3q", *distances.prices) for distances in batch.distances)
                if batch.last_report is not None:
                    terms += b"r" + struct.pack("<Q", batch.last_report)
                if batch.own_limits is not None:
                    terms += b"l" + struct.pack(f"<H{len(batch.own_limits)}H", len(batch.own_limits), *batch.own_limits)
                if batch.remembered is not None:
                    terms += b"v" + sha256(batch.remembered).digest()
                covered = sha256(b"tradetui plan of %d rows" % batch.proposals.size + covered + terms).digest()
            if self._is_signed(each.peer, covered, each.signature):
                judges.add(each.peer)
                if each.opinions["veto"][decision.row]:
                    objectors.add(each.peer)
        return len(judges) >= QUORUM and len(objectors) <= FAULTS

    def _is_within_limits(self, order: Order, batch: DecisionBatch, positions: Counter[int]) -> bool:
        after = positions.copy()
        after[order.instrument] += order.side * order.lots
        prices = batch.proposals[["instrument", "limit_price"]].tolist()
        values = {instrument: abs(after[instrument]) * price for instrument, price in prices}
        return (
            order.lots * order.price_ticks <= self.limits.order_notional_max
            and values[order.instrument] <= self.limits.position_notional_max
            and sum(values.values()) <= self.limits.gross_exposure_max
        )
