"""Messages between monitors and the swarm: the bodies of `Application` messages, as MessagePack.

The serialization toggle selects the codec of the message around a body; the body itself is always MessagePack.
"""

from __future__ import annotations

from dataclasses import astuple, dataclass, field, fields
from enum import IntEnum, unique
from functools import lru_cache
from typing import Any, Final, TypeVar

import msgpack
import msgspec
import numpy as np

from core.model.records import (
    CycleRecord,
    EventRow,
    InControl,
    NodeStatus,
    OrderRow,
    OwnSpan,
    PositionRow,
    ResultsRow,
)
from core.model.toggles import Toggles, from_dict
from core.model.trade_changes import ChangeCount
from net.consensus.certificate import FIRST_RULES
from net.consensus.epoch import Epoch, make_epoch, with_fast_path
from net.consensus.membership import decode_membership, encode_membership
from net.messages import Application, Channel, Mode

_ARRAYS = ("count", "inclusive_ms", "exclusive_ms", "background_ms")


@unique
class Telemetry(IntEnum):
    """Kinds on `Channel.TELEMETRY`."""

    SUBSCRIBE = 1
    """Operator to node or gateway: push from now on; body {"from_cycle": int, "events_after_ns": int,
    "interval_s": float}."""
    CYCLES = 2
    STATUS = 3
    GATEWAY = 4


@unique
class Control(IntEnum):
    """Kinds on `Channel.CONTROL`; each is answered by REPLY with the same request id."""

    REPLY = 0
    PROFILE = 2
    """Body {"seconds": float}: sample the node's event loop; the reply's files map names to bytes, and its
    decisions count those committed meanwhile."""
    PROOFS_WANTED = 3
    """Node to node: send the certificates of open decisions (after a restore from a peer's snapshot). No body."""
    PROOFS = 4
    """The answer; the body is that of `core.state.snapshot.proofs_of`."""
    EPOCH = 5
    """Which epoch runs, and who is in it: what a change of membership or of the mode must be signed over. Beside it the
    toggles that hold: {"toggles"}."""
    CHANGE_MEMBERS = 6
    """Body {"change": bytes}: a change of membership that an operator signed (`net.consensus.epoch`)."""
    TRADING = 7
    """Body {"change": bytes}: a signed change of the trading state (`core.state.signed_changes`); to the gateway, which
    obeys a stricter state at once and answers {"text", "orders_sent", "cancels_sent"}, and to the leader, which commits
    it; "overtaken" in its answer: a change of a later date keeps trading looser, so this is to be signed again.
    """
    SET_TOGGLES = 8
    """Body {"change": bytes}: toggles that an operator signed (`core.state.signed_changes`); answered {"text", "stale"}
    once they hold."""
    TRACE = 9
    """Body {"after_ns": int}: what this node did when, lately, of which the end lies after that of its own clock
    (`core.tracing.cycle_trace.TraceBuffer.to_dict`); to the gateway, what it and the session's own venue did."""
    FAULT = 10
    """Body {"fault": str}: do wrong on purpose from now on (`core.model.records.Fault`), or do right again."""
    SESSION = 11
    """What a monitor without the session's directory must know: {"name", "settings"}. No body."""
    LADDER = 13
    """To the gateway, body {"instrument": str, "levels": int}: the venue's book (`core.model.book_ladder`)."""
    CLAIM = 12
    """Take or give up control (`core.model.messages.Claim`)."""
    TIMERS = 15
    """Body {"on": bool}: time the spans of a cycle, or only the cycle; this node alone, until it is asked again."""
    CYCLES = 16
    """Body {"cycles": int}: trade so many in all before resting; this node alone, until it is started again. Of a swarm
    that trades without end, or for longer, nothing changes."""
    CHART = 18
    """Body {"instrument": str, "steps": int}: the last so many prices and the equity (`core.model.price_chart`)."""
    ORDER = 19
    """To the gateway, body {"order": str}, a client order id: what became of it (`core.model.order_history`). To a
    node, with the place of its decision, {"order", "epoch", "index", "position"}: who proposed it, and who thought what
    of it."""
    DENIED = 21
    """The latest decisions that were denied: {"decisions"}, as of `core.model.order_history`. No body."""
    PROCESS = 20
    """What the node's process uses (`core.model.records.ProcessUse`). No body."""
    RESOLVE = 40
    """To the gateway. Body {}: the orders in doubt, {"orders"}. Body {"resolution"}: end one of them, {"text"}. See
    `core.model.resolution`."""
    RECORDER = 60
    """To a node, body {"note": bytes}: a recorder's note to the others; the reply {"notes"} holds theirs."""
    DISK = 30
    """Node to node: the body is the id of the sender's disk (`core.node.members.first_start`)."""
    KNOWN_DISK = 31
    """The response: the first disk id that was seen with the receiver's key."""
    HISTORY_WANTED = 32
    """Node to node, body [after, last]: send the orders of these log entries (`core.node.members.backfill`)."""
    HISTORY = 33
    """The response: a compressed `Excerpt`."""
    LIMITS = 14
    """Body {"change": bytes}: new limits that an operator signed (`core.state.signed_changes`)."""
    PARAMETERS = 17
    """Body {"change": bytes}: parameters of the user's own strategy that an operator signed."""
    MEMBER = 50
    """To a node, gateway or recorder, like the next three (`core.runtime.remote`): {"version", "nonce"}. No body."""
    STOP = 51
    """Body {"signature": bytes}: end the process for good. An operator signs the member's key and nonce."""
    FILES = 52
    """Body {"part": str}: take a snapshot of that part of the member's records; {"files": {name: bytes}}."""
    READ = 53
    """Body {"name", "page", "digests"}: the first page of a snapshot's file, from `page` on, that the asker lacks."""
    RELAY = 54
    """To a node. Body {"to", "kind", "values"}: pass one of the four on to a recorder. Body {}: the sender is one."""


@unique
class OrderKind(IntEnum):
    """Kinds on `Channel.ORDER`, between the leading node and the gateway."""

    PREPARE = 1
    """An uncommitted payload: build its orders, send nothing."""
    EXECUTE = 2
    """A committed entry with its certificate and the positions in it to send now."""
    JOURNALED = 3
    PLACED = 4
    """The venue acknowledged the order."""
    CLOSED = 5
    """The order ended; the body names ids and, in the same order, states."""
    REPORTS_SINCE = 6
    REPORTS = 7
    REFUSED = 8
    VENUE = 9
    """The gateway's word on the venue; body {"state": str, "generation": int}."""
    MEMBERS = 10
    """A node's word on who votes, and how; body {"epoch": int, "mode": int, "membership": bytes, "rules": int}
    (`net.consensus.membership`). Release 0.1 leaves `rules` out and means the first."""
    TRADING = 11
    """Node to gateway: the committed entry of a change of the trading state or of the limits; body {"proof": bytes}.
    Or the last such change that holds at the node, as a payload of the log; body {"applied": bytes}.
    Gateway to node: a change that the gateway signed, to be committed; body {"change": bytes, "generation": int}.
    """
    GENERATION = 16
    """Node to gateway: the appointed generation; body {"number": int, "nonce": bytes, "wanted": bool}. `wanted`: the
    receiver should offer to succeed it. The appointed gateway also gets {"handover": bytes, "signature": bytes}
    (`core.state.handover`)."""
    CANDIDACY = 17
    """Gateway to node: the body is an encoded `core.state.generations.Candidacy`."""
    TOGGLES = 18
    """Node to gateway: the toggles that apply to links; the body is a `core.model.link_toggles.LinkToggles`."""
    VENUE_RULES = 24
    """Gateway to node: the body is an encoded `core.state.venue_rules.RulesUpdate`, to be committed."""


@dataclass(frozen=True, slots=True)
class NodeReport:
    """One node's status push."""

    status: NodeStatus
    toggles: Toggles
    cycles_total: int
    decisions_total: int
    denied_total: int
    positions: tuple[PositionRow, ...]
    cash: float
    equity: float
    events: tuple[EventRow, ...]
    """Events since the last push."""
    captions: tuple[str, ...]
    market: str
    trading: str = "active"
    """`core.state.signed_changes.TradingState` of the log as this node has applied it."""
    trading_reason: str = ""
    fault: str = "none"
    """What the node does wrong on purpose (`core.model.records.Fault`)."""
    in_control: InControl | None = None
    limits: dict[str, float] = field(default_factory=dict)
    """`core.state.limits.Limits` as this node has applied them: quote currency, the price band in basis points."""
    results: ResultsRow | None = None
    denials: tuple[tuple[str, int], ...] = ()
    """Why decisions were denied, since this process started; the most frequent first."""
    told_ns: int = 0
    """When this was so, by the node's clock (Unix)."""
    signed_ns: int = 0
    """The latest date of an operator's signed change that this node has applied: a new one needs a later date."""
    claimed_ns: int = 0
    """The latest date of a claim to control that this node has heard."""


@dataclass(frozen=True, slots=True)
class GatewayReport:
    """The gateway's status push; `orders` are those that changed since the last one."""

    pid: int
    venue: str
    orders_sent: int
    orders_filled: int
    orders_rejected: int
    orders: tuple[OrderRow, ...]
    events: tuple[EventRow, ...] = field(default=())
    trading: str = "active"
    """What the gateway lets through: as strict as the log's state, or stricter."""
    trading_reason: str = ""
    signed_ns: int = 0
    """The date of the change of the trading state that it obeyed last."""
    changes: tuple[ChangeCount, ...] = ()
    """Orders that the gateway or the venue denied, or that ended unfilled, by reason."""
    generation: int = 0
    """The generation that the gateway acts as; 0 on a standby, and under rules 1 and 2."""
    standby: bool = False
    """Whether the gateway waits for an appointment. It then has no link to the venue."""
    orders_in_doubt: int = 0
    """Orders that the venue may or may not have received; their instruments are not traded."""
    orders_to_resolve: int = 0
    """The orders in doubt that have no deadline at the venue, and so may need `tradetui resolve`."""


def epoch_to_dict(epoch: Epoch) -> dict[str, Any]:
    """What an operator must know of the running epoch; the answer to `Control.EPOCH`."""
    return {
        "number": epoch.number,
        "mode": int(epoch.mode),
        "base_index": epoch.base_index,
        "base_digest": epoch.base_digest,
        "leader_hint": epoch.leader_hint,
        "membership": encode_membership(epoch.membership),
        "fast_path": epoch.fast_path,
        "rules": epoch.rules,
    }


def epoch_from_dict(values: dict[str, Any]) -> Epoch:
    """Undo `epoch_to_dict`; raises KeyError, ValueError for other values."""
    epoch = make_epoch(
        values["number"],
        Mode(values["mode"]),
        values["base_index"],
        values["base_digest"],
        values["leader_hint"],
        decode_membership(values["membership"]),
        values.get("rules", FIRST_RULES),
    )
    return with_fast_path(epoch) if values["fast_path"] else epoch


def pack(values: Any) -> bytes:
    """MessagePack of plain values."""
    return bytes(msgpack.packb(values))


def unpack(body: bytes) -> Any:
    """Plain values back; raises ValueError on anything malformed."""
    try:
        return msgpack.unpackb(body, strict_map_key=False)
    except Exception as error:
        raise ValueError(f"malformed telemetry body: {error}") from error


def application(channel: Channel, kind: int, values: Any = None, *, request_id: int = 0) -> Application:
    """An application message with a MessagePack body and no records."""
    return Application(channel, kind, request_id, 0, 0, b"", b"" if values is None else pack(values))


_CYCLE_FIELDS = tuple(each.name for each in fields(CycleRecord) if each.name != "tree")


def cycle_to_dict(record: CycleRecord) -> dict[str, Any]:
    values = {name: getattr(record, name) for name in _CYCLE_FIELDS}
    values["toggles"] = record.toggles.as_dict()
    for name in _ARRAYS:
        values[name] = values[name].tobytes()
    del values["own_spans"]  # an earlier release reads cycles that have none
    if not record.market_ns:
        del values["market_ns"]
    if record.cpu_ms is None and record.run_queue_ms is None:
        del values["cpu_ms"], values["run_queue_ms"]
    if record.own_spans:
        values["own_spans"] = [astuple(each) for each in record.own_spans]
    return values


@lru_cache(maxsize=16)  # every cycle's record carries its toggles
def _toggles_of(items: tuple[tuple[str, bool | str], ...]) -> Toggles:
    return from_dict(dict(items))


def cycle_from_dict(values: dict[str, Any]) -> CycleRecord:
    values = dict(values)
    values["toggles"] = _toggles_of(tuple(dict(values["toggles"]).items()))
    values["own_spans"] = tuple(OwnSpan(*each) for each in values.get("own_spans", ()))
    for name in _ARRAYS:
        values[name] = np.frombuffer(values[name], np.int64 if name == "count" else np.float64)
    return CycleRecord(**values)


def report_message(report: NodeReport | GatewayReport) -> Application:
    """The push of a status: read straight from the records, up to ten times a second for each monitor."""
    kind = Telemetry.STATUS if isinstance(report, NodeReport) else Telemetry.GATEWAY
    return Application(Channel.TELEMETRY, kind, 0, 0, 0, b"", _REPORTS.encode(report))


def node_report(body: bytes) -> NodeReport:
    """The body of a node's `report_message`; raises ValueError on anything else."""
    return _report(_NODE_REPORT, body)


def gateway_report(body: bytes) -> GatewayReport:
    """The body of the gateway's `report_message`; raises ValueError on anything else."""
    return _report(_GATEWAY_REPORT, body)


_Report = TypeVar("_Report", NodeReport, GatewayReport)


def _report(decoder: msgspec.msgpack.Decoder[_Report], body: bytes) -> _Report:
    try:
        return decoder.decode(body)
    except msgspec.MsgspecError as error:
        raise ValueError(f"malformed telemetry body: {error}") from error


def plain_number(value: object) -> float | int:
    """A NumPy scalar as a number of Python's: for encoders that know only these."""
    if isinstance(value, np.generic):
        number: float | int = value.item()
        return number
    raise NotImplementedError(f"{type(value).__name__} cannot be serialised")


_REPORTS = msgspec.msgpack.Encoder(enc_hook=plain_number)

_NODE_REPORT = msgspec.msgpack.Decoder(NodeReport)

_GATEWAY_REPORT = msgspec.msgpack.Decoder(GatewayReport)

LABEL_CHARACTERS_MAX: Final = 64


@dataclass(frozen=True, slots=True)
class Claim:
    """An operator takes control, or gives it up (`held` False). `label` says who that is, in its own words."""

    claimed_ns: int
    held: bool
    label: str

    def to_dict(self) -> dict[str, object]:
        return {"claimed_ns": self.claimed_ns, "held": self.held, "label": self.label}

    @classmethod
    def from_dict(cls, values: dict[str, Any]) -> Claim:
        """Decode `values`. Raises ValueError, KeyError or TypeError if they are invalid."""
        claimed_ns, held, label = values["claimed_ns"], values["held"], values["label"]
        if not isinstance(claimed_ns, int) or not isinstance(held, bool) or not isinstance(label, str):
            raise TypeError("invalid request for control of the swarm: expected a timestamp, a boolean and a name")
        if len(label) > LABEL_CHARACTERS_MAX or not label.isprintable():
            raise ValueError(
                f"the operator's name in a request for control must be printable and at most {LABEL_CHARACTERS_MAX} "
                "characters long"
            )
        return cls(claimed_ns, held, label)
