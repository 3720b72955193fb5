"""Reads from each instrument's row what the owner must learn: protection that is lost, and an entry that fails.

Alerts, `tradetui status`, the monitor and the start all use these sentences.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import NamedTuple

from core.model.closed_trades import reason_word
from core.model.orders import FINAL
from core.model.orders.ends import classify_end, partial_fill
from core.model.protection import WEAKENINGS, Cover, StopCause, named
from core.model.records import PositionRow, SwarmSnapshot
from core.model.text.plain_text import plain
from core.model.trade_changes import UNFILLED, ChangeCount
from core.observe.client.positions.protection import protections, stops_off
from core.observe.client.witnesses import Witnesses


class Setback(StrEnum):
    """What has happened to a position. The value begins an alert's `kind`, which webhooks receive."""

    STOPS_OFF = "stops off"
    STOP_CANCELLED = "stop cancelled"
    STOP_NOT_RESTING = "stop not resting"
    STOP_LOST = "stop lost"
    STOP_FIRED = "stop fired"
    NOT_HELD = "not held"


class PositionOutcome(NamedTuple):
    setback: Setback
    symbols: tuple[str, ...]
    text: str
    short_text: str = ""

    @property
    def kind(self) -> str:
        """The kind of its alert. It names the symbols, so that a further one notifies."""
        return f"{self.setback}: {plain(named(self.symbols))}"


def lost_protection(snapshot: SwarmSnapshot) -> list[PositionOutcome]:
    """Return the positions that have less protection than they had, or than their strategy asks for."""
    found = []
    for reason, symbols in _by_reason(stops_off(snapshot)):
        noun = "stop" if len(symbols) == 1 else "stops"
        text = f"the {noun} of {plain(named(symbols))} cannot act: {reason}"
        found.append(PositionOutcome(Setback.STOPS_OFF, symbols, text, f"{len(symbols):,} {noun} cannot act: {reason}"))
    for symbol, each in protections(snapshot).items() if snapshot.stop_checks else ():
        if each.cover is not Cover.WATCHED:
            continue
        check = snapshot.stop_checks[symbol]
        text = f"the stop of {plain(symbol)} is only watched: {each.reason}"
        if check.cause is StopCause.OWNER_CANCELLED:
            text += "; it is placed again after a minute"
            found.append(PositionOutcome(Setback.STOP_CANCELLED, (symbol,), text))
        elif check.is_overdue:
            found.append(PositionOutcome(Setback.STOP_NOT_RESTING, (symbol,), text))
    return found + lost_stops(snapshot)


def lost_stops(snapshot: SwarmSnapshot) -> list[PositionOutcome]:
    """Return the open positions for which the strategy, or a new session, has given up a stop."""
    reasons = {row.instrument: WEAKENINGS[row.weakening] for row in snapshot.positions if row.weakening is not None}
    found = []
    for reason, symbols in _by_reason(reasons):
        text = f"{plain(named(symbols))} {'has' if len(symbols) == 1 else 'have'} lost protection: {reason}"
        found.append(PositionOutcome(Setback.STOP_LOST, symbols, text))
    return found


def fired_stops(snapshot: SwarmSnapshot) -> list[PositionOutcome]:
    """Return each recent firing that f + 1 voters report."""
    witnesses = Witnesses.of(snapshot)
    counts = Counter(fired for node in witnesses.reachable for fired in dict.fromkeys(node.fired_stops))
    return [
        PositionOutcome(Setback.STOP_FIRED, (symbol,), f"the {reason_word(reason)} of {plain(symbol)} has fired")
        for (symbol, reason), count in counts.items()
        if count >= witnesses.enough
    ]


def unheld_positions(snapshot: SwarmSnapshot, *, overdue_only: bool = False) -> list[PositionOutcome]:
    """Return the instruments in which the strategy wants a position, and has none or only a part."""
    reasons = {}
    for row in snapshot.positions:
        if row.unheld is not None and (row.unheld.is_overdue or not overdue_only):
            held = "only a part" if row.unheld.is_partial else "nothing"
            outlook = "; the bot keeps trying until the next close" if row.unheld.is_due else ""
            reasons[row.instrument] = f"{held} is held: {unheld_reason(row, snapshot)}{outlook}"
    found = []
    for reason, symbols in _by_reason(reasons):
        text = f"the strategy wants {plain(named(symbols))}, but {plain(reason)}"
        found.append(PositionOutcome(Setback.NOT_HELD, symbols, text))
    return found


def unheld_reason(row: PositionRow, snapshot: SwarmSnapshot) -> str:
    """Return why the entry of a row with `unheld` has failed, in the gateway's words if it still lists the order."""
    assert row.unheld is not None
    order = next((each for each in snapshot.orders if each.client_order_id == row.unheld.order), None)
    if order is None or order.state not in FINAL:
        return row.unheld.reason
    kind, reason = classify_end(order.state, order.reason, has_fills=bool(order.filled_quantity))
    meaning = ChangeCount(kind, reason, 1).meaning
    cause = (meaning or order.reason) if kind == UNFILLED else f"its order was {order.state}: {order.reason}"
    return f"{partial_fill(order)}; {cause}" if order.is_partly_filled else cause


def _by_reason(reasons: Mapping[str, str]) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each reason with its symbols."""
    for reason in dict.fromkeys(reasons.values()):
        yield reason, tuple(symbol for symbol, own in reasons.items() if own == reason)
