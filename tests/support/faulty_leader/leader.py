"""Takes control of a real leader at its next single round. The subclasses in `behaviours.py` say what it then does."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from random import Random

from core.model.messages import OrderKind
from core.model.proposals import Veto
from core.model.state.entries import DecisionBatch, SignedOpinions, encode_decisions, opinion_bytes
from core.model.state.order_messages import Execute
from core.node.agreement import Decided
from core.node.faults import Wire
from core.node.node import Node
from net.messages import Application, Channel, Message

OWN_CHECKS = ("_validate", "_may_follow")
"""The callbacks with which a replica's log checks an entry, also before it proposes one."""


class Replacement(Enum):
    """What must end a faulty leader's time in office."""

    OPTIONAL = auto()
    """Nothing, provided that its orders end and trading continues."""
    CONSENSUS = auto()
    WATCH = auto()
    VETO_BUDGET = auto()


@dataclass
class _FilteredWire:
    wire: Wire
    outgoing: Callable[[int, Message], Message | None]

    def send(self, peer_id: int, message: Message, *, round_id: int = 0) -> bool:
        changed = self.outgoing(peer_id, message)
        return changed is None or self.wire.send(peer_id, changed, round_id=round_id)

    def broadcast(self, peer_ids: Sequence[int], message: Message, *, round_id: int = 0) -> None:
        for peer in peer_ids:
            self.send(peer, message, round_id=round_id)

    def flush(self) -> None:
        self.wire.flush()


def is_order_message(message: Message, kind: OrderKind) -> bool:
    return isinstance(message, Application) and message.channel is Channel.ORDER and message.kind == kind


class FaultyLeader:
    """From its first single round with an order on, the node never resigns and never falls back to two rounds.

    It signs only with its own key.
    """

    replacement = Replacement.WATCH
    objectors = 0
    """The number of honest nodes whose risk checks veto this leader's orders."""
    needs_bars = False
    needs_exit = False

    def __init__(self, nodes: Mapping[int, Node], leader: int, chance: Random) -> None:
        self.id = leader
        self.node = nodes[leader]
        self.chance = chance
        self.peers = sorted(set(nodes) - {leader})
        chance.shuffle(self.peers)
        self.batches: list[DecisionBatch] = []
        """The batches that the node's own code wanted to decide in a single round, since the fault began."""
        self.forbidden: list[bytes] = []
        """Payloads that must never be committed."""
        self.has_misbehaved = False
        self._decide_honestly = self.node._single_round.decide
        self.node._single_round.decide = self._decide
        for peer in self.peers[: self.objectors]:
            self._make_objector(nodes[peer])

    # Subclasses override these.

    async def decide(self, batch: DecisionBatch, extras: list[bytes]) -> list[Decided]:
        """Commit `batch` after the payloads `extras`, and gather the opinions on it."""
        return await self._decide_honestly(batch, [*extras, self.encode(batch)], None)

    def outgoing(self, peer: int, message: Message) -> Message | None:
        """Return what to send to a node or the gateway in place of `message`."""
        if not is_order_message(message, OrderKind.EXECUTE):
            return message
        request = Execute.decode(message.body)
        batch = next((each for each in self.batches if each.step == message.step), None)
        if batch is None or not request.opinions:
            return message
        presented = self.present(batch, request.opinions)
        if presented != request.opinions:
            self.note_fault()
        request.opinions = presented
        return request.message(message.step)

    def present(self, batch: DecisionBatch, opinions: bytes) -> bytes:
        """Return the encoded `LateOpinions` to give the gateway in place of `opinions`."""
        return opinions

    # Subclasses use these.

    def note_fault(self) -> None:
        self.has_misbehaved = True

    def encode(self, batch: DecisionBatch) -> bytes:
        return encode_decisions(batch, self.node._state.toggles.serialization)

    def approval(self, batch: DecisionBatch, like: SignedOpinions, peer: int) -> SignedOpinions:
        """Return the opinions `like` without their vetoes, in the name of `peer`, signed with this node's key."""
        rows = like.opinions.copy()
        rows["veto"] = Veto.NONE
        covered = opinion_bytes(peer, batch.proposals, rows, batch.bars, batch.deadline_ms, terms=batch.terms)
        return SignedOpinions(peer, rows, self.node._identity.sign(covered))

    async def ask_everybody(self, batch: DecisionBatch) -> tuple[SignedOpinions, ...]:
        opinions = self.node._opinions
        request = opinions.begin(batch.step, batch.proposals, batch.bars, batch.deadline_ms, batch.judged_index)
        request.awaited = len(self.peers)
        try:
            return await request.done
        finally:
            opinions.end(request)

    async def _decide(self, batch: DecisionBatch, payloads: list[bytes], prepare, agree) -> list[Decided]:
        if not batch.proposals["side"].any():
            return await self._decide_honestly(batch, payloads, prepare, agree)
        if not self.batches:
            take_control(self.node, self.outgoing)
            insist_on_one_round(self.node)
            for check in OWN_CHECKS:
                override(self.node._replica.log, check, lambda *args: True)
        self.batches.append(batch)
        return await self.decide(batch, payloads[:-1])

    def _make_objector(self, node: Node) -> None:
        judge = node._trader.judge

        def judge_strictly(step, proposals, *args, **keywords):
            opinions = judge(step, proposals, *args, **keywords)
            if any(batch.step == step for batch in self.batches):
                is_unopposed = (proposals["side"] != 0) & (opinions["veto"] == Veto.NONE)
                opinions["veto"][is_unopposed] = Veto.VAR_BUDGET
            return opinions

        node._trader.judge = judge_strictly


def take_control(node: Node, outgoing: Callable[[int, Message], Message | None]) -> None:
    """Make a node never give up its own view, and send what `outgoing` returns."""
    node._faults._wire = _FilteredWire(node._faults._wire, outgoing)
    node._orders._wire = _FilteredWire(node._orders._wire, outgoing)
    views = node._replica.log.byzantine._views
    nullify = views.nullify
    override(views, "nullify", lambda *args: None if node._agreement.leads() else nullify(*args))


def insist_on_one_round(node: Node) -> None:
    override(node._single_round, "applies", lambda *args, **keywords: True)
    override(node._single_round, "suits", lambda *args, **keywords: True)


def override(owner: object, name: str, value: object) -> None:
    """Set an attribute that must exist, so that a renaming in the product cannot disarm the fault unnoticed."""
    assert hasattr(owner, name), f"{type(owner).__name__} no longer has {name}"
    setattr(owner, name, value)
