"""The payloads of the replicated log and their encoding: decisions with signed opinions, execution reports, and signed
changes of the toggles, trading state, limits, strategy parameters and injected condition.

`net` treats payloads as opaque bytes. The records inside use the serialization toggle of the node that wrote them and
name their own codec, so one log can mix all codecs.
"""

from __future__ import annotations

import functools
import hashlib
import struct
from collections.abc import Callable
from enum import IntEnum
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.model.members import GATEWAY_ID
from core.model.orders import STOP_PREFIX
from core.model.proposals import BAR_DTYPE, OPINION_DTYPE, PROPOSAL_DTYPE
from core.model.records import OrderState
from core.model.state.generations import Candidacy, decode_candidacy, encode_candidacy
from core.model.state.portfolio import ClosedTrade, Fill
from core.model.state.record_timing import decode_records, encode_records
from core.model.state.remembered import UNCHANGED, digest_of, unpack
from core.model.state.signed_changes import (
    ConditionChange,
    LimitsChange,
    ParametersChange,
    ToggleChange,
    TradingChange,
    decode_condition,
    decode_limits,
    decode_parameters,
    decode_toggles,
    decode_trading,
    encode_change,
)
from core.model.state.venue_rules import RulesUpdate, decode_update, encode_update
from core.model.stops import Distances, Firing
from core.model.toggles import Serialization
from net.consensus.payload_batch import payloads_of
from net.frozen import dataclass
from net.identity import SIGNATURE_BYTES
from net.messages import Committed
from net.wire.kinds import CodecKind
from net.wire.layouts import register_layout

PROPOSAL_LAYOUT: Final = 1
OPINION_LAYOUT: Final = 2
REPORT_LAYOUT: Final = 3
BAR_LAYOUT: Final = 4

REPORT_STATES: Final[tuple[OrderState, ...]] = tuple(OrderState)

REPORT_DTYPE: Final = np.dtype(
    [
        ("sequence", "<u8"),  # numbered by the gateway, without gaps
        ("trade_id", "<u8"),  # the venue's trade id; 0 without a fill
        ("quantity", "<i8"),  # lots traded by this report
        ("price", "<i8"),  # ticks; the Veto code if the order was vetoed after its commit
        ("fee", "<i8"),  # cash quanta
        ("client_order_id", "S36"),
        ("state", "u1"),  # index into REPORT_STATES
    ]
)
"""One execution report of the gateway (85 bytes). An event (`core.model.orders.reports`) has its instrument in
`trade_id`."""

register_layout(PROPOSAL_LAYOUT, PROPOSAL_DTYPE)
register_layout(OPINION_LAYOUT, OPINION_DTYPE)
register_layout(REPORT_LAYOUT, REPORT_DTYPE)
register_layout(BAR_LAYOUT, BAR_DTYPE)

CODEC_OF: Final = {each: CodecKind[each.name] for each in Serialization}
"""The codec for each value of the serialization toggle; both have the same name."""

_DECISIONS: Final = struct.Struct("<BBHQQII")  # kind, proposer, opinions, step, judged index, bytes: records, vetoes
_OPINIONS: Final = struct.Struct("<BI")  # peer, bytes of records
_REPORTS: Final = struct.Struct("<BI")  # kind, bytes of records
_BARS: Final = struct.Struct("<BI")  # kind, bytes of records; a DECISIONS payload follows
_FOR_GENERATION: Final = struct.Struct("<BQq")  # kind, generation, deadline; a payload of decisions follows
_OF_GENERATION: Final = struct.Struct("<BQH")  # kind, generation, gateway; a payload of reports follows
_LATE_OPINIONS: Final = struct.Struct("<BQH?B")  # kind, log index, part, is recalled, opinions
_EXITS: Final = struct.Struct("<BHBQQQqH")  # kind, gateway, proposer, step, judged index, generation, deadline, rows
_CUTS_TAG: Final = b"c"  # optional, after the opinions; a uint16 per proposal follows
_MISSED_TAG: Final = b"m"  # optional, after the cuts; two uint64 per proposal follow
_PLANNED_TAG: Final = b"p"  # optional, after the extremes; a uint64 follows
_DISTANCES_TAG: Final = b"d"  # optional, after the planned index; `_DISTANCES` follows for each proposal
_DISTANCES: Final = struct.Struct("<3d?")
_LEVELS_TAG: Final = b"t"  # optional, only after the distances; `Distances.prices` follows for each proposal
_LEVELS: Final = struct.Struct("<3q")
_LAST_REPORT_TAG: Final = b"r"  # optional, after the distances; a uint64 follows
_OWN_LIMITS_TAG: Final = b"l"  # optional, after the last report; a uint16 count and that many uint16 follow
_REMEMBERED_TAG: Final = b"v"  # optional, after the own limits; the values fill the rest of the payload
_WITHDRAWAL: Final = struct.Struct("<BQQQ")  # kind, epoch, term, step; a uint16 per instrument follows


DECODED_KEPT: Final = 64
"""Number of decoded payloads to cache. A large payload takes a few hundred kilobytes."""


class PayloadError(ValueError):
    """A payload of the log is malformed."""


class PayloadKind(IntEnum):
    DECISIONS = 1
    REPORTS = 2
    UNSIGNED_TOGGLES = 3
    """Written by older builds; ignored."""
    TRADING = 4
    LIMITS = 5
    TOGGLES = 6
    LIVE_DECISIONS = 7
    """Decisions with the bars that they were made on."""
    PARAMETERS = 8
    GENERATION_DECISIONS = 16
    """Decisions with the gateway generation that may send them, and their deadline."""
    GENERATION_REPORTS = 17
    APPOINTMENT = 18
    LATE_OPINIONS = 19
    VENUE_RULES = 24
    CONDITION = 25
    EXITS = 26
    WITHDRAWAL = 27
    STOPS = 28


@dataclass(frozen=True, slots=True)
class SignedOpinions:
    """One peer's opinions on a batch of proposals; the signature covers `opinion_bytes`."""

    peer: int
    opinions: NDArray[np.void]
    signature: bytes


@dataclass(frozen=True, slots=True)
class DecisionBatch:
    """The proposals of one step, PROPOSAL_DTYPE[k], with the peers' opinions on them."""

    step: int
    proposer: int
    proposals: NDArray[np.void]
    opinions: tuple[SignedOpinions, ...]
    """The peers' signed opinions; empty in single-round execution, where they follow as `LateOpinions`."""
    judged_index: int = 0
    """Log index of the state against which the proposer checked the limits."""
    limit_vetoes: bytes = b""
    """The result of that limit check: one `Veto` code per row (`core.model.state.limits.check`), or empty if all
    passed. Any node that has the state after `judged_index` can verify it."""
    bars: NDArray[np.void] | None = None
    """Each row's bar at `step`, BAR_DTYPE[k]. On a recorded market they are needed only if a strategy sets its own
    limit prices, which would otherwise be taken as mark prices."""
    cuts: tuple[int, ...] = ()
    """One mask of `Cut.bit` values per row; empty if nothing was cut. Only counted, never acted on."""
    generation: int = 0
    """The only gateway generation that may send the orders (`core.model.state.generations`)."""
    deadline_ms: int = 0
    """Unix time after which the venue must not accept the orders (`core.model.state.deadlines`); 0 only with generation
    0."""
    missed: tuple[int, ...] = ()
    """Two prices per row: the highest and the lowest close that passed undecided while its position was held, or
    zeros. Empty if no row has any."""
    planned_index: int | None = None
    """Log index of the state from which the step was planned; None if the nodes do not compare their plans."""
    distances: tuple[Distances, ...] = ()
    """The exits of each row's position; empty if the strategy has changed none at this step."""
    last_report: int | None = None
    """The last execution report that the plan knew, if a stop could fire after it; otherwise None."""
    own_limits: tuple[int, ...] | None = None
    """The instruments for which the strategy has set a limit price, so that no order of theirs is repeated
    (`core.model.state.due_targets`). None on a recorded market, and before log version 8."""
    remembered: bytes | None = None
    """The strategies' packed values after this step, if this batch carries them (`core.model.state.remembered`)."""

    @property
    def decides_step(self) -> bool:
        return True

    @property
    def needs_opinions(self) -> bool:
        """Whether the orders need the peers' opinions, in this batch or as `LateOpinions`."""
        return True

    @property
    def places_stops(self) -> bool:
        return False

    @property
    def terms(self) -> bytes:
        """What opinions sign besides the proposals, the bars and the deadline."""
        if self.planned_index is None:
            return b""
        return plan_terms(
            self.planned_index,
            missed=self.missed,
            distances=self.distances,
            last_report=self.last_report,
            own_limits=self.own_limits,
            remembered_digest=digest_of(self.remembered),
        )


@dataclass(frozen=True, slots=True)
class GatewayBatch(DecisionBatch):
    """Due orders between two bars (`core.model.state.due_targets`), or stop orders. A gateway's signature replaces
    opinions."""

    gateway: int = GATEWAY_ID
    """Roster id of the signer."""
    middles: tuple[int, ...] = ()
    """The middle of the venue's quote for each row, in ticks; empty for stop orders."""
    signature: bytes = b""
    are_stops: bool = False
    """Whether the rows are stop orders (`core.model.state.stops`). Their `limit_price` is then the trigger."""

    @property
    def decides_step(self) -> bool:
        return False

    @property
    def needs_opinions(self) -> bool:
        return False

    @property
    def places_stops(self) -> bool:
        return self.are_stops


@dataclass(frozen=True, slots=True)
class ReportBatch:
    """Execution reports, signed by the gateway. `reports`: REPORT_DTYPE[k], consecutive sequence numbers."""

    reports: NDArray[np.void]
    signature: bytes
    generation: int = 0
    gateway: int = GATEWAY_ID
    """Roster id of the signer."""


@dataclass(frozen=True, slots=True)
class LateOpinions:
    """The peers' opinions on a batch of decisions that was committed before they arrived.
    The gateway uses them to decide whether to send the orders; the log only records them."""

    index: int
    part: int
    """Index of the batch among the payloads of log entry `index`."""
    opinions: tuple[SignedOpinions, ...]
    is_recalled: bool = False
    """True if the opinions were gathered a second time, after a change of leader or a fault."""


@dataclass(frozen=True, slots=True)
class Withdrawal:
    """A Raft leader's retraction of decisions from a single round that the peers refused, or whose opinions are lost.

    It reopens the step. If a refused leader dies before it, the orders are still denied, and on a live market its
    successor withdraws them. On a recording, a node that remembers no refusal checks only the limits.
    """

    epoch: int
    term: int
    """The leader's term. A copy that is committed later must not undo the successor's decisions."""
    step: int
    instruments: tuple[int, ...]


Payload = (
    DecisionBatch
    | Withdrawal
    | ReportBatch
    | LateOpinions
    | ToggleChange
    | TradingChange
    | LimitsChange
    | ParametersChange
    | ConditionChange
    | Candidacy
    | RulesUpdate
)


def plan_terms(
    planned_index: int,
    *,
    missed: tuple[int, ...],
    distances: tuple[Distances, ...],
    last_report: int | None,
    own_limits: tuple[int, ...] | None,
    remembered_digest: bytes | None,
) -> bytes:
    parts = (
        struct.pack(f"<QI{len(missed)}Q", planned_index, len(missed), *missed),
        _encode_distances(distances),
        _encode_last_report(last_report),
        _encode_own_limits(own_limits),
        _encode_remembered(remembered_digest),
    )
    return b"".join(parts)


def _encode_own_limits(instruments: tuple[int, ...] | None) -> bytes:
    if instruments is None:
        return b""
    return _OWN_LIMITS_TAG + struct.pack(f"<H{len(instruments)}H", len(instruments), *instruments)


def _encode_remembered(data: bytes | None) -> bytes:
    return b"" if data is None else _REMEMBERED_TAG + data


def _encode_last_report(last_report: int | None) -> bytes:
    return b"" if last_report is None else _LAST_REPORT_TAG + struct.pack("<Q", last_report)


def _encode_distances(distances: tuple[Distances, ...]) -> bytes:
    parts = [_DISTANCES.pack(*each[:4]) for each in distances]
    if any(any(each.prices) for each in distances):
        parts += [_LEVELS_TAG, *(_LEVELS.pack(*each.prices) for each in distances)]
    return b"".join(parts)


def _decode_distances(payload: bytes, offset: int, count: int) -> tuple[tuple[Distances, ...], int]:
    """Return the distances of `count` proposals at `offset`, and the offset after them."""
    packed = _slice(payload, offset, count * _DISTANCES.size)
    rows = list(_DISTANCES.iter_unpack(packed))
    offset += len(packed)
    if payload.startswith(_LEVELS_TAG, offset):
        packed = _slice(payload, offset + 1, count * _LEVELS.size)
        rows = [row + prices for row, prices in zip(rows, _LEVELS.iter_unpack(packed), strict=True)]
        offset += 1 + len(packed)
    return tuple(Distances(*row) for row in rows), offset


def opinion_bytes(
    peer: int,
    proposals: NDArray[np.void],
    opinions: NDArray[np.void],
    bars: NDArray[np.void] | None = None,
    deadline_ms: int = 0,
    *,
    terms: bytes = b"",
) -> bytes:
    """Return the digest that a peer signs: its id, the proposals, its opinions, and any bars, deadline and terms."""
    digest = hashlib.sha256(b"tradetui deadline %d opinion" % deadline_ms if deadline_ms else b"tradetui opinion")
    digest.update(bytes([peer]))
    digest.update(proposals.tobytes())
    digest.update(opinions.tobytes())
    if bars is not None:
        digest.update(bars.tobytes())
    if terms:
        digest = hashlib.sha256(b"tradetui plan of %d rows" % proposals.size + digest.digest() + terms)
    return digest.digest()


def report_bytes(reports: NDArray[np.void], generation: int = 0) -> bytes:
    """Return the digest that the gateway signs for a batch of reports."""
    purpose = b"tradetui generation %d reports" % generation if generation else b"tradetui reports"
    return hashlib.sha256(purpose + reports.tobytes()).digest()


def encode_decisions(batch: DecisionBatch, serialization: Serialization) -> bytes:
    """Encode a batch of decisions, with its records in the codec that `serialization` selects."""
    codec = CODEC_OF[serialization]
    records = encode_records(batch.proposals, codec)
    parts = []
    if batch.generation:
        parts.append(_FOR_GENERATION.pack(PayloadKind.GENERATION_DECISIONS, batch.generation, batch.deadline_ms))
    if batch.bars is not None:
        bars = encode_records(batch.bars, codec)
        parts += [_BARS.pack(PayloadKind.LIVE_DECISIONS, len(bars)), bars]
    parts += [
        _DECISIONS.pack(
            PayloadKind.DECISIONS,
            batch.proposer,
            len(batch.opinions),
            batch.step,
            batch.judged_index,
            len(records),
            len(batch.limit_vetoes),
        ),
        records,
        batch.limit_vetoes,
    ]
    parts += _encode_opinions(batch.opinions, codec)
    if batch.cuts:
        parts += [_CUTS_TAG, struct.pack(f"<{len(batch.cuts)}H", *batch.cuts)]
    if batch.missed:
        parts += [_MISSED_TAG, struct.pack(f"<{len(batch.missed)}Q", *batch.missed)]
    if batch.planned_index is not None:
        parts += [_PLANNED_TAG, struct.pack("<Q", batch.planned_index)]
    if batch.distances:
        parts += [_DISTANCES_TAG, _encode_distances(batch.distances)]
    parts.append(_encode_last_report(batch.last_report))
    parts.append(_encode_own_limits(batch.own_limits))
    parts.append(_encode_remembered(batch.remembered))
    return b"".join(parts)


def encode_withdrawal(withdrawal: Withdrawal) -> bytes:
    head = _WITHDRAWAL.pack(PayloadKind.WITHDRAWAL, withdrawal.epoch, withdrawal.term, withdrawal.step)
    return head + np.array(withdrawal.instruments, "<u2").tobytes()


def exit_bytes(batch: GatewayBatch) -> bytes:
    """Return the digest that the gateway signs for a batch of exits."""
    return hashlib.sha256(b"tradetui exits" + _unsigned_exits(batch)).digest()


def encode_exits(batch: GatewayBatch) -> bytes:
    return _unsigned_exits(batch) + batch.signature


def _unsigned_exits(batch: GatewayBatch) -> bytes:
    count = batch.proposals.size
    origin = (batch.gateway, batch.proposer, batch.step, batch.judged_index)
    kind = PayloadKind.STOPS if batch.are_stops else PayloadKind.EXITS
    head = _EXITS.pack(kind, *origin, batch.generation, batch.deadline_ms, count)
    return head + batch.proposals.tobytes() + struct.pack(f"<{0 if batch.are_stops else count}q", *batch.middles)


def _encode_opinions(opinions: tuple[SignedOpinions, ...], codec: CodecKind) -> list[bytes]:
    parts = []
    for signed in opinions:
        rows = encode_records(signed.opinions, codec)
        parts += [_OPINIONS.pack(signed.peer, len(rows)), rows, signed.signature]
    return parts


def encode_late_opinions(late: LateOpinions, serialization: Serialization) -> bytes:
    head = _LATE_OPINIONS.pack(PayloadKind.LATE_OPINIONS, late.index, late.part, late.is_recalled, len(late.opinions))
    return b"".join([head, *_encode_opinions(late.opinions, CODEC_OF[serialization])])


def encode_reports(batch: ReportBatch, serialization: Serialization) -> bytes:
    records = encode_records(batch.reports, CODEC_OF[serialization])
    payload = _REPORTS.pack(PayloadKind.REPORTS, len(records)) + records + batch.signature
    if not batch.generation:
        return payload
    return _OF_GENERATION.pack(PayloadKind.GENERATION_REPORTS, batch.generation, batch.gateway) + payload


def encode_appointment(candidacy: Candidacy) -> bytes:
    return bytes([PayloadKind.APPOINTMENT]) + encode_candidacy(candidacy)


def encode_rules_update(update: RulesUpdate) -> bytes:
    return bytes([PayloadKind.VENUE_RULES]) + encode_update(update)


def encode_toggle_change(change: ToggleChange) -> bytes:
    return bytes([PayloadKind.TOGGLES]) + encode_change(change)


def encode_trading_change(change: TradingChange) -> bytes:
    return bytes([PayloadKind.TRADING]) + encode_change(change)


def encode_limits_change(change: LimitsChange) -> bytes:
    return bytes([PayloadKind.LIMITS]) + encode_change(change)


def encode_parameters_change(change: ParametersChange) -> bytes:
    return bytes([PayloadKind.PARAMETERS]) + encode_change(change)


def encode_condition_change(change: ConditionChange) -> bytes:
    return bytes([PayloadKind.CONDITION]) + encode_change(change)


_KIND_OF: Final = {kind.value: kind for kind in PayloadKind}

_CHANGE_DECODERS: Final[dict[PayloadKind, Callable[[bytes], Payload]]] = {
    PayloadKind.TRADING: decode_trading,
    PayloadKind.LIMITS: decode_limits,
    PayloadKind.TOGGLES: decode_toggles,
    PayloadKind.PARAMETERS: decode_parameters,
    PayloadKind.CONDITION: decode_condition,
}

HOLDS_DECISIONS: Final = frozenset(
    {PayloadKind.DECISIONS, PayloadKind.LIVE_DECISIONS, PayloadKind.GENERATION_DECISIONS}
)


def payload_kind(payload: bytes) -> PayloadKind:
    """Return the kind that a payload's first byte names. Raises PayloadError if it is unknown."""
    try:
        return _KIND_OF[payload[0]]
    except (KeyError, IndexError):
        raise PayloadError(f"the log entry has an unknown payload kind {payload[:1]!r}") from None


@functools.lru_cache(maxsize=DECODED_KEPT)
def decode(payload: bytes) -> Payload:
    """Decode a payload. Raises PayloadError if it is malformed.

    The result is cached, because a node decodes each payload to route it, vote on it and apply it. Do not modify it.
    """
    kind = payload_kind(payload)
    try:
        if kind in (PayloadKind.DECISIONS, PayloadKind.LIVE_DECISIONS):
            return _decode_decisions(payload)
        if kind is PayloadKind.GENERATION_DECISIONS:
            _, generation, deadline_ms = _FOR_GENERATION.unpack_from(payload)
            if generation < 1 or deadline_ms < 1:
                raise PayloadError("invalid log entry: the gateway generation and the order deadline must be positive")
            return _decode_decisions(payload[_FOR_GENERATION.size :], generation, deadline_ms)
        if kind is PayloadKind.GENERATION_REPORTS:
            _, generation, gateway = _OF_GENERATION.unpack_from(payload)
            if generation < 1:
                raise PayloadError("invalid log entry: the gateway generation must be positive")
            return _decode_reports(payload[_OF_GENERATION.size :], generation, gateway)
        if kind is PayloadKind.LATE_OPINIONS:
            _, index, part, is_recalled, count = _LATE_OPINIONS.unpack_from(payload)
            return LateOpinions(index, part, _decode_opinions(payload, _LATE_OPINIONS.size, count)[0], is_recalled)
        if kind in (PayloadKind.EXITS, PayloadKind.STOPS):
            return _decode_exits(payload)
        if kind is PayloadKind.WITHDRAWAL:
            _, epoch, term, step = _WITHDRAWAL.unpack_from(payload)
            return Withdrawal(epoch, term, step, tuple(np.frombuffer(payload[_WITHDRAWAL.size :], "<u2").tolist()))
        if kind is PayloadKind.APPOINTMENT:
            return decode_candidacy(payload[1:])
        if kind is PayloadKind.VENUE_RULES:
            return decode_update(payload[1:])
        if kind is PayloadKind.REPORTS:
            return _decode_reports(payload)
        if kind in _CHANGE_DECODERS:
            return _CHANGE_DECODERS[kind](payload[1:])
    except Exception as error:
        # Any member can put bytes into the log, so any error in reading them means a malformed payload and must not
        # crash the node.
        raise PayloadError(f"malformed {kind.name.lower()} payload: {error}") from error
    raise PayloadError("the log entry holds an unsigned toggle change from an older build")


def _decode_decisions(payload: bytes, generation: int = 0, deadline_ms: int = 0) -> DecisionBatch:
    bars = None
    if payload[0] == PayloadKind.LIVE_DECISIONS:
        _, size = _BARS.unpack_from(payload)
        bars = decode_records(_slice(payload, _BARS.size, size), BAR_LAYOUT)
        payload = payload[_BARS.size + size :]
    _, proposer, opinion_count, step, judged_index, size, vetoes_size = _DECISIONS.unpack_from(payload)
    offset = _DECISIONS.size
    proposals = decode_records(_slice(payload, offset, size), PROPOSAL_LAYOUT)
    offset += size
    limit_vetoes = _slice(payload, offset, vetoes_size)
    if limit_vetoes and len(limit_vetoes) != proposals.size:
        raise PayloadError(
            f"the log entry's payload has {len(limit_vetoes)} limit vetoes for {proposals.size} proposals; expected "
            "one per proposal"
        )
    opinions, offset = _decode_opinions(payload, offset + vetoes_size, opinion_count)
    cuts: tuple[int, ...] = ()
    if proposals.size and payload.startswith(_CUTS_TAG, offset):
        cuts = struct.unpack_from(f"<{proposals.size}H", payload, offset + 1)
        offset += 1 + 2 * proposals.size
    missed: tuple[int, ...] = ()
    if proposals.size and payload.startswith(_MISSED_TAG, offset):
        missed = struct.unpack_from(f"<{2 * proposals.size}Q", payload, offset + 1)
        offset += 1 + 16 * proposals.size
    planned_index = None
    if payload.startswith(_PLANNED_TAG, offset):
        (planned_index,) = struct.unpack_from("<Q", payload, offset + 1)
        offset += 9
    distances: tuple[Distances, ...] = ()
    if proposals.size and payload.startswith(_DISTANCES_TAG, offset):
        distances, offset = _decode_distances(payload, offset + 1, proposals.size)
    last_report = None
    if payload.startswith(_LAST_REPORT_TAG, offset):
        (last_report,) = struct.unpack_from("<Q", payload, offset + 1)
        offset += 9
    own_limits = None
    if payload.startswith(_OWN_LIMITS_TAG, offset):
        (count,) = struct.unpack_from("<H", payload, offset + 1)
        own_limits = struct.unpack_from(f"<{count}H", payload, offset + 3)
        offset += 3 + 2 * count
    remembered = None
    if payload.startswith(_REMEMBERED_TAG, offset):
        remembered = payload[offset + 1 :]
        if remembered != UNCHANGED:
            unpack(remembered)
    elif offset != len(payload):
        raise PayloadError(f"the log entry's payload has {len(payload) - offset} bytes too many")
    return DecisionBatch(
        step=step,
        proposer=proposer,
        proposals=proposals,
        opinions=opinions,
        judged_index=judged_index,
        limit_vetoes=limit_vetoes,
        bars=bars,
        cuts=cuts,
        generation=generation,
        deadline_ms=deadline_ms,
        missed=missed,
        planned_index=planned_index,
        distances=distances,
        last_report=last_report,
        own_limits=own_limits,
        remembered=remembered,
    )


def _decode_exits(payload: bytes) -> GatewayBatch:
    kind, gateway, proposer, step, judged_index, generation, deadline_ms, count = _EXITS.unpack_from(payload)
    are_stops = kind == PayloadKind.STOPS
    layout = f"<{count * PROPOSAL_DTYPE.itemsize}s{0 if are_stops else count}q{SIGNATURE_BYTES}s"
    rows, *middles, signature = struct.unpack(layout, payload[_EXITS.size :])
    return GatewayBatch(
        step=step,
        proposer=proposer,
        proposals=np.frombuffer(rows, PROPOSAL_DTYPE),
        opinions=(),
        judged_index=judged_index,
        generation=generation,
        deadline_ms=deadline_ms,
        gateway=gateway,
        middles=tuple(middles),
        signature=signature,
        are_stops=are_stops,
    )


def _decode_opinions(payload: bytes, offset: int, count: int) -> tuple[tuple[SignedOpinions, ...], int]:
    """Return the opinions that start at `offset`, and the offset after them."""
    opinions = []
    for _ in range(count):
        peer, size = _OPINIONS.unpack_from(payload, offset)
        offset += _OPINIONS.size
        rows = decode_records(_slice(payload, offset, size), OPINION_LAYOUT)
        offset += size
        opinions.append(SignedOpinions(peer, rows, _slice(payload, offset, SIGNATURE_BYTES)))
        offset += SIGNATURE_BYTES
    return tuple(opinions), offset


def _decode_reports(payload: bytes, generation: int = 0, gateway: int = GATEWAY_ID) -> ReportBatch:
    _, size = _REPORTS.unpack_from(payload)
    reports = decode_records(_slice(payload, _REPORTS.size, size), REPORT_LAYOUT)
    return ReportBatch(reports, _slice(payload, _REPORTS.size + size, SIGNATURE_BYTES), generation, gateway)


def _slice(payload: bytes, offset: int, size: int) -> bytes:
    part = payload[offset : offset + size]
    if len(part) != size:
        raise PayloadError("the log entry's payload is cut short")
    return part


@dataclass(frozen=True, slots=True)
class OpenDecision:
    """An accepted decision whose order has not ended yet, with the proof that lets the gateway send it."""

    client_order_id: str
    committed: Committed
    part: int
    """Index of the decision's payload within the entry (`net.consensus.payload_batch`); 0 if it has only one."""
    position: int
    step: int
    instrument: int
    side: int
    quantity: int
    limit_price: int
    generation: int = 0
    deadline_ms: int = 0
    """See `DecisionBatch.deadline_ms`."""

    @property
    def trigger_ticks(self) -> int:
        """The trigger of a stop order, which is its `limit_price`; 0 for any other order."""
        return self.limit_price if self.client_order_id.startswith(STOP_PREFIX) else 0

    @property
    def reason(self) -> int:
        reason: int = self.batch().proposals["reason"].item(self.position)
        return reason

    def batch(self) -> DecisionBatch:
        """Return the batch that holds this decision."""
        batch = decode(payloads_of(self.committed.entry)[self.part])
        assert isinstance(batch, DecisionBatch)
        return batch


@dataclass(frozen=True, slots=True)
class Applied:
    """The result of applying one log entry, or one of its payloads, to the replicated state."""

    payload: Payload | None = None
    accepted: tuple[OpenDecision, ...] = ()
    """Decisions that become orders."""
    denied: int = 0
    vetoes: tuple[int, ...] = ()
    """Veto code by row of a decision batch."""
    closed_trades: tuple[ClosedTrade, ...] = ()
    strays: tuple[str, ...] = ()
    """Client order ids of fills without an open decision. The gateway has booked them; the replicated state has not."""
    problem: str = ""
    """Why the entry changed nothing, if it was malformed or refused as a whole."""
    stale: bool = False
    """True if an operator's change was refused because it was signed for another epoch; signing it again may work."""
    parts: tuple[tuple[bytes, Applied], ...] = ()
    """Each payload of the entry with its result, in order. The fields above are summed over these results."""
    fills: tuple[Fill, ...] = ()
    """The fills that one payload booked; not summed over `parts`."""
    reports: tuple[tuple[Any, ...], ...] = ()
    """The rows of REPORT_DTYPE that were counted."""
    vetoed: tuple[tuple[OpenDecision, int], ...] = ()
    """Accepted decisions that one payload closed as vetoed, each with its `Veto`; not summed over `parts`."""
    ended: tuple[tuple[OpenDecision, int, int], ...] = ()
    """The orders that one payload closed, each with its index into `REPORT_STATES` and its late `Veto` or 0.
    Stop orders are left out."""
    firings: tuple[Firing, ...] = ()
    """The fills of stop orders and the touches that one payload booked; not summed over `parts`."""
    transfers: tuple[Fill, ...] = ()
    """The coins that one payload transferred, as fills at their booked price; not summed over `parts`.
    The result of trades by hand is a fill without lots or price, whose fee is the loss."""


def sum_of(parts: list[tuple[bytes, Applied]]) -> Applied:
    """Combine the results of an entry's payloads into the result of the entry."""
    accepted: list[OpenDecision] = []
    vetoes: list[int] = []
    closed: list[ClosedTrade] = []
    strays: list[str] = []
    reports: list[tuple[Any, ...]] = []
    problems, denied, stale = [], 0, False
    for _, each in parts:
        accepted += each.accepted
        vetoes += each.vetoes
        closed += each.closed_trades
        strays += each.strays
        reports += each.reports
        problems += [each.problem] if each.problem else []
        denied, stale = denied + each.denied, stale or each.stale
    return Applied(
        payload=parts[0][1].payload if len(parts) == 1 else None,
        accepted=tuple(accepted),
        denied=denied,
        vetoes=tuple(vetoes),
        closed_trades=tuple(closed),
        strays=tuple(strays),
        problem="; ".join(problems),
        stale=stale,
        parts=tuple(parts),
        reports=tuple(reports),
    )
