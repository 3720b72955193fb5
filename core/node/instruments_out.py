"""Lists the late, halted and delisted instruments of a live market, for monitors."""

from __future__ import annotations

from typing import Final

from core.model.instrument_state import Cause, InstrumentState
from core.model.market.symbol_rules import UNLISTED
from core.model.node_status import InstrumentStatus
from core.model.state.machine import SwarmState

NOTABLE_LATE_MS: Final = 5_000
"""Total time that an instrument must be late within `RECENT_STEPS` to raise an alert; at least two steps."""
RECENT_STEPS: Final = 30


def instruments_out(state: SwarmState) -> tuple[InstrumentStatus, ...]:
    """Return the instruments that are not trading according to the replicated state of a live market."""
    agreed = state.live_bars
    assert agreed is not None
    found = []
    late_steps_min = min(max(2, NOTABLE_LATE_MS // state.spec.step_ms), RECENT_STEPS)
    for at, (symbol, cause) in enumerate(zip(state.spec.symbols, agreed.causes, strict=True)):
        status = state.venue_rules.instruments[at].status if state.venue_rules.instruments else ""
        if status and cause <= Cause.NO_BAR:  # Only the gateway has seen this status so far.
            kind = InstrumentState.DELISTED if status == UNLISTED else InstrumentState.HALTED
            found.append(InstrumentStatus(symbol, kind.value, state.venue_rules.why_stopped(at), -1))
        elif cause:
            is_notable = cause is not Cause.NO_BAR or agreed.late_steps(at, RECENT_STEPS) >= late_steps_min
            found.append(InstrumentStatus(symbol, cause.state.value, cause.reason, agreed.since_steps[at], is_notable))
        elif reason := state.venue_rules.why_stopped(at):
            found.append(InstrumentStatus(symbol, InstrumentState.HALTED.value, reason, -1, is_notable=False))
    return tuple(found)
