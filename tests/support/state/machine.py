"""Builds the replicated state and the entries that it applies."""

from __future__ import annotations

import hashlib
from dataclasses import replace

import numpy as np
from nacl.signing import SigningKey
from numpy.typing import NDArray

from core.model.market.spec import Instrument, MarketSpec
from core.model.proposals import OPINION_DTYPE, PROPOSAL_DTYPE, Reason, Side, Veto
from core.model.rules import NEWEST_RULES
from core.model.state.entries import (
    DecisionBatch,
    SignedOpinions,
    encode_decisions,
    encode_toggle_change,
    opinion_bytes,
)
from core.model.state.machine import SwarmState
from core.model.state.signed_changes import sign_toggles
from core.model.toggles import Serialization, Toggles
from core.session.genesis import genesis_state
from core.session.settings import Settings
from core.session.store import GATEWAY_ID, OPERATOR_ID
from net.consensus.epoch import first_epoch, sign_change
from net.consensus.membership import Membership
from net.identity import Roster, RosterEntry
from net.messages import Certificate, Committed, Entry, EntryKind, Mode, Phase

KEYS = {identity: SigningKey(bytes([identity]) * 32) for identity in (0, 1, 2, 3, GATEWAY_ID, OPERATOR_ID)}
ROLES = {GATEWAY_ID: "gateway", OPERATOR_ID: "operator"}
PAYLOADS: dict[int, bytes] = {}
"""Payload by log index, of the test that runs."""
CONTEXT = b"c" * 32
"""Identifies the epoch in which `committed` puts every entry."""
SPEC = MarketSpec(
    name="two",
    title="two instruments",
    instruments=(Instrument(0, "AAA"), Instrument(1, "BBB")),
    tick_size=0.01,
    lot_size=1.0,
    steps_total=1000,
    step_label="day",
    has_depth=False,
    source="test",
    annualisation=252.0,
)


def change_to(members: Membership) -> bytes:
    """The payload of a MEMBERSHIP entry by the word of node 0."""
    return sign_change(first_epoch(Mode.RAFT, 0, members), members, None, 0, lambda said: KEYS[0].sign(said).signature)


def make_state(spec: MarketSpec = SPEC, rules: int = NEWEST_RULES) -> SwarmState:
    entries = [
        RosterEntry(i, f"peer-{i}", ROLES.get(i, "node"), key.verify_key.encode(), None) for i, key in KEYS.items()
    ]
    return genesis_state(Settings.model_construct(rules=rules), spec, Roster(entries))


def toggles_payload(toggles: Toggles, signed_ns: int = 1, mode: Mode = Mode.BFT) -> bytes:
    """What the operator signed in the epoch of `CONTEXT`, whose mode is `mode`."""
    epoch = replace(first_epoch(mode, 0, make_state().membership), context=CONTEXT)
    sign = KEYS[OPERATOR_ID].sign
    return encode_toggle_change(sign_toggles(toggles, epoch, signed_ns, OPERATOR_ID, lambda said: sign(said).signature))


def proposals(step: int, *rows: tuple[int, Side, int, int]) -> NDArray[np.void]:
    """(instrument, side, lots, limit ticks) rows."""
    array = np.zeros(len(rows), PROPOSAL_DTYPE)
    for at, (instrument, side, quantity, price) in enumerate(rows):
        array[at] = (step, quantity, price, 0, 0.5, instrument, side, Reason.MOMENTUM)
    return array


def batch(rows: NDArray[np.void], vetoes: dict[int, Veto] | None = None) -> DecisionBatch:
    opinions = []
    for peer in (1, 2):
        opinion = np.zeros(rows.size, OPINION_DTYPE)
        opinion["step"] = rows["step"]
        opinion["instrument"] = rows["instrument"]
        for row, veto in (vetoes or {}).items():
            opinion["veto"][row] = veto
        signature = KEYS[peer].sign(opinion_bytes(peer, rows, opinion)).signature
        opinions.append(SignedOpinions(peer, opinion, signature))
    return DecisionBatch(int(rows["step"][0]), 0, rows, tuple(opinions))


def committed(index: int, payload: bytes, kind: EntryKind = EntryKind.DATA) -> Committed:
    PAYLOADS[index] = payload
    entry = Entry(index, 1, kind, payload)
    digest = hashlib.sha256(payload).digest()
    proof = Certificate(Mode.RAFT, 1, CONTEXT, Phase.FINALIZE, 1, index, b"p" * 32, digest, (0,), (b"s" * 64,))
    return Committed(1, entry, proof)


def judged(state: SwarmState, rows: NDArray[np.void]) -> DecisionBatch:
    """What an honest proposer puts to the vote."""
    index, vetoes = state.judge_limits(rows)
    return replace(batch(rows), judged_index=index, limit_vetoes=vetoes)


def encoded(value: DecisionBatch) -> bytes:
    return encode_decisions(value, Serialization.CAPNP)
