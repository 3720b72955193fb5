"""Builds the gateway's guard and the certified decisions that it checks."""

from __future__ import annotations

from dataclasses import replace

from nacl.signing import SigningKey

from core.model.market.spec import Instrument, MarketSpec
from core.model.proposals import Side, Veto
from core.model.scale import MarketScale
from core.model.state.entries import DecisionBatch, encode_decisions
from core.model.toggles import Serialization
from core.orders.gateway.guard import OrderGuard
from net.consensus.certificate import entry_digest, epoch_context, leader_word_bytes, signed_bytes
from net.consensus.membership import all_voters
from net.messages import Certificate, Committed, Entry, EntryKind, Mode, Phase
from tests.support.state.generations import DEADLINE_MS
from tests.support.state.machine import KEYS, SPEC, batch, make_state, proposals

PARENT = b"p" * 32
NODES = (0, 1, 2, 3)


def spec_of(scale: MarketScale) -> MarketSpec:
    """Return a market with the instruments of `scale`, in the usual units."""
    instruments = tuple(Instrument(*each) for each in enumerate(scale.instruments))
    return replace(SPEC, instruments=instruments, order_lots=())


def make_guard(mode: Mode = Mode.BFT, spec: MarketSpec = SPEC) -> OrderGuard:
    """Return the guard of a session's first gateway generation."""
    state = make_state(spec)
    members = all_voters({n: KEYS[n].verify_key.encode() for n in NODES})
    guard = OrderGuard(members, {1: mode}, state.limits, state.portfolio)
    guard.generation = 1
    return guard


def sendable(decided: DecisionBatch) -> DecisionBatch:
    """Return the decisions as made for the first generation, with a deadline that does not pass."""
    return replace(decided, generation=1, deadline_ms=DEADLINE_MS)


def payload_of(*rows: tuple[int, Side, int, int], vetoes: dict[int, Veto] | None = None) -> bytes:
    return encode_decisions(sendable(batch(proposals(0, *rows), vetoes)), Serialization.CAPNP)


def byzantine(
    payload: bytes,
    signers: tuple[int, ...] = (0, 1, 2),
    keys: dict[int, SigningKey] | None = None,
    kind: EntryKind = EntryKind.DATA,
    index: int = 1,
) -> Committed:
    """An entry with a quorum of FINALIZE signatures."""
    entry = Entry(index, 4, kind, payload)
    context = epoch_context(1, Mode.BFT, 0, PARENT)
    digest = entry_digest(PARENT, entry)
    message = signed_bytes(context, Phase.FINALIZE, 4, index, digest)
    signatures = tuple((keys or KEYS)[n].sign(message).signature for n in signers)
    proof = Certificate(Mode.BFT, 1, context, Phase.FINALIZE, 4, index, PARENT, digest, signers, signatures)
    return Committed(1, entry, proof)


def led(payload: bytes, mode: Mode = Mode.RAFT, kind: EntryKind = EntryKind.DATA, index: int = 1) -> Committed:
    """An entry with the Raft leader's word."""
    entry = Entry(index, 2, kind, payload)
    context = epoch_context(1, mode, 0, PARENT)
    digest = entry_digest(PARENT, entry)
    word = KEYS[0].sign(leader_word_bytes(context, 2, index, PARENT, digest)).signature
    return Committed(1, entry, Certificate(mode, 1, context, Phase.FINALIZE, 2, index, PARENT, digest, (0,), (word,)))


def at_step(step: int, index: int, quantity: int = 10, judged: int | None = None, vetoes: bytes = b"") -> Committed:
    """A quorum's decision to buy instrument 0."""
    rows = proposals(step, (0, Side.BUY, quantity, 5000))
    decided = replace(batch(rows), judged_index=index - 1 if judged is None else judged, limit_vetoes=vetoes)
    return byzantine(encode_decisions(sendable(decided), Serialization.CAPNP), index=index)
