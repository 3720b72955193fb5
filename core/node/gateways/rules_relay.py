"""Commits the venue's order rules that the active gateway reports, and describes their changes for the user."""

from __future__ import annotations

import asyncio
import contextlib
from decimal import Decimal
from typing import Final

from core.model.market.spec import MarketSpec
from core.model.node_status import RuleNotice
from core.model.orders.rules import InstrumentRules, differences, grid_of, has_finer_prices, plain, session_steps
from core.model.records import Severity
from core.model.state.entries import encode_rules_update
from core.model.state.machine import SwarmState
from core.model.state.venue_rules import NoteKind, RuleNote, RulesUpdate, TickStop, decode_update
from core.node.agreement import Agreement, LeadershipLostError, RefusedError
from core.node.context import NodeContext

RETRY_S: Final = 0.1
NOTICE_MS: Final = 60_000
"""How long monitors show a note at most, while it is true. A stopped instrument is shown until it trades again."""


class RulesRelay:
    """Keeps each gateway's latest update of the order rules on every node, so that any leader can commit it."""

    def __init__(self, context: NodeContext, agreement: Agreement) -> None:
        self._state = context.state
        self._agreement = agreement
        self._events = context.events
        self._offers: dict[int, RulesUpdate] = {}
        self._last_note = 0
        self._wake = asyncio.Event()

    def offered(self, sender: int, body: bytes) -> None:
        """Keep a gateway's update if it is signed. Raises ValueError if it is malformed."""
        update = decode_update(body)
        if update.gateway == sender and self._state.is_valid_rules_update(update):
            self._offers[sender] = update
            self._wake.set()

    @property
    def pending(self) -> RulesUpdate | None:
        """The active gateway's update, or None if there is none or it is already committed."""
        current = self._state.generations.current
        update = self._offers.get(current.gateway)
        return update if update is not None and self._state.venue_rules.is_news(update, current) else None

    async def run(self) -> None:
        """Commit each update of the order rules, until cancelled. A follower retries too, as it may become leader."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            while self.pending is not None:
                await self.commit()
                await asyncio.sleep(RETRY_S)

    async def commit(self) -> None:
        """Commit the pending update if this node leads. After a failure it stays pending."""
        if (update := self.pending) is not None and self._agreement.leads():
            with contextlib.suppress(LeadershipLostError, RefusedError):
                await self._agreement.commit(encode_rules_update(update))

    def follow_log(self) -> None:
        """Report new changes of the order rules in the leader's event log. Call it after each applied entry."""
        if self._offers and self.pending is not None:  # The update may have come before its generation's appointment.
            self._wake.set()
        notes = self._state.venue_rules.notes
        if not notes or notes[-1].number == self._last_note:
            return
        for note in notes if self._agreement.leads() else ():
            if note.number > self._last_note:
                self._events.add(Severity.WARNING, describe(note, self._state.spec))
        self._last_note = notes[-1].number


def _is_outdated(note: RuleNote, state: SwarmState) -> bool:
    """Return whether a note reports dust, a stop or a resumption that no longer applies."""
    at = note.instrument
    rules = state.venue_rules
    if note.kind is not NoteKind.RULES:
        current = _dust(at, state.portfolio.positions.item(at), rules.instruments[at], state.spec)
        return current != _dust(at, note.lots, note.after, state.spec)
    if not (note.before.status or note.after.status or note.stop_before or note.stop_after):
        return False
    later = (each for each in rules.notes if each.instrument == at and each.number > note.number)
    return any((each.after.status, each.stop_after) != (note.after.status, note.stop_after) for each in later)


def rule_notices(state: SwarmState, now_ms: int) -> tuple[RuleNotice, ...] | None:
    """Return the notices about order rules that monitors should show now; None if no gateway has sent rules."""
    rules = state.venue_rules
    spec = state.spec
    if not rules.instruments:
        return None
    latest = {note.instrument: note for note in rules.notes if note.kind is NoteKind.RULES}
    found = []
    for note in rules.notes:
        at = note.instrument
        is_lasting = latest.get(at) is note and rules.grids[at].is_stopped
        if note.kind is NoteKind.REMAINDER or not (is_lasting or now_ms - note.time_ms < NOTICE_MS):
            continue
        if latest.get(at) is not note and _is_outdated(note, state):
            continue
        if note.kind is NoteKind.DUST and abs(note.lots) < spec.order_lots[at]:
            continue  # Nearly every exit leaves less than one order step, if commissions are paid in coins.
        symbol = spec.instruments[at].symbol
        kind = f"dust of {symbol}" if note.kind is NoteKind.DUST else f"order rules of {symbol}, change {note.number}"
        if spec.is_live and note.before.status != note.after.status and not differences(note.before, note.after):
            kind = ""  # On a live market, the instrument's own state raises the alert when it stops or resumes.
        found.append(RuleNotice(symbol, kind, describe(note, spec), note.kind is NoteKind.RULES))
    return tuple(found)


def current_notices(state: SwarmState, now_ms: int) -> tuple[RuleNotice, ...] | None:
    """Return `rule_notices`, and a notice without an alert for each position that is too small for `flatten`."""
    rules, spec = state.venue_rules, state.spec
    if (notices := rule_notices(state, now_ms)) is None:
        return None
    if state.spec.is_live:  # the gateway then judges dust, at the current quote
        return notices
    for at in state.trading_change.closing if state.trading_change else ():
        if at < len(rules.grids) and (held := state.portfolio.positions.item(at)):
            grid = rules.grids[at]
            mark = state.marks.item(at)  # 0 before the first bar, when the value is unknown
            if mark and not grid.reaches_minimums(abs(held) - abs(held) % grid.order_lots, mark):
                text = f"{spec.symbols[at]}: {_dust(at, held, rules.instruments[at], spec)}"
                if all(each.text != text for each in notices):
                    notices += (RuleNotice(spec.symbols[at], "", text, False),)
    return notices


def describe(note: RuleNote, spec: MarketSpec) -> str:
    """Describe a change of order rules, or a position too small to sell, in a sentence that begins with the symbol."""
    at = note.instrument
    parts = _change(note, spec) if note.kind is NoteKind.RULES else [_dust(at, note.lots, note.after, spec)]
    return f"{spec.instruments[at].symbol}: {'; '.join(parts)}"


def _change(note: RuleNote, spec: MarketSpec) -> list[str]:
    at, before, after = note.instrument, note.before, note.after
    changes = differences(before, after)
    parts = [", ".join(changes)] if changes else []
    tick = plain(session_steps(spec, at)[0])
    if after.status:
        return [*parts, f"the venue takes no orders ({after.status}), so none are proposed"]
    if note.stop_after:
        remedy = "start a new session" if note.stop_after is TickStop.TOO_FINE else "raise the limit price_band_bps"
        return [*parts, f"{note.stop_after.reason}, so it is not traded", f"{remedy} to trade it again"]
    if before.status or note.stop_before:
        return [*parts, "it is traded again"]
    old, new = grid_of(before, spec, at), grid_of(after, spec, at)
    if before.lot_size != after.lot_size:
        step = plain(new.order_lots * Decimal(str(spec.lot_sizes[at])))
        parts.append(f"orders are {'still' if new.order_lots == old.order_lots else 'now'} multiples of {step}")
    else:
        parts.append("orders follow the new rules")
    if before.tick_size != after.tick_size and spec.is_live and has_finer_prices(after, spec, at):
        parts.append(f"prices are rounded to the session's tick size of {tick}")
    if new.order_lots > old.order_lots or new.lots_min > old.lots_min or new.value_min_quanta > old.value_min_quanta:
        parts.append("a remainder that is too small to sell is left alone")
    return parts


def _dust(at: int, lots: int, rules: InstrumentRules, spec: MarketSpec) -> str:
    lot, grid = Decimal(str(spec.lot_sizes[at])), grid_of(rules, spec, at)
    lots_min = max(grid.order_lots, grid.lots_min)
    rule = f"a quantity of {plain(lots_min * lot)}"
    if abs(lots) >= lots_min and rules.value_min:
        rule = f"a value of {plain(rules.value_min)}"
    return f"the position of {plain(lots * lot)} is dust and is left alone: an order needs {rule} or more"
