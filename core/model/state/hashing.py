"""The hash by which nodes compare their replicated states."""

from __future__ import annotations

import hashlib
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from core.model.rule_history import RULES_OF_GENERATIONS, RULES_OF_OWN_UNITS
from core.model.state.agreed_bars import AgreedBars
from core.model.state.condition import InjectedCondition
from core.model.state.due_targets import DueTargets
from core.model.state.generations import Generations
from core.model.state.last_exits import LastExits, exit_rows
from core.model.state.limits import Limits, limit_values
from core.model.state.portfolio import Portfolio
from core.model.state.position_tracks import PositionTracks
from core.model.state.remembered import RememberedValues
from core.model.state.shortfalls import Shortfalls
from core.model.state.signed_changes import TradingState, toggle_values
from core.model.state.stops import StopOrders
from core.model.state.venue_rules import VenueRules
from core.model.toggles import Toggles
from net.consensus.membership import Membership, encode_membership


class HashedState(Protocol):
    """The fields of `core.model.state.machine.SwarmState` that the hash covers."""

    chain: bytes
    rules: int
    units: bytes
    membership: Membership
    generations: Generations
    portfolio: Portfolio
    last_report: int
    decided_step: NDArray[np.int64]
    marks: NDArray[np.int64]
    cycles_decided: int
    live_bars: AgreedBars | None
    tracks: PositionTracks
    due_targets: DueTargets
    last_exits: LastExits
    shortfalls: Shortfalls
    kept_lots: dict[int, int]
    rested_steps: dict[int, int]
    late_fills: dict[int, int]
    stops: StopOrders
    remembered: RememberedValues
    venue_rules: VenueRules
    toggles: Toggles
    injected: InjectedCondition
    limits: Limits
    limits_signed_ns: int
    parameters: dict[str, float]
    parameters_signed_ns: int
    trading: TradingState
    trading_keys: dict[int, bytes]
    trading_pressed_ns: int
    resumed_ns: int


def hash_state(state: HashedState) -> bytes:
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
