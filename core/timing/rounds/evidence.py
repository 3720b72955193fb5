"""The request and response of `Control.ROUNDS`. Times are nanoseconds on the responding node's monotonic clock."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from core.model.conditions import Condition
from core.model.toggles import Toggles
from core.timing.events import Bounded
from core.timing.rounds.model import LatestVeto, MessageKind, WorkKind

ROWS_MAX: Final = 16_384
HEADERS_MAX: Final = 32
VETOES_MAX: Final = 65_536


class BatchId(msgspec.Struct, frozen=True, tag="batch"):
    """Identifies the sample of a trading round. Every node derives it from the leader's request for opinions."""

    leader: int
    unix_s: int
    has_orders: bool


class ElectionId(msgspec.Struct, frozen=True, tag="election"):
    leader: int
    epoch: int
    term: int


class RefusalId(msgspec.Struct, frozen=True, tag="refusal"):
    """Identifies the sample of the first round of a step in which a follower refused the leader's plan."""

    leader: int
    step: int


SampleId = BatchId | ElectionId | RefusalId


class Batch(msgspec.Struct, frozen=True):
    """The proposals in a request for opinions."""

    request_id: int
    step: int
    first_instrument: int
    proposals: int
    orders: int


class Header(msgspec.Struct, frozen=True, kw_only=True):
    """A node's situation when it began a sample."""

    id: SampleId
    at_ns: Bounded
    unix_ns: Bounded
    term: int
    toggles: Toggles
    condition: Condition
    voters: Annotated[tuple[int, ...], msgspec.Meta(min_length=1, max_length=100)]
    opinion_quorum: int
    """How many opinions the leader needs, including its own."""
    batch: Batch | None
    """None in an election."""


class Label(msgspec.Struct, frozen=True, array_like=True):
    """The description of a message. Sender and receiver compute the same label, so the wire format needs no id."""

    kind: MessageKind
    first: int
    last: int
    """The range of log indexes or heights that the message is about; or the request's id, or the term to be won."""
    tag: int = 0
    """Distinguishes messages about the same thing: Raft's round number, or a checksum of the digest voted for."""
    epoch: int = 0
    term: int = 0
    is_byzantine: bool = False


class MessageRow(msgspec.Struct, frozen=True, array_like=True, tag=0):
    at_ns: Bounded
    is_sent: bool
    peer: int
    label: Label
    cause: int | None = None
    """The index of the row whose message made the replica send this message; None for a timer or the application."""
    vetoes: Annotated[bytes, msgspec.Meta(max_length=VETOES_MAX)] = b""
    """An opinion's veto code for each proposal."""


class WorkRow(msgspec.Struct, frozen=True, array_like=True, tag=1):
    kind: WorkKind
    start_ns: Bounded
    end_ns: Bounded
    request_id: int = 0


class CommitRow(msgspec.Struct, frozen=True, array_like=True, tag=2):
    at_ns: Bounded
    cause: int | None
    epoch: int
    index: int
    height: int | None
    """The height of the Byzantine block that certifies the entry, if any."""
    batches: list[tuple[int, int, int]]
    """The proposer, step and first instrument of each batch in the entry."""


class LeaderRow(msgspec.Struct, frozen=True, array_like=True, tag=3):
    at_ns: Bounded
    cause: int | None
    election: ElectionId


Row = MessageRow | WorkRow | CommitRow | LeaderRow


class RoundSample(msgspec.Struct, frozen=True):
    """What one node did around a round, in order. It includes parts of other rounds."""

    rows: Annotated[list[Row], msgspec.Meta(max_length=ROWS_MAX)]
    until_ns: Bounded
    is_full: bool
    has_fault: bool = False
    """Whether the node had an injected fault when the sample began."""
    has_withdrawal: bool = False
    """Whether the node applied a `Withdrawal` of the sampled step."""


class RoundsRequest(msgspec.Struct, frozen=True):
    sample: SampleId | None = None
    """The sample to return; None asks for the headers of the rounds that the node led or won."""


class RoundsResponse(msgspec.Struct, frozen=True):
    now_ns: Bounded
    headers: Annotated[tuple[Header, ...], msgspec.Meta(max_length=HEADERS_MAX)] = ()
    sample: RoundSample | None = None
    veto: LatestVeto | None = None
    """The latest veto that the node has received; sent with the headers."""
