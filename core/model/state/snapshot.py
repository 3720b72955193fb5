"""Builds the initial replicated state, and serialises the state for checkpoints of the log.

The bytes depend only on the applied entries, so that all nodes sign the same checkpoint. Anything that can differ
between nodes is omitted: which signatures a certificate collected, their phase (FAST or FINALIZE), and the term in
which a follower learnt of a Raft commit.

A restored open decision therefore has a certificate without signatures. In Raft mode the leader vouches for it. In
Byzantine mode, `adopt_proofs` restores the signatures from `proofs_of`, which the node stored next to the checkpoint or
requests from a peer.
"""

from __future__ import annotations

import copy
import dataclasses
from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Final

import msgpack
import numpy as np

from core.model.conditions import Condition
from core.model.records import OrderState
from core.model.rule_history import RULES_OF_GENERATIONS, RULES_OF_OWN_UNITS
from core.model.rules import UnknownRulesError, check_known
from core.model.state.agreed_bars import AgreedBars
from core.model.state.condition import InjectedCondition
from core.model.state.due_targets import DueTargets
from core.model.state.entries import OpenDecision
from core.model.state.generations import Generations
from core.model.state.last_exits import exit_rows, exits_from_rows
from core.model.state.limits import Limits, limit_values
from core.model.state.machine import SwarmState
from core.model.state.portfolio import Portfolio, TradingResults
from core.model.state.position_tracks import PositionTracks
from core.model.state.recent_exposure import RecentExposure
from core.model.state.remembered import RememberedValues
from core.model.state.shortfalls import Shortfalls
from core.model.state.signed_changes import (
    TradingState,
    decode_limits,
    decode_trading,
    encode_change,
    switch_fields,
    switch_of,
    toggle_values,
)
from core.model.state.stops import StopOrders
from core.model.state.venue_rules import VenueRules
from core.model.toggles import from_dict
from net.consensus.certificate import FIRST_RULES, CertificateError, Verifier, verify_committed
from net.consensus.membership import decode_membership, encode_membership
from net.messages import Certificate, Committed, CommittedEntries, Entry, EntryKind, Mode, Phase
from net.storage.compressed import DamagedFileError
from net.wire.codec import WireError, decode, encode
from net.wire.kinds import CodecKind

FORMAT: Final = 5


def take_snapshot(state: SwarmState) -> bytes:
    """Serialise the whole state. All nodes that applied the same entries get the same bytes."""
    entries: dict[int, Committed] = {}
    for decision in state.open_decisions.values():
        entries.setdefault(decision.committed.entry.index, decision.committed)
    order = state.switch_order
    values = {
        "format": FORMAT,
        "index": state.applied_index,
        "chain": state.chain,
        "membership": encode_membership(state.membership),
        "memberships_before": [(until, encode_membership(each)) for until, each in state.memberships_still_needed()],
        "portfolio": state.portfolio.to_bytes(),
        "toggles": (toggle_values(state.toggles), state.toggles_signed_ns, order and switch_fields(order)),
        "trading": (str(state.trading), state.trading_pressed_ns, state.trading_reason),
        "limits": (limit_values(state.limits), state.limits_signed_ns),
        "operators": (
            state.trading_change and encode_change(state.trading_change),
            state.limits_change and encode_change(state.limits_change),
        ),
        "decisions_committed": state.decisions_committed,
        "decisions_denied": state.decisions_denied,
        "orders_closed": sorted((kind.value, count) for kind, count in state.orders_closed.items()),
        "results": state.results.to_row(),
        "last_report": state.last_report,
        "decided_step": state.decided_step.astype("<i8").tobytes(),
        "marks": state.marks.astype("<i8").tobytes(),
        "recent": state.recent.to_rows(),
        "entries": [_committed_fields(committed) for committed in entries.values()],
        "open": [_decision_fields(decision) for decision in state.open_decisions.values()],
    }
    if state.rules != FIRST_RULES:
        values["rules"] = state.rules
    if state.rules >= RULES_OF_OWN_UNITS:
        values["units"] = state.units
        values["parameters"] = (sorted(state.parameters.items()), state.parameters_signed_ns)
    if state.kept_lots:
        values["kept"] = sorted(state.kept_lots.items())
        values["rested"] = sorted(state.rested_steps.items())
    if state.late_fills:
        values["late fills"] = sorted(state.late_fills.items())
    if tracks := state.tracks.to_row():
        values["tracks"] = tracks
    if state.rules >= RULES_OF_GENERATIONS:
        values["generations"] = state.generations.to_row()
    if venue_rules := state.venue_rules.to_bytes():
        values["venue_rules"] = venue_rules
    if state.injected.signed_ns:
        values["condition"] = state.injected.to_row()
    if state.due_targets.has_exits:
        values["exits"] = state.due_targets.to_rows()
    if state.due_targets.entries:
        values["due_entries"] = state.due_targets.entries.to_rows()
    if state.due_targets.forgotten:
        values["forgotten"] = sorted(state.due_targets.forgotten.items())
    if state.resumed_ns:
        values["resumed"] = state.resumed_ns
    if state.last_exits:
        values["last_exits"] = exit_rows(state.last_exits)
    if state.shortfalls:
        values["shortfalls"] = state.shortfalls.to_rows()
    if state.stops:
        values["stops"] = state.stops.to_bytes()
    if state.remembered:
        values["remembered"] = state.remembered.to_bytes()
    if state.live_bars is not None:
        values["live"] = (state.cycles_decided, state.live_bars.to_row())
    packed: bytes = msgpack.packb(values)
    return packed


def restore_snapshot(state: SwarmState, data: bytes) -> None:
    """Restore `state` from the output of `take_snapshot`. Certificates that it holds for open decisions are kept.

    Raises ValueError, and changes nothing, if the bytes are not a snapshot of this market or need a newer log version.
    """
    restored = copy.copy(state)
    try:
        values: dict[str, Any] = msgpack.unpackb(data, use_list=False)
        if values["format"] != FORMAT:
            raise ValueError(
                f"the snapshot's format {values['format']} is from another build, expected {FORMAT}; start a new "
                "session"
            )
        restored.rules = values.get("rules", FIRST_RULES)
        check_known(restored.rules)
        if values.get("units", state.units) != state.units:
            raise ValueError("the snapshot's instruments, ticks or lots differ from this market's")
        _restore_positions(restored, values)
        _restore_controls(restored, values)
        _restore_orders(restored, values)
    except UnknownRulesError:
        raise
    except (ValueError, KeyError, TypeError, IndexError, AttributeError, msgpack.UnpackException) as error:
        raise ValueError(f"swarm snapshot of {len(data)} bytes cannot be read: {error!r:.300}") from error
    proven = [decision.committed for decision in state.open_decisions.values()]
    for each in dataclasses.fields(SwarmState):
        setattr(state, each.name, getattr(restored, each.name))
    state.follow_roster()
    state.assessed.clear()
    _put_back(state, proven)


def _restore_positions(state: SwarmState, values: dict[str, Any]) -> None:
    instruments = len(state.spec.instruments)
    state.portfolio = Portfolio.from_bytes(values["portfolio"])
    state.decided_step = np.frombuffer(values["decided_step"], "<i8").astype(np.int64)
    state.marks = np.frombuffer(values["marks"], "<i8").astype(np.int64)
    if {state.portfolio.instruments, state.decided_step.size, state.marks.size} != {instruments}:
        raise ValueError(f"the snapshot has {state.portfolio.instruments} instruments; this market has {instruments}")
    state.tracks = PositionTracks.from_row(values.get("tracks", ()), instruments)
    state.due_targets = DueTargets(values.get("exits", ()), values.get("due_entries", ()), values.get("forgotten", ()))
    state.last_exits = exits_from_rows(values.get("last_exits", ()))
    state.shortfalls = Shortfalls(values.get("shortfalls", ()))
    state.kept_lots = dict(values.get("kept", ()))
    state.remembered = RememberedValues.from_bytes(values.get("remembered", b""))
    state.rested_steps = dict(values.get("rested", ()))
    state.late_fills = dict(values.get("late fills", ()))
    state.recent = RecentExposure.from_rows(values["recent"], values["index"], instruments)
    state.results = TradingResults.from_row(values["results"])
    if state.live_bars is not None:
        state.cycles_decided = values["live"][0]
        state.live_bars = AgreedBars.from_row(values["live"][1], instruments)


def _restore_controls(state: SwarmState, values: dict[str, Any]) -> None:
    """Restore what operators change: the members, toggles, trading state, limits, parameters and condition."""
    state.membership = decode_membership(values["membership"])
    earlier = values["memberships_before"]
    state.memberships_before = tuple((int(until), decode_membership(each)) for until, each in earlier)
    toggles, state.toggles_signed_ns, switch = values["toggles"]
    state.toggles = from_dict(toggles)
    state.switch_order = None if switch is None else switch_of(switch)
    trading, state.trading_pressed_ns, state.trading_reason = values["trading"]
    state.trading = TradingState(trading)
    state.resumed_ns = values.get("resumed", 0)
    limits, state.limits_signed_ns = values["limits"]
    state.limits = Limits(*limits)
    trading_change, limits_change = values["operators"]
    state.trading_change = None if trading_change is None else decode_trading(trading_change)
    state.limits_change = None if limits_change is None else decode_limits(limits_change)
    if "parameters" in values:
        parameters, state.parameters_signed_ns = values["parameters"]
        state.parameters = dict(parameters)
    condition, signed_ns = values.get("condition", (Condition.NONE, 0))
    state.injected = InjectedCondition(state.injected.is_allowed, Condition(condition), int(signed_ns))


def _restore_orders(state: SwarmState, values: dict[str, Any]) -> None:
    """Restore the gateways, the orders, and the counters of the log."""
    if "generations" in values:
        state.generations = Generations.from_row(values["generations"])
    else:
        state.generations = Generations(state.generations.keys)
    state.venue_rules = VenueRules.from_bytes(values.get("venue_rules", b""), state.spec)
    state.orders_closed = {OrderState(kind): count for kind, count in values["orders_closed"]}
    entries = {committed.entry.index: committed for committed in map(_committed, values["entries"])}
    decisions = [_decision(fields, entries) for fields in values["open"]]
    state.open_decisions = OrderedDict((decision.client_order_id, decision) for decision in decisions)
    state.stops = StopOrders.from_bytes(values.get("stops", b""))
    counters = [values[name] for name in ("index", "last_report", "decisions_committed", "decisions_denied")]
    if not all(type(count) is int and count >= 0 for count in counters) or len(values["chain"]) != 32:
        raise DamagedFileError("the snapshot is damaged: its counters or hash chain are out of range")
    state.applied_index, state.last_report, state.decisions_committed, state.decisions_denied = counters
    state.chain = values["chain"]


def is_proven(committed: Committed) -> bool:
    """Return whether the gateway would accept the entry's certificate: in Byzantine mode, it must have signatures."""
    return committed.certificate.mode is not Mode.BFT or bool(committed.certificate.signers)


def proofs_of(state: SwarmState) -> bytes:
    """Encode the entries of all open decisions with their signed certificates, as input for `adopt_proofs`."""
    found = {
        d.committed.entry.index: d.committed for d in state.open_decisions.values() if d.committed.certificate.signers
    }
    return encode(CommittedEntries(0, state.applied_index, tuple(found.values())), CodecKind.CAPNP)


def adopt_proofs(state: SwarmState, data: bytes) -> int:
    """Fill in the missing signed certificates of open decisions from `data`, the output of `proofs_of`.

    Return the number of entries that still lack a certificate. Each signature is verified with the keys of the
    decision's epoch, because the voters may have changed since. Raises ValueError for invalid bytes.
    """
    try:
        message = decode(data)
    except WireError as error:
        raise ValueError(f"cannot decode the proofs of committed entries ({len(data)} bytes): {error}") from error
    if not isinstance(message, CommittedEntries):
        raise ValueError(f"cannot decode the proofs: expected CommittedEntries, got {type(message).__name__}")  # noqa: TRY004 - malformed data, not a wrong call
    missing = {d.committed.entry.index for d in state.open_decisions.values() if not is_proven(d.committed)}
    verifiers: dict[int, Verifier] = {}
    good = []
    for committed in message.entries:
        if committed.entry.index not in missing:
            continue
        epoch = committed.epoch
        if epoch not in verifiers:
            verifiers[epoch] = Verifier(state.members_of(epoch).voter_keys)
        try:
            verify_committed(committed, verifiers[epoch])
        except CertificateError:
            continue
        good.append(committed)
    _put_back(state, good)
    return len({d.committed.entry.index for d in state.open_decisions.values() if not is_proven(d.committed)})


def _put_back(state: SwarmState, proofs: Iterable[Committed]) -> None:
    known = {_place(committed): committed for committed in proofs if committed.certificate.signers}
    for name, decision in state.open_decisions.items():
        proof = known.get(_place(decision.committed))
        if proof is not None:
            state.open_decisions[name] = replace(decision, committed=proof)


def _place(committed: Committed) -> tuple[int, Entry, bytes, bytes]:
    certificate = committed.certificate
    return (committed.epoch, committed.entry, certificate.context, certificate.digest)


def _committed_fields(committed: Committed) -> tuple[Any, ...]:
    entry, witness = committed.entry, committed.witness
    return (
        committed.epoch,
        (entry.index, entry.term, int(entry.kind), entry.payload),
        _statement(committed.certificate, Phase.FINALIZE, entry.term),
        # The Byzantine certificate of a critical entry is part of the entry's own bytes, the same on every node.
        None
        if witness is None
        else (_statement(witness, witness.phase, witness.term), witness.signers, witness.signatures),
    )


def _statement(certificate: Certificate, phase: Phase, term: int) -> tuple[Any, ...]:
    return (
        int(certificate.mode),
        certificate.epoch,
        certificate.context,
        int(phase),
        term,
        certificate.index,
        certificate.parent,
        certificate.digest,
    )


def _certificate(statement: Any, signers: Any = (), signatures: Any = ()) -> Certificate:
    mode, epoch, context, phase, term, index, parent, digest = statement
    return Certificate(Mode(mode), epoch, context, Phase(phase), term, index, parent, digest, signers, signatures)


def _committed(fields: Any) -> Committed:
    epoch, (index, term, kind, payload), statement, witness = fields
    entry = Entry(index, term, EntryKind(kind), payload)
    return Committed(epoch, entry, _certificate(statement), None if witness is None else _certificate(*witness))


def _decision_fields(decision: OpenDecision) -> tuple[Any, ...]:
    return (
        decision.client_order_id,
        decision.committed.entry.index,
        decision.part,
        decision.position,
        decision.step,
        decision.instrument,
        decision.side,
        decision.quantity,
        decision.limit_price,
        *((decision.generation, decision.deadline_ms) if decision.generation or decision.deadline_ms else ()),
    )


def _decision(fields: Any, entries: dict[int, Committed]) -> OpenDecision:
    name, index, *terms = fields
    return OpenDecision(name, entries[index], *terms)
