"""The hash by which nodes compare their replicated states."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from core.model.rules import RULES_OF_GENERATIONS, RULES_OF_OWN_UNITS
from core.state.limits import limit_values
from core.state.signed_changes import toggle_values
from net.consensus.membership import encode_membership

if TYPE_CHECKING:
    from core.state.machine import SwarmState


def hash_state(state: SwarmState) -> bytes:
    """Compute `SwarmState.state_hash`. An unused part of a later log version is left out, so old hashes still match."""
    operators = sorted((signer, key) for signer, key in state.trading_keys.items())
    words = (
        limit_values(state.limits),
        state.limits_signed_ns,
        toggle_values(state.toggles),
        str(state.trading),
        state.trading_pressed_ns,
        state.last_report,
        operators,
    )
    parts = [
        state.chain,
        state.portfolio.state_hash(),
        state.decided_step.tobytes(),
        state.marks.tobytes(),
        encode_membership(state.membership),
        repr(words).encode(),
    ]
    if state.rules >= RULES_OF_OWN_UNITS:
        parts += [state.units, repr((sorted(state.parameters.items()), state.parameters_signed_ns)).encode()]
    if tracks := state.tracks.to_row():
        parts.append(repr(tracks).encode())
    if state.rules >= RULES_OF_GENERATIONS:
        parts.append(repr(state.generations.to_row()).encode())
    if venue_rules := state.venue_rules.to_bytes():
        parts.append(venue_rules)
    if state.injected.signed_ns:
        parts.append(repr(state.injected.to_row()).encode())
    if state.exits:
        parts.append(repr(state.exits.to_rows()).encode())
    if state.live_bars is not None:
        parts.append(repr((state.cycles_decided, state.live_bars.to_row())).encode())
    return hashlib.sha256(b"".join(hashlib.sha256(part).digest() for part in parts)).digest()
