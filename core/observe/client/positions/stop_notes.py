"""Says what would be lost if every stop were hit, and which positions no stop protects."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

from core.model.protection import CAUSES, WEAKENINGS, Cover, StopCause, named
from core.model.records import StopState
from core.model.text.formats import format_amount
from core.model.text.plain_text import plain
from core.observe.client.positions.table import OpenPosition

NAMED_MAX: Final = 12
LAGGING_MAX: Final = 2
_OPENINGS: Final = {
    Cover.OFF: "Stop off for",
    Cover.UNCONFIRMED: "Stop unconfirmed for",
    Cover.WATCHED: "Stop needs a running swarm for",
}


class StopNote(NamedTuple):
    text: str
    is_warning: bool = False


def total_at_risk(positions: Sequence[OpenPosition]) -> float | None:
    """Return the loss from the shown prices if every stop were hit; None if no stop is known."""
    amounts = [each.at_risk for each in positions if each.at_risk is not None]
    return sum(amounts) if amounts else None


def stop_notes(positions: Sequence[OpenPosition], equity: float) -> list[StopNote]:
    """Return sentences that together cover every position except dust."""
    held = [each for each in positions if each.row.stop is not StopState.DUST]
    if any(each.row.stop is StopState.UNKNOWN for each in held):
        return [StopNote("The stops are unknown: this session's log version does not hold them.")]
    loss = total_at_risk(held)
    if loss is None and not any(each.off_reason for each in held):
        unprotected = StopNote(f"No position has a stop; {_worth(held, equity)} is unprotected.")
        return [unprotected, *_weakenings(held)] if held else []
    notes = []
    if loss is not None:
        amount = format_amount(loss, equity, brief=True)
        share = f" ({loss / equity:.2%} of equity)" if equity > 0.0 else ""
        notes.append(StopNote(f"If every stop is hit, {amount}{share} is lost, excluding gaps and fees."))
    if bare := [each for each in held if not each.row.has_stop]:
        notes.append(StopNote(f"No stop: {_names(bare)}, worth {_worth(bare, equity)}.", is_warning=True))
    notes += _weakenings(held)
    for cover, opening in _OPENINGS.items():
        for reason in dict.fromkeys(each.reason for each in held if each.cover is cover):
            alike = [each for each in held if each.cover is cover and each.reason == reason]
            notes.append(StopNote(f"{opening} {_names(alike)}: {reason}.", is_warning=cover is not Cover.WATCHED))
    lagging = [each for each in held if each.is_order_behind]
    notes += [StopNote(_lag_text(each)) for each in lagging[:LAGGING_MAX]]
    if others := lagging[LAGGING_MAX:]:
        notes.append(StopNote(f"The order also differs from the stop for {_names(others)}."))
    if passed := [each for each in held if each.is_passed and each.cover is Cover.AT_CLOSE]:
        notes.append(StopNote(f"Beyond the stop, which acts only on a close: {_names(passed)}.", is_warning=True))
    if stranded := [each for each in held if each.is_passed and each.off_reason]:
        notes.append(StopNote(f"Already beyond the stop, and not closed: {_names(stranded)}.", is_warning=True))
    return notes


def _weakenings(positions: Sequence[OpenPosition]) -> list[StopNote]:
    notes = []
    for weakening, reason in WEAKENINGS.items():
        if alike := [each for each in positions if each.row.weakening is weakening]:
            notes.append(StopNote(f"Protection lost for {_names(alike)}: {reason}.", is_warning=True))
    return notes


def _lag_text(position: OpenPosition) -> str:
    """Say where the order at the venue is, and what enforces the level that the table shows."""
    protection = position.protection
    assert protection is not None
    level = position.exits.stop
    symbol = plain(position.row.instrument)
    if protection.cover is Cover.UNCONFIRMED:
        return f"{symbol}: the last known order was for {protection.order_text}."
    text = f"{symbol}: the order is"
    if level is None or math.isclose(protection.resting_price, level):
        text += f" for {protection.order_text}"
        return f"{text}; the whole position is watched." if protection.is_watched else f"{text}."
    state = "watched" if protection.is_watched else "not enforced"
    text += f" at {protection.resting_price:,.10g}; {level:,.10g} is {state}"
    has_obstacle = protection.cover is Cover.RESTING and protection.reason not in ("", CAUSES[StopCause.TIGHTENED])
    return f"{text}, because {protection.reason}." if has_obstacle else f"{text} until the order moves."


def _names(positions: Sequence[OpenPosition]) -> str:
    return named([plain(each.row.instrument) for each in positions], NAMED_MAX)


def _worth(positions: Sequence[OpenPosition], equity: float) -> str:
    return format_amount(sum(abs(each.value) for each in positions), equity, brief=True)
