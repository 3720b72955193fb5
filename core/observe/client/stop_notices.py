"""Announces how a running swarm keeps its stops within the bar, once the gateway has reported that."""

from __future__ import annotations

from core.model.protection import ROUTINE_CAUSES, Cover, Protection, StopCause, left_behind, named
from core.model.records import StopState, SwarmSnapshot
from core.model.text.plain_text import plain
from core.observe.client.positions.outcomes import fired_stops, lost_stops, unheld_positions
from core.observe.client.positions.protection import protections


def are_stops_settled(snapshot: SwarmSnapshot) -> bool:
    """Return whether the gateway has confirmed every stop, and is not about to place an order for any."""
    is_placing = any(each.cause in ROUTINE_CAUSES for each in snapshot.stop_checks.values())
    return not is_placing and all(each.cover is not Cover.UNCONFIRMED for each in protections(snapshot).values())


def stops_at_start(snapshot: SwarmSnapshot) -> list[str]:
    """Return lines that name each stop within the bar, each recent firing or lost stop, and what is not held."""
    by_text: dict[str, list[str]] = {}
    for symbol, each in protections(snapshot).items():
        if symbol in snapshot.stop_checks or each.cover is Cover.UNCONFIRMED:
            by_text.setdefault(_state_text(each), []).append(symbol)
    fired = [f"in or since the last run, {each.text}" for each in fired_stops(snapshot)]
    others = [each.text for each in (*lost_stops(snapshot), *unheld_positions(snapshot))]
    return [*fired, *_lines(by_text), *others]


def describe_protection(snapshot: SwarmSnapshot) -> list[str]:
    """Return a line for each open position, which says what protects it while the swarm is in this state."""
    current = protections(snapshot)
    off = {symbol: each for symbol, each in current.items() if each.cover is Cover.OFF and not each.may_rest}
    lines = left_behind({symbol: each for symbol, each in current.items() if symbol not in off})
    lines += [f"{symbol}: the stop is off, so nothing protects the position: {off[symbol].reason}" for symbol in off]
    for row in snapshot.positions:
        if row.quantity and row.stop is not StopState.DUST and row.instrument not in current:
            state = "is being closed" if row.has_stop else "is still open, with no stop order at the venue"
            lines.append(f"{row.instrument}: the position of {row.quantity:,.10g} {state}")
    return list(map(plain, lines))


def _state_text(protection: Protection) -> str:
    if protection.cover is Cover.RESTING:
        return "stop orders rest at the venue"
    state = "need a running swarm" if protection.cover is Cover.WATCHED else f"are {protection.cover}"
    return f"stops {state}, because {protection.reason}"


def _lines(by_text: dict[str, list[str]]) -> list[str]:
    return [plain(f"{text}: {named(symbols)}") for text, symbols in by_text.items()]


class StopNotices:
    """Reports once for each symbol that its stop rests, and once for each cause for which it is only watched."""

    def __init__(self) -> None:
        self._reported: set[tuple[str, StopCause]] = set()

    def lines(self, snapshot: SwarmSnapshot) -> list[str]:
        if not snapshot.stop_checks:
            return []
        by_text: dict[str, list[str]] = {}
        for symbol, each in protections(snapshot).items():
            if each.cover is Cover.RESTING:
                cause = StopCause.NONE
            elif each.cover is Cover.WATCHED:
                cause = snapshot.stop_checks[symbol].cause
            else:
                continue
            if cause not in ROUTINE_CAUSES and (symbol, cause) not in self._reported:
                self._reported.add((symbol, cause))
                by_text.setdefault(_state_text(each), []).append(symbol)
        return _lines(by_text)
