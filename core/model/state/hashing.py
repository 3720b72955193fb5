"""The hash by which nodes compare their replicated states."""

from __future__ import annotations

import hashlib
from typing import Final, Protocol

from core.model.rule_history import RULES_OF_GENERATIONS, RULES_OF_OWN_UNITS
from core.model.state.condition import InjectedCondition
from core.model.state.decisions import DecisionBooks
from core.model.state.last_exits import exit_rows
from core.model.state.limits import limit_values
from core.model.state.signed_changes import toggle_values
from core.model.toggles import Toggles
from net.consensus.membership import encode_membership


class HashedState(DecisionBooks, Protocol):
    """The further fields of `core.model.state.machine.SwarmState` that the hash covers."""

    chain: bytes
    units: bytes
    toggles: Toggles
    injected: InjectedCondition
    limits_signed_ns: int
    parameters: dict[str, float]
    parameters_signed_ns: int
    trading_keys: dict[int, bytes]
    trading_pressed_ns: int
    resumed_ns: int


def hash_state(state: HashedState) -> bytes:
    """Compute `SwarmState.state_hash`. An unused part of a later log version is left out, so old hashes still match."""
    operators = sorted(state.trading_keys.items())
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
    if state.kept_lots:
        parts.append(repr(("kept", sorted(state.kept_lots.items()), sorted(state.rested_steps.items()))).encode())
    if tracks := state.tracks.to_row():
        parts.append(repr(tracks).encode())
    if state.rules >= RULES_OF_GENERATIONS:
        parts.append(repr(state.generations.to_row()).encode())
    if venue_rules := state.venue_rules.to_bytes():
        parts.append(venue_rules)
    if state.injected.signed_ns:
        parts.append(repr(state.injected.to_row()).encode())
    if state.due_targets.has_exits:
        parts.append(repr(state.due_targets.to_rows()).encode())
    if state.due_targets.entries:
        parts.append(repr(("entries", state.due_targets.entries.to_rows())).encode())
    if state.due_targets.forgotten:
        parts.append(repr(("forgotten", sorted(state.due_targets.forgotten.items()))).encode())
    if state.resumed_ns:
        parts.append(repr(("resumed", state.resumed_ns)).encode())
    if state.late_fills:
        parts.append(repr(("late fills", sorted(state.late_fills.items()))).encode())
    if state.last_exits:
        parts.append(repr(("last exits", exit_rows(state.last_exits))).encode())
    if state.shortfalls:
        parts.append(repr(state.shortfalls.to_rows()).encode())
    if state.stops:
        parts.append(state.stops.to_bytes())
    if state.remembered:
        parts.append(state.remembered.to_bytes())
    if state.live_bars is not None:
        parts.append(repr((state.cycles_decided, state.live_bars.to_row())).encode())
    return hashlib.sha256(b"".join(hashlib.sha256(part).digest() for part in parts)).digest()


HASH_EVERY_ENTRIES: Final = 64
