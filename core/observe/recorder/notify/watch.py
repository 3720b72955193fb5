"""Decides from one snapshot per second which alerts are new, and whether the swarm really trades. No I/O.

Durations are counted in snapshots ("looks"), so neither a clock jump nor a frozen recorder raises an alert.
"""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import Final

from core.model.node_status import Duty, FitState
from core.model.orders.ends import Cause, cause_of, may_follow_rule_change, state_word, was_overtaken_by_stop
from core.model.phase import RunState
from core.model.records import OrderRow, OrderState, PositionRow, Severity, StopState, SwarmSnapshot
from core.model.state.signed_changes import TradingState
from core.model.text.plain_text import counted, plain
from core.observe.analysis.drift import DriftTracker
from core.observe.client.alerts import (
    ALL_HALTED,
    DAILY_LOSS,
    FAILED,
    HALTED,
    NO_PRICES,
    REDUCING,
    Alert,
    Topic,
    alerts,
    instrument_kind,
    rule_notices_of,
)
from core.observe.client.fits import FitAlert, awaited_fit, fit_alerts, node_fits
from core.observe.client.margin import Standing, margin_of
from core.observe.client.positions.outcomes import Setback
from core.observe.client.swarm_facts import has_started, market_of, reached_daily_loss, step_interval_s, voters
from core.observe.client.trading_verdict import REFUSED, Observed, TradingStatus, trading_verdict
from core.observe.recorder.notify.instruments import InstrumentWatch
from net.identity import RosterEntry
from net.transport.loopback import host_port

STANDS_LOOKS: Final = 3
"""Seconds that a condition must last before it raises an alert. A killed node is back within a second or two."""
ENDED: Final = "ended"
AT_ONCE: Final = frozenset({FAILED, HALTED, ENDED})
RESUMED: Final = "resumed"
ORDERS_KNOWN: Final = 8_192
"""Number of refused orders remembered: twice as many as a gateway resends after a reconnect."""
IDLE_LOOKS: Final = 30
"""A swarm that completes no cycle for this many seconds, plus two market steps, is not trading."""
RULES_LOOKS: Final = 15
"""Seconds to delay an alert about a refusal that outdated order rules could explain, while the gateway rereads them."""
MISSED_LOOKS: Final = 60
"""Missed steps raise one alert if they are less than this many seconds, or ten steps, apart."""
REPEAT_LOOKS: Final = 60
"""Refusals of one instrument for one reason raise a single alert unless this many seconds, plus ten steps, lie between
them."""

_PAUSES: Final = frozenset({HALTED, "silence", "venue", "gateway", "no leader"})
"""Kinds of alert that explain why no cycle runs."""
_NO_SPARE: Final = "the swarm can lose no further voter"
_EXPLAINED_BY_AWAY: Final = (Standing.VOTING, Standing.UNREACHABLE, Standing.HIDDEN)


class AlertWatch:
    """Compares successive snapshots to find the alerts that are new."""

    def __init__(self) -> None:
        self._drift = DriftTracker()
        self._instruments = InstrumentWatch()
        self._fits = FitWatch()
        self._closings = ClosingWatch()
        self._stood: Counter[str] = Counter()
        """Number of consecutive snapshots in which each kind of alert was present."""
        self._refused: dict[str, None] | None = None
        self._looks = 0
        self._unexplained: deque[tuple[int, OrderRow]] = deque(maxlen=ORDERS_KNOWN)
        """Refusals that a change of order rules may yet explain, each with the number of its snapshot."""
        self._causes: dict[tuple[str, str], int] = {}
        """The snapshot number of the latest refusal, keyed by instrument and by the reason without its digits."""
        self._positions: Sequence[PositionRow] = ()
        """The positions of the previous snapshot."""
        self._cycles: int | None = None
        self._idle_looks = 0
        self._has_advanced = False
        self._missed: int | None = None
        self._missed_looks = 0
        self._is_restricted = False
        """Whether an alert has said that trading is halted or reducing, and none that this has ended."""
        self.is_trading = False
        """Whether cycles complete and orders can reach the venue."""

    @property
    def standing(self) -> set[str]:
        """The kinds of alert that were raised and whose cause persists."""
        return {kind for kind, looks in self._stood.items() if looks >= looks_needed(kind)}

    def look(
        self, snapshot: SwarmSnapshot, changed: Sequence[OrderRow], now_ns: int, more: Iterable[Alert] = ()
    ) -> list[Alert]:
        """Return the alerts to send now.

        `changed` holds the orders that changed since the last call, or all known orders on the first call. `more` holds
        conditions that the snapshot does not show.
        """
        refused = self._look_at_orders(snapshot, changed) if snapshot.gateway_connected or changed else []
        self._positions = snapshot.positions
        closed = self._closings.newly_closed(snapshot.positions)
        if closed:  # A delayed refusal would suggest that the position is still open.
            pending = (each for each in self._unexplained if each[1].instrument not in closed)
            self._unexplained = deque(pending, maxlen=ORDERS_KNOWN)
        if snapshot.run_state in (RunState.STOPPING, RunState.STOPPED):  # `last_word` reports an unordered end.
            self._stood.clear()
            self.is_trading = False
            return []
        found = {each.kind: each for each in alerts(snapshot, now_ns, self._drift.update(snapshot.cycles)) if each.kind}
        found |= _spare_voters(snapshot, found)
        found |= {each.kind: each for each in (*self._look_at_progress(snapshot, found, now_ns), *more)}
        found, ended = self._instruments.look(market_of(snapshot), found, self.standing)
        without_model, fitted = self._fits.look(snapshot, self.standing)
        found = without_model | found
        ended += fitted + self._look_at_restriction(snapshot)
        if FAILED in found and snapshot.leader is None:  # Everything else follows from the failure.
            found = {kind: each for kind, each in found.items() if kind in AT_ONCE}
        self._stood = Counter({kind: self._stood[kind] + 1 for kind in found})
        new = [*(each for kind, each in found.items() if self._stood[kind] == looks_needed(kind)), *refused, *ended]
        return new + self._closings.follow_up(new, closed)

    def _look_at_restriction(self, snapshot: SwarmSnapshot) -> list[Alert]:
        """Return an alert if the reported restrictions have ended. Without a leader, the state may be outdated."""
        self._is_restricted |= not self.standing.isdisjoint((HALTED, REDUCING, DAILY_LOSS))
        is_free = snapshot.trading == TradingState.ACTIVE and reached_daily_loss(snapshot) is None
        if not self._is_restricted or not is_free or snapshot.leader is None:
            return []
        self._is_restricted = False
        return [Alert(Severity.WARNING, "trading has resumed: entries and stops are on again", RESUMED)]

    def _look_at_orders(self, snapshot: SwarmSnapshot, changed: Sequence[OrderRow]) -> list[Alert]:
        # Stops have their own alerts.
        changed = [order for order in changed if not (order.trigger_price or was_overtaken_by_stop(order.reason))]
        refused = {
            order.client_order_id: order
            for order in changed
            if order.state in REFUSED and cause_of(order.reason) is not Cause.KILL_SWITCH  # which has its own alert
        }
        if self._refused is None:  # These were refused before the recorder started.
            self._refused = dict.fromkeys(refused)
            return []
        fresh = [order for name, order in refused.items() if name not in self._refused]
        self._refused |= dict.fromkeys(refused)
        for name in list(self._refused)[: max(0, len(self._refused) - ORDERS_KNOWN)]:
            del self._refused[name]
        fresh = self._without_denied_exits(snapshot, fresh)
        fresh = self._without_rule_changes(snapshot, fresh)
        # A veto is routine, also when it comes after the commit and so leaves a denied order.
        fresh = [order for order in fresh if cause_of(order.reason) is not Cause.LATE_VETO]
        fresh = self._without_repeats(snapshot, fresh)
        if not fresh:
            return []
        last = fresh[-1]
        count = counted(len(fresh), "order")
        states = " or ".join(sorted({state_word(order.state, order.reason) for order in fresh}))
        terms = f"{last.side} {last.quantity:,g} {last.instrument}"
        text = f"{count} {states}: {plain(terms)}: {plain(last.reason) or 'no reason given'}"
        return [Alert(Severity.WARNING, text, "refused orders", symbols=tuple(order.instrument for order in fresh))]

    def _without_denied_exits(self, snapshot: SwarmSnapshot, fresh: list[OrderRow]) -> list[OrderRow]:
        """Drop the denied orders that only reduce a position on a live market.

        Such an exit is repeated, and has its own alert if it stays open.
        """
        if not fresh or market_of(snapshot) is None:
            return fresh
        # The repetition may already have closed the position.
        held = {row.instrument: row.quantity for row in (*self._positions, *snapshot.positions) if row.quantity}

        def is_exit(order: OrderRow) -> bool:
            quantity = held.get(order.instrument, 0.0)
            return order.quantity <= (quantity if order.side == "sell" else -quantity)

        return [order for order in fresh if not (order.state is OrderState.DENIED and is_exit(order))]

    def _without_repeats(self, snapshot: SwarmSnapshot, fresh: list[OrderRow]) -> list[OrderRow]:
        """Drop the refused orders whose cause was seen recently, so that one cause cannot exhaust the alert limit."""
        if not fresh:
            return []
        since = self._looks - REPEAT_LOOKS - 10 * step_interval_s(snapshot)
        known = {cause: look for cause, look in list(self._causes.items())[-ORDERS_KNOWN:] if look > since}
        causes = [(order.instrument, re.sub(r"\d[\d,.]*", "", order.reason)) for order in fresh]
        self._causes = known | dict.fromkeys(causes, self._looks)
        return [order for order, cause in zip(fresh, causes, strict=True) if cause not in known]

    def _without_rule_changes(self, snapshot: SwarmSnapshot, fresh: list[OrderRow]) -> list[OrderRow]:
        """Return the refusals to report now.

        A change of the venue's order rules or of an instrument's state has its own alert, which covers the refusals
        that it caused.
        """
        self._looks += 1
        notices, market = rule_notices_of(snapshot), market_of(snapshot)
        if notices is None and market is None:
            return fresh
        self._unexplained += [(self._looks, order) for order in fresh if may_follow_rule_change(order.reason)]
        due = [order for order in fresh if not may_follow_rule_change(order.reason)]
        changed = {notice.instrument for notice in notices or () if notice.is_change}
        changed |= {each.symbol for each in market.instruments} if market is not None else set()
        for _ in range(len(self._unexplained)):
            look, order = self._unexplained.popleft()
            if order.instrument in changed:
                continue
            if self._looks - look >= RULES_LOOKS:
                due.append(order)
            else:
                self._unexplained.append((look, order))
        return due

    def _look_at_progress(self, snapshot: SwarmSnapshot, found: dict[str, Alert], now_ns: int) -> list[Alert]:
        """Update `is_trading`, and return alerts about a swarm that runs but misses steps or completes no cycle."""
        leader = snapshot.leader_status
        activity, duty = ("", None) if leader is None else (leader.activity, leader.duty)
        market = market_of(snapshot)
        is_all_out = market is not None and market.is_all_out
        is_paused = bool(_PAUSES & found.keys()) or duty is Duty.DONE or is_all_out
        step_s = step_interval_s(snapshot) if duty is Duty.LEADING else 0.0
        has_advanced = self._cycles is not None and snapshot.cycles_total > self._cycles
        self._cycles = snapshot.cycles_total if snapshot.nodes else None
        awaits_fit = awaited_fit(snapshot) is not None
        self._idle_looks = 0 if has_advanced or is_paused or awaits_fit else self._idle_looks + 1
        self._has_advanced = (self._has_advanced or has_advanced) and not is_paused
        is_halted, raised = HALTED in found, []
        if market is not None and (is_all_out or NO_PRICES in found):
            # A reported outage explains the missed steps. Those of a shorter, unreported one still raise an alert.
            kinds = {NO_PRICES, ALL_HALTED, *(instrument_kind(each.symbol, each.state) for each in market.instruments)}
            is_halted = is_halted or bool(kinds & found.keys() & self.standing)
        if is_halted or not (is_all_out or NO_PRICES in found):
            raised = self._look_at_steps(snapshot, is_halted=is_halted, has_advanced=has_advanced)
        is_overdue = market is not None and market.is_overdue  # on daily bars, two steps are two days
        is_idle = self._idle_looks > IDLE_LOOKS + (min(2 * step_s, IDLE_LOOKS) if is_overdue else 2 * step_s)
        # With long steps, a recorder that has just started must not wait for the next cycle.
        is_moving = self._has_advanced or step_s >= IDLE_LOOKS
        observed = Observed(silent_s=(now_ns - snapshot.taken_ns) / 1e9, is_stalled=is_idle or not is_moving)
        self.is_trading = trading_verdict(snapshot, observed).status is TradingStatus.TRADING
        if not is_idle:
            return raised
        cause = f"no cycle completes; the leader's state is: {plain(activity)}"
        if leader is None:
            cause = "there is no leader" if snapshot.nodes else "no node has responded since this recorder started"
        return [*raised, Alert(Severity.ERROR, f"no order can leave: {cause}", Topic.NOT_TRADING.value)]

    def _look_at_steps(self, snapshot: SwarmSnapshot, *, is_halted: bool, has_advanced: bool) -> list[Alert]:
        market = market_of(snapshot)
        self._missed_looks = max(0, self._missed_looks - 1)
        if is_halted or market is None:  # Steps that pass during a halt are counted with the first cycle after it.
            self._missed = None
            return []
        if self._missed is not None and market.steps_missed > self._missed:
            self._missed_looks = max(MISSED_LOOKS + 2 * market.step_ms // 1_000, 10 * market.step_ms // 1_000)
        if self._missed is not None or has_advanced:
            self._missed = max(market.steps_missed, self._missed or 0)
        verb = "was" if market.steps_missed == 1 else "were"
        text = f"market steps passed without a decision; {market.steps_missed:,} {verb} missed since trading began"
        return [Alert(Severity.WARNING, text, "missed steps")] if self._missed_looks else []


class ClosingWatch:
    """Reports that a position was closed, if an earlier alert said that its stop could not act."""

    def __init__(self) -> None:
        self._held: set[str] = set()
        self._warned: set[str] = set()
        """The held symbols that an alert has named."""

    def newly_closed(self, positions: Sequence[PositionRow]) -> set[str]:
        """Return the symbols whose position was closed since the last call."""
        flat = {row.instrument for row in positions if not row.quantity or row.stop is StopState.DUST}
        closed = self._held & flat
        self._held |= {row.instrument for row in positions if row.has_stop}
        self._held -= flat
        return closed

    def follow_up(self, sent: Iterable[Alert], closed: set[str]) -> list[Alert]:
        """Record the symbols that the `sent` alerts name, and return an alert if a named symbol is `closed`."""
        self._warned.update(symbol for alert in sent for symbol in alert.symbols)
        symbols = sorted(self._warned & closed)
        self._warned &= self._held
        if not symbols:
            return []
        names = plain(", ".join(symbols))
        subject = f"the position in {names} is" if len(symbols) == 1 else f"the positions in {names} are"
        return [Alert(Severity.WARNING, f"{subject} now closed", f"closed: {names}")]


class FitWatch:
    """Keeps an alert about a missing model active until the model is ready, and reports that end.

    Each period begins a new fit, so a strategy that always fails would otherwise raise its alert once per period.
    """

    def __init__(self) -> None:
        self._active: dict[str, FitAlert] = {}

    def look(self, snapshot: SwarmSnapshot, raised: Collection[str]) -> tuple[dict[str, Alert], list[Alert]]:
        """Return those of the `raised` kinds that stay active, and an alert for each strategy that trades again."""
        current = {each.kind: each for each in fit_alerts(snapshot)}
        holding = {each.strategy for each in current.values() if each.follower is None}
        states = {(fit.node, fit.strategy): fit.status.state for fit in node_fits(snapshot)}
        ready = {name for (node, name), state in states.items() if node == snapshot.leader and state is FitState.READY}
        kept = {}
        resumed = set()
        for kind, alert in self._active.items():
            if kind not in raised:
                continue
            if alert.follower is None and alert.strategy in ready - holding:
                resumed.add(plain(alert.strategy))
            elif alert.follower is None or states.get((alert.follower, alert.strategy)) not in (None, FitState.READY):
                kept[kind] = alert
        self._active = kept | current
        ended = [
            Alert(Severity.WARNING, f"the model of {name} is now ready", f"model ready: {name}")
            for name in sorted(resumed)
        ]
        return {kind: Alert(each.severity, each.text, kind) for kind, each in kept.items()}, ended


class MemberWatch:
    """Reports members that were admitted, revoked or moved, and changes of the voters."""

    def __init__(self) -> None:
        self._members: dict[bytes, RosterEntry] | None = None
        self._voters: tuple[int, ...] = ()

    def look(self, roster: Iterable[RosterEntry], snapshot: SwarmSnapshot) -> list[Alert]:
        members, before = {entry.public_key: entry for entry in roster}, self._members
        self._members = members
        changes = []
        for key, entry in (before | members).items() if before is not None else ():
            assert before is not None
            where = f" at {host_port(*entry.address)}" if entry.address else ""
            if key not in members:
                changes.append((f"{entry.name} was revoked", ""))
            elif key not in before:
                changes.append((f"{entry.name} was admitted", where))
            elif entry.address != before[key].address:
                changes.append((f"{entry.name} was moved", f", and is now{where or ' without an address'}"))
        if snapshot.leader is not None:  # Without a leader, the node that is furthest ahead may be out of date.
            if self._voters not in ((), voting := tuple(sorted(voters(snapshot)))):
                changes.append(("the voters changed", f" to nodes {', '.join(map(str, voting))}"))
            self._voters = voting
        return [Alert(Severity.WARNING, plain(what + detail), what) for what, detail in changes]


def looks_needed(kind: str) -> int:
    return 1 if kind in AT_ONCE or kind.startswith(Setback.STOP_FIRED) else STANDS_LOOKS


def _spare_voters(snapshot: SwarmSnapshot, found: dict[str, Alert]) -> dict[str, Alert]:
    """Return an alert, keyed by its kind, if a swarm that may still trade has no voter to spare."""
    if snapshot.leader_status is None or not has_started(snapshot):
        return {}
    margin = margin_of(snapshot)
    if margin is None or margin.spare > 0 or not margin.may_trade:
        return {}
    away = next((each for kind, each in found.items() if Topic.of(kind) is Topic.AWAY), None)
    if away is not None and all(each in _EXPLAINED_BY_AWAY for each in margin.standings.values()):
        return {away.kind: replace(away, severity=Severity.ERROR, text=f"{away.text}; {_NO_SPARE}")}
    others = (f"node {node}: {each.value}" for node, each in margin.standings.items() if each is not Standing.VOTING)
    text = "; ".join((_NO_SPARE, f"{margin.needed} of {len(margin.standings)} are needed", *others))
    return {"no spare voter": Alert(Severity.ERROR, text, "no spare voter")}
