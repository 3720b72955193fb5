"""Every message that crosses the network, as frozen dataclasses.

Field names follow the papers: Raft from Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm"
(2014), figure 2; the Byzantine messages from Chan and Pass, "Simplex Consensus" (eprint 2023/463). The codecs in
`net.wire` encode and decode them, and all codecs yield equal objects.
"""

from __future__ import annotations

from enum import IntEnum

from net.frozen import dataclass


class Mode(IntEnum):
    """The consensus protocol that orders the log in an epoch."""

    BFT = 1
    RAFT = 2
    AUTO = 3
    """Raft orders everything; a critical entry must carry a Byzantine certificate to take effect."""


class EntryKind(IntEnum):
    DATA = 0
    NOOP = 1
    """Raft §8: a new leader commits a blank entry of its own term."""
    SWITCH = 2
    """Ends the epoch; the payload names the next mode and is signed by an operator (`net.consensus.epoch`)."""
    WITNESSED = 3
    """AUTO: a critical entry wrapped with its Byzantine certificate. It is unwrapped before the application sees it."""
    BATCH = 4
    """Several DATA payloads that are committed in one round (`net.consensus.payload_batch`)."""
    MEMBERSHIP = 5
    """Ends the epoch; the payload names the next epoch's members (`net.consensus.epoch`)."""


ENDS_EPOCH = (EntryKind.SWITCH, EntryKind.MEMBERSHIP)
"""The entry kinds that end an epoch. Such an entry is signed for that epoch, so it cannot be replayed."""


class Phase(IntEnum):
    """The type of a vote in BFT consensus."""

    NOTARIZE = 1
    FINALIZE = 2
    NULLIFY = 3
    FAST = 4
    """Only in stored logs: a single vote that both notarized and finalized (`net.consensus.simplex.fast_epoch`)."""


DECIDING = (Phase.FINALIZE, Phase.FAST)
"""The vote phases in which a quorum proves a commit."""


@dataclass(frozen=True, slots=True)
class Entry:
    """One entry of the replicated log. `term` is the Raft term or Byzantine view in which it was proposed."""

    index: int
    term: int
    kind: EntryKind
    payload: bytes


@dataclass(frozen=True, slots=True)
class Certificate:
    """Proof that an entry is committed.

    In BFT mode it holds a quorum of FINALIZE or FAST signatures; under Raft, only the leader's signature. `context` is
    the epoch's digest, which covers its number, mode, base index and the hash of all earlier entries, so a signature
    from one epoch is never valid in another.
    """

    mode: Mode
    epoch: int
    context: bytes
    phase: Phase
    term: int
    index: int
    parent: bytes
    digest: bytes
    signers: tuple[int, ...]
    signatures: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Committed:
    """A log entry with the certificate that proves it is committed. In AUTO mode, a critical entry also has a
    certificate from BFT consensus, in `witness`."""

    epoch: int
    entry: Entry
    certificate: Certificate
    witness: Certificate | None = None


@dataclass(frozen=True, slots=True)
class RequestVote:
    """Raft's vote request. `transfer` means that the leader requested this election (thesis §3.10).

    Voters then grant their vote even if they have heard from the leader recently.
    """

    epoch: int
    term: int
    candidate: int
    last_log_index: int
    last_log_term: int
    pre_vote: bool
    transfer: bool = False


@dataclass(frozen=True, slots=True)
class RequestVoteReply:
    epoch: int
    term: int
    voter: int
    granted: bool
    pre_vote: bool


@dataclass(frozen=True, slots=True)
class AppendEntries:
    epoch: int
    term: int
    leader: int
    prev_log_index: int
    prev_log_term: int
    leader_commit: int
    round: int
    """A sequence number that the reply echoes, so that the leader can extend its lease (thesis §6.4).

    Round 0 marks a message that only carries the commit index and needs no reply.
    """
    entries: tuple[Entry, ...]


@dataclass(frozen=True, slots=True)
class AppendEntriesReply:
    """A follower's reply to AppendEntries. `conflict_index` is where the leader should resume (§5.3); 0 on success.

    `voting` is False if the reply counts in no quorum, because it comes from a learner or from a voter that lost its
    disk. The leader still uses such a reply to choose what to send next.
    """

    epoch: int
    term: int
    follower: int
    success: bool
    match_index: int
    conflict_index: int
    round: int
    voting: bool = True


@dataclass(frozen=True, slots=True)
class TimeoutNow:
    """Leadership transfer (thesis §3.10): the leader asks an up-to-date follower to campaign at once."""

    epoch: int
    term: int
    leader: int


@dataclass(frozen=True, slots=True)
class ReadIndex:
    """A follower's request for the index from which a read is linearizable (thesis §6.4)."""

    epoch: int
    request_id: int


@dataclass(frozen=True, slots=True)
class ReadIndexReply:
    """The response to `ReadIndex`. `granted` is False if the node is not the leader or cannot confirm that it is."""

    epoch: int
    request_id: int
    granted: bool
    index: int


@dataclass(frozen=True, slots=True)
class Propose:
    """BFT consensus: the leader proposes the block at `height`. `signature` covers the block's digest and the epoch."""

    epoch: int
    view: int
    height: int
    parent: bytes
    kind: EntryKind
    payload: bytes
    leader: int
    signature: bytes


@dataclass(frozen=True, slots=True)
class Vote:
    """A signed vote in BFT consensus. A NULLIFY vote abandons `view` for all blocks at `height` and above."""

    epoch: int
    phase: Phase
    view: int
    height: int
    digest: bytes
    voter: int
    signature: bytes


@dataclass(frozen=True, slots=True)
class CertificateNotice:
    """A relayed certificate, which lets replicas that missed its votes advance to its height or view."""

    epoch: int
    certificate: Certificate


@dataclass(frozen=True, slots=True)
class FetchEntries:
    """A request for up to `limit` committed entries from `first_index` on."""

    epoch: int
    first_index: int
    limit: int


@dataclass(frozen=True, slots=True)
class CommittedEntries:
    """The response to `FetchEntries`, or a heartbeat if it has no entries. `commit_index` is the sender's."""

    epoch: int
    commit_index: int
    entries: tuple[Committed, ...]


@dataclass(frozen=True, slots=True)
class FetchBlock:
    """A request for a block that a vote or certificate refers to, but whose proposal has not arrived."""

    epoch: int
    height: int
    digest: bytes


@dataclass(frozen=True, slots=True)
class Forward:
    """Payloads for the leader to propose, from a node that is not the leader."""

    epoch: int
    kind: EntryKind
    payloads: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class CheckpointVote:
    """A voter's signature on the digest of its checkpoint after entry `index` (`net.consensus.replica.checkpoint`)."""

    epoch: int
    index: int
    digest: bytes
    voter: int
    signature: bytes


@dataclass(frozen=True, slots=True)
class CheckpointCertificate:
    """The signatures of a majority of voters over one checkpoint's digest."""

    index: int
    digest: bytes
    signers: tuple[int, ...]
    signatures: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class FetchSnapshot:
    """A request for the encoded checkpoint at `index`, from byte `offset` on."""

    epoch: int
    index: int
    offset: int


@dataclass(frozen=True, slots=True)
class SnapshotChunk:
    """A piece of an encoded checkpoint of `total_bytes` bytes (Raft §7); every chunk carries the certificate.

    A node sends the first chunk when a peer needs entries that it has compacted away. The peer requests the others.
    """

    epoch: int
    offset: int
    total_bytes: int
    certificate: CheckpointCertificate
    data: bytes


@dataclass(frozen=True, slots=True)
class EvidenceNotice:
    """A broadcast proof that one node signed two contradictory votes (`net.consensus.simplex.votes`).

    `witness` is True if the votes belong to the Byzantine log that certifies critical entries in AUTO mode.
    """

    epoch: int
    witness: bool
    first: Vote
    second: Vote


@dataclass(frozen=True, slots=True)
class GossipVersion:
    """The version that the sender holds of `origin`'s value for `key`."""

    origin: int
    key: int
    version: int


@dataclass(frozen=True, slots=True)
class GossipEntry:
    """A versioned value that `origin` signed."""

    origin: int
    key: int
    version: int
    value: bytes
    signature: bytes


@dataclass(frozen=True, slots=True)
class GossipDigest:
    """The versions that the sender holds. The receiver responds with its newer values and requests those it lacks."""

    versions: tuple[GossipVersion, ...]


@dataclass(frozen=True, slots=True)
class GossipDelta:
    """Entries that the receiver lacks, and the versions that the sender wants."""

    entries: tuple[GossipEntry, ...]
    wanted: tuple[GossipVersion, ...]


class Channel(IntEnum):
    """The channels of application messages, whose bodies `net` carries without reading them."""

    OPINION = 1
    ORDER = 2
    TELEMETRY = 3
    CONTROL = 4


@dataclass(frozen=True, slots=True)
class Application:
    """A message of the application layer.

    `request_id` pairs a response with its request (0: no response is expected). `records` is a packed record array
    whose dtype is registered in `net.wire.layouts` under `layout` (0: no records). A map codec encodes each record as a
    map of its fields; a column codec copies the array's bytes. `body` is opaque.
    """

    channel: Channel
    kind: int
    request_id: int
    step: int
    layout: int
    records: bytes
    body: bytes


ConsensusMessage = (
    RequestVote
    | RequestVoteReply
    | AppendEntries
    | AppendEntriesReply
    | Propose
    | Vote
    | CertificateNotice
    | FetchEntries
    | CommittedEntries
    | FetchBlock
    | Forward
    | TimeoutNow
    | ReadIndex
    | ReadIndexReply
    | CheckpointVote
    | FetchSnapshot
    | SnapshotChunk
    | EvidenceNotice
)
GossipMessage = GossipDigest | GossipDelta
Message = ConsensusMessage | GossipMessage | Application
