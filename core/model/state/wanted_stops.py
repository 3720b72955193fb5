"""Derives from the replicated state which stops and targets its positions should have (`core.model.state.stops`)."""

from __future__ import annotations

from typing import Final

from core.model.instrument_state import Cause
from core.model.proposals import STOP_REASONS, Reason
from core.model.state.machine import SwarmState
from core.model.state.signed_changes import TradingState
from core.model.state.stops import WantedStop

_ENDS_POSITION: Final = STOP_REASONS | {Reason.FLATTEN}
"""Any other exit may be partial, and the next decision may call it off, so its position's stop stays in force."""
_KEEP_THEIR_STOP: Final = frozenset({Reason.FLATTEN, Reason.TAKE_PROFIT})
"""The exits of positions whose stop has not been reached."""


def wanted_stops(state: SwarmState) -> list[WantedStop]:
    """Return the stop of each position that needs one within the bar, whether or not an order rests for it."""
    if not state.has_stops_within_bar:
        return []
    tracks = state.tracks.latest
    closing = _closing_reasons(state)
    wanted = []
    for at, lots in enumerate(state.portfolio.positions.tolist()):
        if not lots or not tracks.distances[at].within_bar:
            continue
        is_closing = at in closing
        if is_closing and not (state.exits_between_bars and closing[at] in _KEEP_THEIR_STOP):
            continue
        levels = state.stop_levels(at)
        if levels is not None and levels.stop_ticks:
            stop = WantedStop(
                instrument=at,
                side=-levels.side,
                lots=abs(lots),
                reason=levels.stop_reason,
                trigger_ticks=levels.stop_ticks,
                is_closing=is_closing,
                is_watched=not is_closing or closing[at] == Reason.TAKE_PROFIT,
            )
            wanted.append(stop)
    return wanted


def wanted_targets(state: SwarmState) -> list[WantedStop]:
    """Return the target of each position that has one within the bar, and that is not being closed already."""
    distances = state.tracks.latest.distances
    held = [at for at in state.portfolio.positions.nonzero()[0].tolist() if distances[at].within_bar]
    closing = _closing_reasons(state) if held else {}
    wanted = []
    for at in held:
        levels = state.stop_levels(at)
        if levels is not None and levels.take_profit_ticks and at not in closing:
            target = WantedStop(
                instrument=at,
                side=-levels.side,
                lots=abs(state.portfolio.positions.item(at)),
                reason=Reason.TAKE_PROFIT.value,
                trigger_ticks=levels.take_profit_ticks,
            )
            wanted.append(target)
    return wanted


def _closing_reasons(state: SwarmState) -> dict[int, int]:
    """Return the `Reason`, by instrument, for each position that one of its levels or `flatten` is closing."""
    if not state.exits_between_bars or state.trading is TradingState.HALTED:  # No exit is ever due then.
        return {at: reason for at, reason in enumerate(state.tracks.latest.stops) if reason}
    # `flatten` must not hide that a stop has already fired.
    exits = (*state.due_exits(), *state.due_targets.exits((), state.portfolio))
    return {each.instrument: each.reason for each in exits if each.reason in _ENDS_POSITION}


def untraded_instruments(state: SwarmState) -> list[int]:
    """Return the instruments that the exchange had halted or delisted at their latest close."""
    causes = () if state.live_bars is None else state.live_bars.causes
    return [at for at, cause in enumerate(causes) if cause not in (Cause.NONE, Cause.NO_BAR)]


def unwanted_stops(state: SwarmState) -> list[str]:
    """Return the ids of the stop orders whose position has gone, or that the strategy has withdrawn."""
    unwanted = []
    for name, (request, _) in state.stops.orders.items():
        at = request.instrument
        has_position = state.portfolio.positions.item(at) * request.side < 0 and not state.is_flat(at)
        if not (has_position and state.tracks.latest.distances[at].has_stop_within_bar):
            unwanted.append(name)
    return unwanted
