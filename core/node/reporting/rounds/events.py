"""The events in a node's samples.

An event only refers to objects that exist anyway, so it is cheap to create. `rows_of` describes it on request.
"""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from typing import Final

import msgspec

from core.model.proposals import OPINION_DTYPE
from core.model.state.entries import Applied, DecisionBatch, Withdrawal
from core.model.state.plan_messages import Objection, Refusal
from core.node.opinions import OpinionKind, claim_in
from core.timing.rounds.evidence import VETOES_MAX, CommitRow, ElectionId, Label, LeaderRow, MessageRow, Row, WorkRow
from core.timing.rounds.model import MessageKind
from net.consensus.effects import Commit, Effect, LeaderChanged, Send
from net.messages import (
    AppendEntries,
    AppendEntriesReply,
    Application,
    CertificateNotice,
    Committed,
    Forward,
    Message,
    Mode,
    Phase,
    Propose,
    RequestVote,
    RequestVoteReply,
    TimeoutNow,
    Vote,
)

CHECK_REQUESTS: Final = frozenset(
    {OpinionKind.REQUEST.value, OpinionKind.REQUEST_AFTER.value, OpinionKind.PLANNED_REQUEST.value}
)
_CHECK_KINDS: Final = {
    **dict.fromkeys(CHECK_REQUESTS, MessageKind.CHECK_REQUEST),
    OpinionKind.ANSWER.value: MessageKind.OPINION,
    OpinionKind.POLL.value: MessageKind.POLL,
    OpinionKind.STANCE.value: MessageKind.STANCE,
    OpinionKind.REFUSAL.value: MessageKind.PLAN_REFUSAL,
}
"""The other `OpinionKind`s, such as PLANNING, are sent before or after a round."""
RAFT_TYPES: Final[frozenset[type]] = frozenset(
    {AppendEntries, AppendEntriesReply, RequestVote, RequestVoteReply, TimeoutNow}
)
VOTING_TYPES: Final[frozenset[type]] = RAFT_TYPES | {Propose, Vote, CertificateNotice, Forward}
_ROUTINE_TYPES: Final[frozenset[type]] = frozenset({AppendEntries, AppendEntriesReply, Propose, Forward})
_OBJECT_BYTES: Final = 128
"""The approximate overhead of each entry, payload or signature in a message."""
_LABEL_MAX: Final = (1 << 64) - 1
_VETO_OFFSET: Final = dict(OPINION_DTYPE.fields or ())["veto"][1]
_VETO_COLUMN: Final = slice(_VETO_OFFSET, VETOES_MAX * OPINION_DTYPE.itemsize, OPINION_DTYPE.itemsize)


class Sent(msgspec.Struct, gc=False):
    at_ns: int
    peers: list[int]
    message: Message


class Received(msgspec.Struct, gc=False):
    at_ns: int
    peer: int
    message: Message


class Handled(msgspec.Struct, gc=False):
    """The replica's reaction to one message."""

    message: Message
    effects: list[Effect]


class EntryApplied(msgspec.Struct, gc=False):
    at_ns: int
    entry: Committed
    applied: Applied


class Elected(msgspec.Struct, gc=False):
    at_ns: int
    election: ElectionId


Event = Sent | Received | Handled | EntryApplied | Elected | WorkRow


def is_routine(message: Message) -> bool:
    """Return whether a consensus message is a usual part of a round, and so no sign of an election."""
    if type(message) is Vote:
        return message.phase is not Phase.NULLIFY
    if type(message) is CertificateNotice:
        return message.certificate.phase is not Phase.NULLIFY
    return type(message) in _ROUTINE_TYPES


def held_bytes(event: Event) -> int:
    """Estimate the memory that an event keeps alive beyond its fixed size. Shared contents count for each event."""
    if isinstance(event, (Received, Sent, Handled)):
        return _message_bytes(event.message)
    return len(event.entry.entry.payload) if isinstance(event, EntryApplied) else 0


def _message_bytes(message: Message) -> int:
    if type(message) is Vote:
        return len(message.digest) + len(message.signature)
    if type(message) is Application:
        return len(message.records) + len(message.body)
    if type(message) is AppendEntries:
        return sum([len(each.payload) + _OBJECT_BYTES for each in message.entries])
    if type(message) is Propose:
        return len(message.payload) + len(message.parent) + len(message.signature)
    if type(message) is CertificateNotice:
        proof = message.certificate
        parts = (proof.context, proof.parent, proof.digest, *proof.signatures)
        return sum(map(len, parts)) + _OBJECT_BYTES * (len(parts) + len(proof.signers))
    if type(message) is Forward:
        return sum(map(len, message.payloads)) + _OBJECT_BYTES * len(message.payloads)
    return 0


def rows_of(events: Sequence[Event]) -> list[Row]:
    """Describe the events, and link each message, commit and change of leader to the message that caused it."""
    rows: list[Row] = []
    receipts: dict[int, int] = {}
    causes: dict[tuple[object, ...], int | None] = {}
    for event in events:
        match event:
            case Received(at_ns, peer, message):
                if (label := label_of(message)) is not None:
                    receipts[id(message)] = len(rows)
                    rows.append(MessageRow(at_ns, is_sent=False, peer=peer, label=label, vetoes=vetoes_in(message)))
            case Sent(at_ns, peers, message):
                if (label := label_of(message)) is not None:
                    vetoes = vetoes_in(message)
                    for peer in peers:
                        cause = causes.pop((Send, id(message), peer), None)
                        rows.append(MessageRow(at_ns, is_sent=True, peer=peer, label=label, cause=cause, vetoes=vetoes))
            case Handled(message, effects):
                causes.update(dict.fromkeys(_effect_keys(effects), receipts.get(id(message))))
            case EntryApplied():
                rows.append(_commit_row(event, causes.get((Commit, event.entry.entry.index))))
            case Elected(at_ns, election):
                rows.append(LeaderRow(at_ns, causes.get((LeaderChanged, election.leader, election.term)), election))
            case WorkRow():
                rows.append(event)
    return rows


def _effect_keys(effects: list[Effect]) -> list[tuple[object, ...]]:
    keys: list[tuple[object, ...]] = []
    for effect in effects:
        if isinstance(effect, Send):
            keys.append((Send, id(effect.message), effect.to))
        elif isinstance(effect, Commit):
            keys.extend((Commit, each.entry.index) for each in effect.entries)
        elif isinstance(effect, LeaderChanged):
            keys.append((LeaderChanged, effect.leader, effect.term))
    return keys


def _commit_row(event: EntryApplied, cause: int | None) -> CommitRow:
    batches = []
    for _, part in event.applied.parts:
        batch = part.payload
        if isinstance(batch, DecisionBatch) and batch.proposals.size:
            batches.append((batch.proposer, batch.step, int(batch.proposals["instrument"][0])))
    certificate = event.entry.witness or event.entry.certificate
    is_byzantine = event.entry.witness is not None or certificate.mode is Mode.BFT
    return CommitRow(
        at_ns=event.at_ns,
        cause=cause,
        epoch=event.entry.epoch,
        index=event.entry.entry.index,
        height=certificate.index if is_byzantine else None,
        batches=batches,
    )


def vetoes_in(message: Message) -> bytes:
    """Return an opinion's veto code for each proposal; empty for any other message."""
    if not isinstance(message, Application) or message.kind != OpinionKind.ANSWER:
        return b""
    return message.records[_VETO_COLUMN]


def label_of(message: Message) -> Label | None:
    """Return the label of a message, or None if it belongs to no round, like a heartbeat."""
    if not isinstance(message, Application):
        label = _raft_label(message) if type(message) in RAFT_TYPES else _byzantine_label(message)
        # A faulty peer may send the largest term or index, whose successor cannot be encoded.
        return label if label is not None and label.last <= _LABEL_MAX else None
    kind = _CHECK_KINDS.get(message.kind)
    return None if kind is None else Label(kind, message.request_id, message.request_id, tag=message.step)


def withdraws(event: Event, step: int) -> bool:
    if not isinstance(event, EntryApplied):
        return False
    payloads = (part.payload for _, part in event.applied.parts if not part.problem)
    return any(isinstance(each, Withdrawal) and each.step == step for each in payloads)


def is_recall(request: Application) -> bool:
    """Return whether one of the `CHECK_REQUESTS` only asks for earlier opinions, and so begins no round."""
    try:
        return request.kind == OpinionKind.PLANNED_REQUEST and claim_in(request)[1].kind == OpinionKind.RECALL
    except msgspec.MsgspecError:
        return False


def names_other_plan(refusal: Application) -> bool:
    """Return whether a REFUSAL disputes the plan itself. After one about prices, the leader just tries again."""
    try:
        return msgspec.msgpack.decode(refusal.body, type=Refusal).objection is Objection.OTHER_PLAN
    except msgspec.MsgspecError:
        return False


def _raft_label(message: Message) -> Label | None:
    match message:
        case AppendEntries() if message.entries:
            first = message.prev_log_index + 1
            last = message.prev_log_index + len(message.entries)
            return Label(MessageKind.PROPOSAL, first, last, tag=message.round, epoch=message.epoch, term=message.term)
        case AppendEntries(round=0, leader_commit=index):
            return Label(MessageKind.COMMIT_NOTICE, index, index, epoch=message.epoch, term=message.term)
        case AppendEntriesReply(match_index=index):
            kind = MessageKind.ACKNOWLEDGEMENT if message.success else MessageKind.REFUSAL
            return Label(kind, index, index, tag=message.round, epoch=message.epoch, term=message.term)
        case RequestVote(term=term):
            kind = MessageKind.PRE_VOTE_REQUEST if message.pre_vote else MessageKind.BALLOT_REQUEST
            return Label(kind, term, term, epoch=message.epoch)
        case RequestVoteReply(granted=True, term=term):
            kind = MessageKind.PRE_VOTE if message.pre_vote else MessageKind.BALLOT
            return Label(kind, term, term, epoch=message.epoch)
        case RequestVoteReply():
            # A refused pre-vote carries the voter's own term, not the next one.
            term = message.term + 1 if message.pre_vote else message.term
            return Label(MessageKind.REFUSAL, term, term, epoch=message.epoch)
        case TimeoutNow(term=term):
            return Label(MessageKind.HANDOVER, term + 1, term + 1, epoch=message.epoch)
    return None


def _byzantine_label(message: Message) -> Label | None:
    phase = None
    match message:
        case Propose(epoch=epoch, view=view, height=subject, signature=content):
            kind = MessageKind.PROPOSAL
        case Vote(epoch=epoch, view=view, height=subject, digest=content):
            phase = message.phase
            kind = MessageKind.FINAL_VOTE if phase is Phase.FINALIZE else MessageKind.VOTE
        case CertificateNotice(epoch=epoch, certificate=certificate):
            phase = certificate.phase
            kind = MessageKind.CERTIFICATE if phase is Phase.NOTARIZE else MessageKind.COMMIT_NOTICE
            view = certificate.term
            subject = certificate.index
            content = b""
        case Forward(epoch=epoch):
            kind = MessageKind.FORWARD
            view = subject = 0
            content = b"".join(message.payloads)
        case _:
            return None
    if phase is Phase.NULLIFY:
        kind = MessageKind.GIVE_UP
        subject = view + 1
    return Label(kind, subject, subject, tag=zlib.crc32(content), epoch=epoch, term=view, is_byzantine=True)
