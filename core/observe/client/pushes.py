"""Collects the updates that nodes and the gateway push to a monitor, and builds immutable snapshots from them."""

from __future__ import annotations

import time
from bisect import bisect_left
from collections import OrderedDict, deque
from collections.abc import Callable, Iterable
from dataclasses import replace
from itertools import islice
from operator import attrgetter
from typing import Any

from core.market.live.quiet_period import LONG_STEP_MS, QUIET
from core.model.books import BooksCheck
from core.model.conditions import Condition
from core.model.fit_events import FitId
from core.model.messages import (
    GatewayReport,
    NodeReport,
    Telemetry,
    cycle_from_dict,
    gateway_report,
    node_report,
    unpack,
)
from core.model.node_status import LogEnd, NodeStatus
from core.model.price_chart import ChartFill
from core.model.records import (
    CAPTIONS,
    CycleRecord,
    EventRow,
    Fault,
    InControl,
    OrderRow,
    ResultsRow,
    Severity,
    SwarmSnapshot,
    VenueState,
)
from core.model.text.masking import mask_text
from core.model.toggles import parse_toggles
from core.model.traced_cycles import TracedCycle
from core.model.trade_changes import BY_GATEWAY, UNFILLED, TradeChanges
from core.model.verification import refused_leader
from core.observe.client.dates import SwarmDates
from core.observe.client.fits import FitEvents
from core.observe.client.gateways import GatewayNews
from core.observe.client.hangs.swarm import SwarmHangs
from core.observe.client.trading_verdict import RefusalStreak
from core.session.settings import Settings

CYCLES_KEPT = 2_000

EVENTS_KEPT = 500

ORDERS_KEPT = 200
"""Maximum number of orders in a snapshot."""
ORDERS_KNOWN = 4_000
"""Number of orders remembered for the charts; as many as the gateway resends to a new monitor."""

LAG_ENTRIES_MAX = 256
"""A node that lags the leader by more than this many log entries has outdated results."""

STALE_AFTER_S = 1.5
"""Age after which pushed data is stale; pushes arrive two to ten times per second."""
RESTING_STALE_AFTER_S = 2.5
"""The same age on long bars, between which pushes arrive once per second."""


class OrderChanges:
    """A bounded buffer with the latest state of each order that has changed since the last `take`."""

    def __init__(self, kept_max: int) -> None:
        self._kept_max = kept_max
        self._orders: OrderedDict[str, OrderRow] = OrderedDict()
        self._dropped = 0

    def add(self, order: OrderRow) -> None:
        """Store an order's latest state. If the buffer is full, the oldest order is dropped and counted."""
        self._orders[order.client_order_id] = order
        self._orders.move_to_end(order.client_order_id)
        if len(self._orders) > self._kept_max:
            self._orders.popitem(last=False)
            self._dropped += 1

    def take(self) -> tuple[list[OrderRow], int]:
        """Return the buffered orders, earliest change first, and the number dropped; then clear the buffer."""
        taken = list(self._orders.values()), self._dropped
        self._orders.clear()
        self._dropped = 0
        return taken


class SwarmNews:
    """Stores what the members push, and builds snapshots from it."""

    def __init__(
        self,
        keep_cycles: int = CYCLES_KEPT,
        clock: Callable[[], float] = time.monotonic,
        order_changes: OrderChanges | None = None,
        stale_after_s: float = STALE_AFTER_S,
    ) -> None:
        """`order_changes` receives every order, whereas a snapshot holds only the latest ones. A node that has pushed
        nothing for `stale_after_s` is shown as unreachable."""
        self._clock = clock
        self._stale_after_s = stale_after_s
        self._order_changes = order_changes
        self._nodes: dict[int, NodeReport] = {}
        self._log_ends = LogEnds()
        self.dates = SwarmDates(clock)
        self._heard: dict[int, float] = {}
        self._awaited: dict[int, float] = {}
        self._heard_ns = 0
        self._since_ns = time.time_ns()
        self.gateways = GatewayNews()
        self._orders: OrderedDict[str, OrderRow] = OrderedDict()
        self._refusals = RefusalStreak()
        self._events: deque[EventRow] = deque(maxlen=EVENTS_KEPT)
        self._events_by_time: tuple[EventRow, ...] = ()
        self.connected: set[int] = set()
        """Ids of the members whose links are up."""
        self.cycles: deque[CycleRecord] = deque(maxlen=keep_cycles)
        """The buffered cycle records, oldest first."""
        self._heard_cycle: dict[int, int] = {}
        self._heard_event_ns: dict[int, int] = {}
        self.has_long_bars = False
        """Whether a node has reported live bars between which the members rest."""
        self.session = ""
        self.settings: Settings | None = None
        """The session's settings; None until they are known."""
        self._dump: tuple[Settings, dict[str, Any]] | None = None
        self.faults: dict[int, Fault] = {}
        """Injected faults listed in the session's files; nodes report their own separately."""
        self.phase = ""
        self.traced: tuple[TracedCycle, ...] | None = None
        self.hosts: dict[str, str] = {}
        self._fit_events = FitEvents()
        self._hangs = SwarmHangs(self.add_events)

    def add_events(self, events: Iterable[EventRow]) -> None:
        """Add events and sort all of them by time now, so that the far more frequent snapshots need not sort."""
        if fresh := tuple(replace(event, text=mask_text(event.text)) for event in events):
            QUIET.rouse()
            self._events.extend(fresh)
            self._events_by_time = tuple(sorted(self._events, key=attrgetter("time_ns")))

    def hear(self, sender: int, kind: int, body: bytes) -> NodeReport | None:
        """Process a push from `sender`; return the report if it is a node's status. Raises ValueError if malformed."""
        self._heard[sender] = self._clock()
        self._heard_ns = time.time_ns()
        if kind == Telemetry.CYCLES:
            for row in unpack(body):
                self._add_cycle(sender, cycle_from_dict(row))
        elif kind == Telemetry.STATUS:
            report = node_report(body)
            self._follow_rest(self._nodes.get(sender), report)
            self._nodes[sender] = report
            self._log_ends.hear(report)
            self._hangs.hear(sender, report, self._heard[sender])
            self.dates.hear(sender, report)
            self._add_events(sender, report.events, report.event_fits)
            return report
        elif kind == Telemetry.GATEWAY:
            gateway = gateway_report(body)
            self._add_events(sender, gateway.events, {})
            self._hear_gateway(sender, gateway)
        return None

    def inspect_silent_leaders(self, directory: str) -> None:
        """Find out why a leader sends nothing. `directory` is the session's; if empty, no process is inspected."""
        self._hangs.look(self._clock(), self._stale_after_s, directory, faulty=self.faults)

    def _follow_rest(self, previous: NodeReport | None, report: NodeReport) -> None:
        """Note whether the swarm rests between bars, and end this process's rest if the node's log has grown."""
        market = report.status.market
        if market is not None and market.step_ms >= LONG_STEP_MS:
            self.has_long_bars = True
            self._stale_after_s = max(self._stale_after_s, RESTING_STALE_AFTER_S)
            if previous is None or _progress(previous) != _progress(report):
                QUIET.rouse()

    def _add_cycle(self, sender: int, record: CycleRecord) -> None:
        """Insert a cycle record in order, because a former leader's records may arrive after its successor's."""
        self._heard_cycle[sender] = max(record.cycle, self._heard_cycle.get(sender, 0))
        if not self.cycles or record.cycle > self.cycles[-1].cycle:
            if self.cycles and record.leader != self.cycles[-1].leader:
                self._tell_takeover(self.cycles[-1], record)
            self.cycles.append(record)
            return
        place = bisect_left(self.cycles, record.cycle, key=attrgetter("cycle"))
        is_full = len(self.cycles) == self.cycles.maxlen
        if self.cycles[place].cycle == record.cycle or (is_full and place == 0):
            return
        if is_full:
            self.cycles.popleft()
            place -= 1
        self.cycles.insert(place, record)

    def _tell_takeover(self, last: CycleRecord, first: CycleRecord) -> None:
        """Log a change of leader, and how long trading paused.

        Changes from before this monitor attached are skipped: a dead leader's missing cycles would look like a pause.
        """
        if last.started_ns >= self._since_ns:
            pause_s = max(0.0, (first.started_ns - last.started_ns) / 1e9 - last.wall_ms / 1e3)
            text = (
                f"node {first.leader} began to lead {pause_s:.2f} s after the last cycle reported by node {last.leader}"
            )
            self.add_events([EventRow(first.started_ns, Severity.INFO, "monitor", text)])

    def _add_events(self, sender: int, events: tuple[EventRow, ...], fits: dict[int, FitId]) -> None:
        if events:
            known = set(self._events)  # a new subscription repeats the events that were in flight
            attributed = (_attribute_refusal(event, sender) for event in events)
            fresh = ((at, event) for at, event in enumerate(attributed) if event not in known)
            self.add_events(event for at, event in fresh if self._fit_events.admit(fits.get(at)))
            self._heard_event_ns[sender] = events[-1].time_ns

    def wanted_of(self, peer: int) -> dict[str, int]:
        """Return where a subscription to `peer` should resume: the next cycle, and the time of the last known event."""
        return {"from_cycle": self._heard_cycle.get(peer, 0) + 1, "events_after_ns": self._heard_event_ns.get(peer, 0)}

    def has_heard(self, peers: Iterable[int]) -> bool:
        return self._heard.keys() >= set(peers)

    @property
    def gateway_id(self) -> int:
        """The roster id of the active gateway."""
        return self.gateways.active(self.connected)

    def _hear_gateway(self, sender: int, gateway: GatewayReport) -> None:
        self.dates.gateway_ns = max(gateway.signed_ns, self.dates.gateway_ns)
        for order in gateway.orders if self.gateways.hear(sender, gateway) else ():
            self._orders[order.client_order_id] = order
            self._orders.move_to_end(order.client_order_id)
            self._refusals.add(order)
            if self._order_changes is not None:
                self._order_changes.add(order)
        # A reader that receives every change draws no charts.
        orders_max = ORDERS_KNOWN if self._order_changes is None else ORDERS_KEPT
        while len(self._orders) > orders_max:
            self._orders.popitem(last=False)

    def orders_named(self, names: Iterable[str]) -> dict[str, OrderRow]:
        """Return the known orders among these client order ids."""
        return {name: self._orders[name] for name in names if name in self._orders}

    def fills(self, instrument: str) -> list[ChartFill]:
        """Return the fills of the known orders for `instrument`."""
        return [
            ChartFill(order.step, order.side == "buy", order.filled_quantity, order.average_price)
            for order in self._orders.values()
            if order.instrument == instrument and order.filled_quantity
        ]

    def epochs(self) -> list[int]:
        """Return the latest epoch that each node has reported."""
        return [report.status.replica.epoch for report in self._nodes.values() if report.status.replica is not None]

    def members(self) -> frozenset[int]:
        """Return the voters and learners according to the node that is furthest ahead; none until a node reports."""
        return _members(max(self._nodes.values(), key=_progress, default=None))

    def in_control(self) -> InControl | None:
        """Return which operator controls the swarm, by the newest claim that a reachable node reports; None if none."""
        now = self._clock()
        return _in_control([r for node, r in self._nodes.items() if self._with_reach(node, r, now).status.reachable])

    def snapshot(self) -> SwarmSnapshot:
        now = self._clock()
        reports = [self._with_reach(node, report, now) for node, report in sorted(self._nodes.items())]
        reachable = [report for report in reports if report.status.reachable]
        # A minority may lag, or be dead without having timed out yet. Its totals must not replace later ones.
        newest = max(reachable if 2 * len(reachable) > len(reports) else reports, key=_progress, default=None)
        members = _members(newest if reachable else None)
        shown = [r for r in reports if r.status.reachable or not members or r.status.node in members]
        leader = _leader(reachable)
        # Nodes may differ, as in having a GPU, and the cycles are the leader's.
        captioned = next((report for report in reachable if report.status.node == leader), newest)
        # Only the leader knows why an entry waits.
        is_leader_current = captioned and newest and _progress(captioned)[0] == _progress(newest)[0]
        described = captioned if is_leader_current else newest
        heard = [self._log_ends.beside_leader(report, leader) for report in shown]
        gateway, linked = self.gateways.trading, self.gateways.report(self.connected)
        trading = _trading_report(linked, newest, reachable)
        settings = self.settings if self.settings is not None else Settings.model_construct()
        return SwarmSnapshot(
            taken_ns=self._heard_ns or time.time_ns(),
            session=self.session,
            market=newest.market if newest is not None else settings.market or settings.data,
            nodes=tuple(sorted([*heard, *self._unheard(members, now)], key=attrgetter("node"))),
            leader=leader,
            venue=VenueState(linked.venue) if linked else VenueState.UNKNOWN,
            gateway_connected=self.gateway_id in self.connected,
            gateways=self.gateways.rows(self.connected),
            hosts=self.hosts,
            toggles=newest.toggles if newest else parse_toggles(settings.toggles),
            cycles=tuple(self.cycles),
            cycles_total=max((report.cycles_total for report in reports), default=0),
            decisions_total=max((report.decisions_total for report in reports), default=0),
            denied_total=max((report.denied_total for report in reports), default=0),
            orders_sent_total=gateway.orders_sent if gateway else 0,
            orders_filled_total=gateway.orders_filled if gateway else 0,
            orders_rejected_total=gateway.orders_rejected if gateway else 0,
            orders_in_doubt=linked.orders_in_doubt if linked else 0,
            books=linked.books if linked else BooksCheck(),
            shared_account=linked.shared_account if linked else "",
            orders_to_resolve=linked.orders_to_resolve if linked else 0,
            orders=tuple(islice(reversed(self._orders.values()), ORDERS_KEPT)),
            are_orders_refused=self._refusals.is_long,
            positions=described.positions if described else (),
            cash=newest.cash if newest else 0.0,
            equity=newest.equity if newest else 0.0,
            results=_results(newest, shown, heard, gateway),
            events=self._events_by_time,
            captions=(captioned.captions if captioned else settings.captions()) + self._fault_captions(reachable),
            phase=self.phase,
            traced=self.traced,
            hangs=self._hangs.hangs,
            trading=trading.trading if trading else "active",
            trading_reason=trading.trading_reason if trading else "",
            limits=newest.limits if newest else {},
            settings=self._dumped(settings),
            in_control=_in_control(reachable),
            denials=newest.denials if newest else (),
            condition=newest.condition if newest else Condition.NONE,
            quotes=self._quotes(linked, now),
            exit_checks=linked.exit_checks if linked else {},
            stop_checks=gateway.stop_checks if gateway else {},  # An order rests on without its gateway.
        )

    def _quotes(self, gateway: GatewayReport | None, now: float) -> dict[str, float]:
        """Return the gateway's quotes, unless it has fallen silent or lost the venue."""
        if gateway is None or gateway.venue != VenueState.CONNECTED:
            return {}
        is_fresh = now - self._heard.get(self.gateway_id, 0.0) < self._stale_after_s
        return gateway.quotes if is_fresh else {}

    def _dumped(self, settings: Settings) -> dict[str, Any]:
        """Return the settings as a dict that all snapshots share, because hundreds of snapshots are kept in memory."""
        if self._dump is None or self._dump[0] is not settings:
            self._dump = settings, settings.model_dump()
        return self._dump[1]

    def _fault_captions(self, reachable: list[NodeReport]) -> tuple[str, ...]:
        reported = {report.status.node: report.fault for report in reachable}
        faults = sorted((reported | self.faults).items())
        return tuple(f"fault: node {node} {_describe_fault(fault)}" for node, fault in faults if fault != Fault.NONE)

    def _unheard(self, members: frozenset[int], now: float) -> tuple[NodeStatus, ...]:
        """Return a "no contact" status for each member that has never reported, after a grace period."""
        silent = sorted(members - self._nodes.keys())
        # Forget members that have left or have reported, so that the wait restarts if they reappear.
        self._awaited = {node: self._awaited.get(node, now) for node in silent}
        return tuple(
            NodeStatus(node, 0, False, 0, 0, "no contact", None, (), "")
            for node in silent
            if now - self._awaited[node] >= self._stale_after_s
        )

    def _with_reach(self, node: int, report: NodeReport, now: float) -> NodeReport:
        reachable = node in self.connected and now - self._heard.get(node, 0.0) < self._stale_after_s
        if report.status.reachable == reachable:
            return report
        return replace(report, status=replace(report.status, reachable=reachable))


def _attribute_refusal(event: EventRow, sender: int) -> EventRow:
    """Name the true sender of a refusal. An alert counts their sources, so no node may speak for another."""
    return event if refused_leader(event.text) is None else replace(event, source=f"node {sender}")


def _describe_fault(fault: str) -> str:
    try:
        return CAPTIONS[Fault(fault)]
    except ValueError:
        return "has a fault that this release does not know"


def _members(newest: NodeReport | None) -> frozenset[int]:
    """Return the voters and learners in the report of the node that is furthest ahead; empty without a report.

    An unreachable node outside this set was removed, not lost. A joining node is reachable before it enters the set.
    """
    replica = newest.status.replica if newest is not None else None
    return frozenset((*replica.voters, *replica.learners)) if replica is not None and replica.voters else frozenset()


def _trading_report(
    gateway: GatewayReport | None, newest: NodeReport | None, reachable: list[NodeReport]
) -> GatewayReport | NodeReport | None:
    """Return the report whose trading state applies.

    That is the gateway's, which halts ahead of the log, unless it has missed a restriction that most nodes report.
    """
    if gateway is None:
        return newest
    if newest is None or gateway.trading != "active" or newest.trading == "active":
        return gateway
    if gateway.signed_ns > newest.signed_ns:  # The gateway has reported a resume before the nodes.
        return gateway
    agreeing = sum(report.trading == newest.trading for report in reachable)
    return newest if 2 * agreeing > max(len(reachable), len(_members(newest))) else gateway


def _results(
    newest: NodeReport | None, reports: list[NodeReport], statuses: list[NodeStatus], gateway: GatewayReport | None
) -> ResultsRow | None:
    """Return the trading results of the node that is furthest ahead, with the gateway's order counts added.

    If that node missed part of the log, an up-to-date node that missed nothing is preferred.
    """
    if newest is None or (results := newest.results) is None:
        return None
    if not results.is_drawdown_exact:
        for report, status in zip(reports, statuses, strict=True):
            keeps_up = report.cycles_total >= newest.cycles_total or (
                status.reachable and status.lag_entries is not None and status.lag_entries <= LAG_ENTRIES_MAX
            )
            if keeps_up and report.results is not None and report.results.is_drawdown_exact:
                results = report.results
                break
    if gateway is None or results.step < 0:
        return results
    changes = TradeChanges((*results.changes, *gateway.changes))
    # A gateway that restarted or took over knows how many earlier orders ended unfilled, but not always why.
    explained = sum(each.count for each in gateway.changes if not each.reason.startswith(BY_GATEWAY))
    if gateway.orders_rejected > explained:
        changes.add(UNFILLED, "reason unknown", gateway.orders_rejected - explained)
    return replace(results, changes=changes.counts())


def _progress(report: NodeReport) -> tuple[int, int]:
    replica = report.status.replica
    return (replica.commit_index if replica else -1, -report.status.node)


def _leader(reports: list[NodeReport]) -> int | None:
    """Return the node that claims to lead in the highest epoch and term, or None."""
    found: tuple[int, int, int] | None = None
    for report in reports:
        replica = report.status.replica
        if replica is not None and replica.leader == report.status.node:
            found = max(found or (-1, -1, -1), (replica.epoch, replica.term, report.status.node))
    return found[2] if found else None


def _in_control(reports: list[NodeReport]) -> InControl | None:
    """Return the newest claim to control in `reports`, or None."""
    holders = [report.in_control for report in reports if report.in_control is not None]
    return max(holders, key=lambda holder: holder.claimed_ns, default=None)


PUSHES_KEPT = 20
"""Number of log positions kept per node. A node that is silent for longer than they cover is unreachable."""


class LogEnds:
    """Keeps the recent log positions of each node, to compute the followers' lag.

    The leader reports more often than the followers. Comparing its current log with their older reports would show a
    lag that does not exist, so nodes are compared as of the same moment.
    """

    def __init__(self) -> None:
        self._told: dict[int, deque[tuple[int, LogEnd]]] = {}

    def hear(self, report: NodeReport) -> None:
        replica = report.status.replica
        if replica is not None:
            end = LogEnd(replica.commit_index, replica.last_index)
            self._told.setdefault(report.status.node, deque(maxlen=PUSHES_KEPT)).append((report.told_ns, end))

    def beside_leader(self, report: NodeReport, leader: int | None) -> NodeStatus:
        """Return the node's status, with `leader_log` set to the leader's log position at about the time of `report`.

        An unreachable node gets the leader's latest position instead, so that it does not appear to keep up.
        """
        told = self._told.get(leader, ()) if leader is not None else ()
        if told and not report.status.reachable:
            return replace(report.status, leader_log=told[-1][1])
        nearest = min(told, key=lambda each: abs(each[0] - report.told_ns), default=None)
        return replace(report.status, leader_log=nearest[1] if nearest is not None else None)
