"""Alerts that need immediate attention. Each clears when its cause ends, except those about past misbehaviour."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from statistics import median_high

from core.market.live.exchange_clock import skew_text
from core.model.hangs import Hang, HangState
from core.model.instrument_state import InstrumentState
from core.model.node_status import (
    MarketStatus,
    NodeStatus,
    RuleNotice,
    strategy_differences,
    strategy_faults,
    strategy_findings,
    strategy_warnings,
)
from core.model.phase import RunState, stop_text
from core.model.program import ProgramState, ProgramStatus
from core.model.records import CAPTIONS, Fault, Severity, SwarmSnapshot, VenueState
from core.model.state.signed_changes import FOLDER_LOST, TradingState
from core.model.text.plain_text import age, plain
from core.model.toggles import Consensus
from core.model.verification import Verification, refused_leader
from core.observe.analysis.captions import CaptionKind
from core.observe.analysis.drift import Look
from core.observe.client.fits import NO_MODEL, fit_alerts
from core.observe.client.hangs.description import hang_text, short_hang_text
from core.observe.client.order_checks import DIVERGENCE, order_checks
from core.observe.client.positions.outcomes import (
    PositionOutcome,
    Setback,
    fired_stops,
    lost_protection,
    unheld_positions,
)
from core.observe.client.positions.protection import protections
from core.observe.client.releases import outdated_members, upgrade_advice
from core.observe.client.slowdowns import slowdown_headline
from core.observe.client.swarm_facts import (
    STALE_AFTER_S,
    has_failed,
    has_started,
    market_of,
    reached_daily_loss,
    voters,
    waiting_exits,
)
from core.observe.client.trading_verdict import Activity, TradingStatus, latest_refusal, trading_verdict
from core.observe.client.witnesses import Witnesses
from core.session.process.disk_trouble import FullDisk
from net.consensus.membership import byzantine_quorum, majority, weak_quorum

_SHARED_ACCOUNT = "shared account"
_EXIT_FROM = "exit from "
_CLOCK_SKEW = "clock skew"
_IN_DOUBT = "orders in doubt"
_FULL_DISK = "full disk"
_STATE_OF_NODE = "state of node "
_PLANS_DIFFER = "plans differ"
_PLAN_OF_NODE = "plan of node "
_WITHDRAWAL_OF = "withdrawal of "
_STRAY_FILLS = "fills without a decision"
_EARLIER_RELEASE = "earlier release"
UNHEARD_S = 10.0
"""How long the leader may receive no gossip from a node before an alert is raised: twenty gossip rounds."""
FAILED = "failed"
HALTED = "halted"
REDUCING = "reducing"
DAILY_LOSS = "daily loss"
_KINDS_WITH_REMEDY = (
    FAILED,
    HALTED,
    REDUCING,
    _SHARED_ACCOUNT,
    _EXIT_FROM,
    _CLOCK_SKEW,
    DAILY_LOSS,
    _IN_DOUBT,
    _FULL_DISK,
    _STATE_OF_NODE,
    _PLANS_DIFFER,
    _PLAN_OF_NODE,
    _STRAY_FILLS,
    _WITHDRAWAL_OF,
    _EARLIER_RELEASE,
    NO_MODEL,
)
ALL_HALTED = "all instruments halted"
_BANNED = 418
_LEADER_LAG_MS_MAX = 5_000
_SILENCE_MS = 2_000
"""A price stream counts as silent if it has sent nothing for one step plus this long."""
_NAMED_MAX = 10
_REFUSAL_SHOWN_NS = 30_000_000_000


class Topic(StrEnum):
    """What an alert is about. The value begins the alert's `kind`, which webhooks receive, so it must not change."""

    NO_PRICES = "no prices"
    NODE_PRICES = "prices of node"
    """The kind ends with the node's number."""
    REQUESTS_REFUSED = "requests refused"
    """The kind ends with the HTTP status, so that a ban after a 429 is a new alert."""
    AWAY = "away"
    """The kind ends with the unreachable nodes."""
    NOT_TRADING = "not trading"
    DENIED_CYCLES = "denied cycles"

    @classmethod
    def of(cls, kind: str) -> Topic | None:
        return next((topic for topic in cls if kind.startswith(topic)), None)


NO_PRICES = Topic.NO_PRICES.value


def is_about_stops(kind: str) -> bool:
    """Return whether an alert of this kind reports on a stop, or on an exit that cannot be sent."""
    return kind.startswith((*Setback, _EXIT_FROM)) and not kind.startswith(Setback.NOT_HELD)


class SenderProblem(StrEnum):
    """Prefixes of the recorder's events about sending alerts. Such events may reveal the alert command or URL.

    Stored events use these prefixes, so they must not change.
    """

    DELIVERY = "on_alert"
    HEARTBEAT = "heartbeat_url"
    SETTINGS = "alerts go on as before"

    @classmethod
    def of(cls, text: str) -> SenderProblem | None:
        return next((problem for problem in cls if text.startswith(problem)), None)


@dataclass(frozen=True, slots=True)
class Alert:
    severity: Severity
    text: str
    kind: str = ""
    """Identifies the alert while its text changes. Empty for a transient alert, which notifies nobody."""
    short_text: str = ""
    """What a banner shows if it would have to cut `text`."""
    symbols: tuple[str, ...] = ()
    """The instruments whose stops are off, or whose orders were refused."""

    @property
    def must_be_shown_whole(self) -> bool:
        """Whether the text ends with a remedy that the monitor shows nowhere else."""
        return self.kind.startswith(_KINDS_WITH_REMEDY)

    @property
    def remedy(self) -> str:
        """The last clause of a text that ends with a remedy; otherwise empty."""
        return re.split("[;:] ", self.text)[-1] if self.must_be_shown_whole else ""


def quorum(nodes: int, consensus: Consensus) -> int:
    """Return the quorum size: a majority in Raft, otherwise ceil((n + f + 1) / 2) with f = (n - 1) // 3."""
    return majority(nodes) if consensus is Consensus.RAFT else byzantine_quorum(nodes)


def alerts(
    snapshot: SwarmSnapshot, now_ns: int, drift: Look | None = None, recovered: bool = False
) -> tuple[Alert, ...]:
    """Return the alerts, worst first. A swarm that is still starting reports only what prevents the start.

    `drift` is the latest drift check. `recovered` is True if the user's strategies have recovered from their failures.
    """
    if snapshot.program is not None:
        return tuple(_of_program(snapshot, snapshot.program, now_ns))
    found: list[Alert] = []
    if has_failed(snapshot):
        # Reported by the supervisor, or by the monitor if the supervisor is gone. No process will be restarted.
        found.append(Alert(Severity.ERROR, plain(snapshot.phase), FAILED))
    elif disk := FullDisk.in_phase(snapshot.phase):
        found.append(Alert(Severity.ERROR, plain(disk.message), _FULL_DISK))
    if not has_started(snapshot):
        return (*found, *_releases(snapshot), *_hangs(snapshot.hangs))
    if snapshot.run_state is RunState.STOPPED:
        # Every other alert would only be a consequence of the stop.
        return (Alert(Severity.WARNING, f"{stop_text(snapshot.phase)}: the figures shown are final"),)
    if snapshot.run_state is RunState.STOPPING:
        return (*found, Alert(Severity.WARNING, "the swarm is being stopped"))
    silent_s = (now_ns - snapshot.taken_ns) / 1e9
    if silent_s > STALE_AFTER_S:
        text = f"no update from the swarm for {age(silent_s)}: the figures shown are stale"
        found.append(Alert(Severity.ERROR, text, "silence"))
    if snapshot.trading == TradingState.HALTED:
        remedy = restriction_remedy(snapshot)
        may_rest = any(each.may_rest for each in protections(snapshot).values())
        # `kill --cancel-stops` halts first, so the orders that rest now may be about to go.
        stops = "stops are off unless left resting" if may_rest else "stops are off"
        text = f"HALTED, {snapshot.trading_reason}: no orders are sent, and {stops}; {remedy}"
        found.append(Alert(Severity.ERROR, text, HALTED))
    if snapshot.trading == TradingState.REDUCING:
        text = f"reducing, {snapshot.trading_reason}: entries stay off, exits are allowed"
        found.append(Alert(Severity.WARNING, f"{text}; {restriction_remedy(snapshot)}", REDUCING))
    if loss := reached_daily_loss(snapshot):
        text = f"{loss.text}, so entries are off for the rest of that UTC day; `tradetui resume` allows entries"
        found.append(Alert(Severity.ERROR, text, DAILY_LOSS))
    found += _releases(snapshot)
    if snapshot.venue is VenueState.DOWN:
        text = "venue is down: trading is paused; it resumes by itself when the venue is back"
        if snapshot.trading != TradingState.ACTIVE:
            text = "venue is down: no order can be sent until it is back"
        found.append(Alert(Severity.ERROR, text, "venue"))
    if not snapshot.gateway_connected:
        found.append(Alert(Severity.ERROR, "gateway is unreachable: no order can be sent until it is back", "gateway"))
    else:
        for away in (each.name for each in snapshot.gateways if each.state == "away"):
            text = f"{away} is unreachable: there is no standby gateway until it is back"
            found.append(Alert(Severity.WARNING, text, "standby"))
    if snapshot.shared_account:
        found.append(Alert(Severity.ERROR, plain(snapshot.shared_account), _SHARED_ACCOUNT))
    found += _orders(snapshot)
    found += _disagreements(snapshot)
    found += _hangs(each for each in snapshot.hangs if each.cycle is None)  # the reason why a node is unreachable
    found += _nodes(snapshot)
    found += _prices(snapshot)
    found += _of_outcomes(lost_protection(snapshot))  # after the alerts that give the cause and its remedy
    if snapshot.trading == TradingState.ACTIVE:  # Otherwise an alert already says that entries are off.
        found += _of_outcomes(unheld_positions(snapshot, overdue_only=True))
    found += _withdrawals(snapshot)
    found += [Alert(Severity.WARNING, plain(each.text), each.kind) for each in rule_notices_of(snapshot) or ()]
    faults = enumerate(strategy_differences(snapshot.nodes) if recovered else strategy_faults(snapshot.nodes))
    found += [Alert(Severity.ERROR, plain(text), f"strategy {number}") for number, text in faults]
    found += [Alert(each.severity, each.text, each.kind) for each in fit_alerts(snapshot)]
    found += _plans(snapshot)
    found += _hangs(each for each in snapshot.hangs if each.cycle is not None)
    # These two are permanent, so they come after the current problems.
    found += _stray_fills(snapshot)
    found += _accusations(snapshot)
    found += _of_outcomes(fired_stops(snapshot))
    if snapshot.venue is VenueState.RECONCILING:
        found.append(
            Alert(Severity.WARNING, "venue is back: comparing orders with its book; trading resumes when they agree")
        )
    if drift is not None and drift.slower:
        found.append(Alert(Severity.WARNING, f"drift: {drift.text}", "drift"))
    found += [Alert(Severity.WARNING, plain(text)) for text in strategy_warnings(snapshot.nodes)]
    return tuple(found)


def _of_program(snapshot: SwarmSnapshot, program: ProgramStatus, now_ns: int) -> list[Alert]:
    found = []
    silent_s = (now_ns - snapshot.taken_ns) / 1e9
    if program.state is ProgramState.ENDED:
        where = f"see {plain(program.log_file)}" if program.exit_code and program.log_file else "the figures are final"
        found.append(
            Alert(Severity.ERROR if program.exit_code else Severity.WARNING, f"the program {program.outcome}: {where}")
        )
    elif program.state is ProgramState.LOST:
        found.append(Alert(Severity.ERROR, "the connection to the program was lost: it may still be running"))
    elif program.state is ProgramState.RUNNING and silent_s > STALE_AFTER_S:
        found.append(Alert(Severity.WARNING, f"no update from the program for {age(silent_s)}: the figures are stale"))
    if program.state is ProgramState.RUNNING:
        found += _hangs(program.hangs)
    elif program.is_over:
        found += _hangs(program.hangs[-1:], HangState.UNFINISHED)
    for each in program.tries:
        is_on = each.key in program.loop.keys and snapshot.toggles.is_on(each.key)
        if is_on and each.equal is False and program.state is ProgramState.RUNNING:
            text = f"a function that has differed decides for real; {each.key} switches it off: {plain(each.new)}"
            found.append(Alert(Severity.ERROR, text))
    found += [
        Alert(Severity.ERROR if text in program.errors else Severity.WARNING, plain(text)) for text in program.warnings
    ]
    return found + [Alert(Severity.WARNING, plain(slowdown_headline(each))) for each in program.slowdowns]


def _hangs(hangs: Iterable[Hang], state: HangState = HangState.OPEN) -> list[Alert]:
    """Return an alert about the oldest hang in `state`. Later ones usually wait for the same thing."""
    oldest = [each for each in hangs if each.state is state][:1]
    return [Alert(Severity.WARNING, hang_text(each), short_text=short_hang_text(each)) for each in oldest]


def restriction_remedy(snapshot: SwarmSnapshot) -> str:
    """Say what lets a halted or reducing swarm open positions again."""
    if snapshot.trading_reason == FOLDER_LOST:
        return "move it back and resume, or run `tradetui stop` and check the account's positions"
    if any(each.bars_entries for each in strategy_findings(snapshot.nodes)):
        return "correct the strategy, and start it again"
    return "`tradetui resume` ends it"


def _releases(snapshot: SwarmSnapshot) -> list[Alert]:
    outdated = outdated_members(snapshot)
    if not outdated:
        return []
    advice = plain(upgrade_advice(snapshot, outdated))
    if trading_verdict(snapshot).status is TradingStatus.NOT_TRADING:
        return [Alert(Severity.ERROR, f"not trading: {advice}", _EARLIER_RELEASE)]
    return [Alert(Severity.WARNING, advice, _EARLIER_RELEASE)]


def _orders(snapshot: SwarmSnapshot) -> list[Alert]:
    """Return alerts about orders in doubt, books that differ from the account, and orders that cannot leave."""
    found = []
    if count := snapshot.orders_to_resolve or snapshot.orders_in_doubt:
        what = "1 order is in doubt, so its instrument has"
        what = what if count == 1 else f"{count:,} orders are in doubt, so their instruments have"
        if snapshot.orders_to_resolve:
            found.append(Alert(Severity.ERROR, f"{what} no entries: run `tradetui resolve`", _IN_DOUBT))
        else:
            text = f"{what} no entries until the venue's records settle it"
            found.append(Alert(Severity.WARNING, text, "orders await their deadline"))
    if snapshot.books.differences:
        found.append(Alert(Severity.ERROR, plain(snapshot.books.warning), "books differ"))
    elif warning := snapshot.books.warning:
        found.append(Alert(Severity.WARNING, plain(warning), "surplus not booked"))
    leader = snapshot.leader_status
    denied = "" if leader is None else leader.denied_cycles
    if denied and snapshot.trading != TradingState.HALTED:
        found.append(Alert(Severity.ERROR, plain(denied), Topic.DENIED_CYCLES.value))
    elif snapshot.are_orders_refused and (verdict := trading_verdict(snapshot)).activity is Activity.ORDERS_BLOCKED:
        text = f"no order can leave: {plain(verdict.reason)}"
        short_text = f"all orders are refused: {plain(latest_refusal(snapshot)) or 'no reason given'}"
        found.append(Alert(Severity.ERROR, text, Topic.NOT_TRADING.value, short_text))
    if snapshot.trading != TradingState.HALTED:
        notable = (each for each in waiting_exits(snapshot) if each.is_notable)
        found += [Alert(Severity.ERROR, plain(each.text), _EXIT_FROM + plain(each.instrument)) for each in notable]
    return found


def _of_outcomes(outcomes: Iterable[PositionOutcome]) -> list[Alert]:
    found = []
    for each in outcomes:
        is_off = each.setback is Setback.STOPS_OFF
        severity = Severity.ERROR if is_off or each.setback is Setback.STOP_LOST else Severity.WARNING
        found.append(Alert(severity, each.text, each.kind, each.short_text, symbols=each.symbols if is_off else ()))
    return found


def _withdrawals(snapshot: SwarmSnapshot) -> list[Alert]:
    """Return an alert for each position of which a large part has left the account."""
    node = min(snapshot.nodes, key=lambda each: (each.node != snapshot.leader, not each.reachable), default=None)
    resume = "`tradetui resume`"
    if snapshot.trading != TradingState.ACTIVE:
        resume += ", repeated once trading is active"
    remedy = f"move them back (check automatic savings), or allow purchases with {resume}"
    if snapshot.settings.get("venue_address") and snapshot.settings.get("existing_holdings") == "keep":
        remedy = (
            "they count against the position because they may have been the swarm's; "
            "unless you sold them, check automatic savings; coins that return count as your own and get no stop; "
            f"let the swarm buy the amount again with {resume}"
        )
    found = []
    for symbol, amount in () if node is None else node.drained:
        text = (
            f"{amount:,.10g} {symbol} left the account without an order of this swarm, so they have no stop and are "
            f"not bought again until the signal changes; {remedy}"
        )
        found.append(Alert(Severity.ERROR, plain(text), _WITHDRAWAL_OF + plain(symbol)))
    return found


def _plans(snapshot: SwarmSnapshot) -> list[Alert]:
    """Return an alert if the nodes cannot reproduce each other's plans, or else one for each node that differs."""
    known = "; ".join(plain(each.brief) for each in strategy_findings(snapshot.nodes) if each.dependence.divides_nodes)
    if order_checks(snapshot).cause is Verification.DIVERGENT:
        remedy = known or "look for unseeded randomness, state kept between calls, or files that differ between hosts"
        return [Alert(Severity.ERROR, f"{DIVERGENCE}, so only limits are checked: {remedy}", _PLANS_DIFFER)]
    found = []
    for node in differing_nodes(snapshot):
        remedy = known or "check the strategy's files and packages on its host"
        if has_fault(node, snapshot, Fault.INVENTING, Fault.OVERLIMIT):
            remedy = "end its injected fault"
        text = f"node {node}'s plan differed from the other nodes': {remedy}"
        found.append(Alert(Severity.WARNING, text, f"{_PLAN_OF_NODE}{node}"))
    return found


def differing_nodes(snapshot: SwarmSnapshot) -> list[int]:
    """Return the nodes whose plan differed from the one on which the others agree, for no known reason."""
    if order_checks(snapshot).cause is Verification.DIVERGENT:
        return []
    refused = _refused_leaders(snapshot)
    found = []
    for node in snapshot.nodes:
        differs = node.reachable and node.verification in (Verification.OUTVOTED, Verification.DIVERGENT)
        if (differs or node.node in refused) and not _is_difference_explained(node, snapshot):
            found.append(node.node)
    return found


def _refused_leaders(snapshot: SwarmSnapshot) -> set[int]:
    """Return the nodes whose plan f + 1 others have recently refused. A faulty leader would not report that itself."""
    since_ns = snapshot.taken_ns - _REFUSAL_SHOWN_NS
    recent = (each for each in snapshot.events if each.time_ns > since_ns and each.severity is Severity.WARNING)
    refusals = {(refused_leader(each.text), each.source) for each in recent}
    counts = Counter(leader for leader, _ in refusals if leader is not None)
    return {leader for leader, count in counts.items() if count >= Witnesses.of(snapshot).enough}


def _is_difference_explained(node: NodeStatus, snapshot: SwarmSnapshot) -> bool:
    """Return whether another alert names this node for its prices or its strategy's code.

    The alert about a failing strategy is no explanation: it names no node, and the failure may be long past.
    """
    if node.market is not None and node.market.problem:
        return True
    digests = {each.node: tuple(one.digest for one in each.strategies) for each in snapshot.nodes if each.strategies}
    return node.node in digests and digests[node.node] != Counter(digests.values()).most_common(1)[0][0]


def has_fault(node: int, snapshot: SwarmSnapshot, *faults: Fault) -> bool:
    """Return whether one of `faults` is injected into `node`. Snapshots and recordings hold faults only as captions."""
    return any(f"{CaptionKind.FAULT.value}node {node} {CAPTIONS[fault]}" in snapshot.captions for fault in faults)


def _stray_fills(snapshot: SwarmSnapshot) -> list[Alert]:
    """Return an alert for the fills without a decision that f + 1 voters report."""
    witnesses = Witnesses.of(snapshot)
    counts = sorted(each.stray_fills for each in witnesses.statuses if each.stray_fills)
    if len(counts) < witnesses.enough:
        return []
    count = counts[-witnesses.enough]
    what = "1 fill matches" if count == 1 else f"{count:,} fills match"
    remedy = "`tradetui verify`, then `tradetui resume`"
    text = f"{what} no decision, so the account may differ from the swarm's positions: {remedy}"
    return [Alert(Severity.ERROR, text, _STRAY_FILLS)]


def next_bar_s(snapshot: SwarmSnapshot, now_ns: int) -> float | None:
    """Return the seconds until the current live bar closes; None on a recording, or if the nodes do not say."""
    market = market_of(snapshot)
    if market is None or not market.next_close_ms:
        return None
    return max(0.0, (market.next_close_ms + market.clock_skew_ms) / 1e3 - now_ns / 1e9)


def rule_notices_of(snapshot: SwarmSnapshot) -> tuple[RuleNotice, ...] | None:
    """Return the notices about the venue's order rules, preferably the leader's; None if no node tracks those rules."""
    told = [node for node in snapshot.nodes if node.rule_notices is not None]
    told.sort(key=lambda node: (node.node != snapshot.leader, not node.reachable))
    return told[0].rule_notices if told else None


def instrument_kind(symbol: str, state: str) -> str:
    return f"{plain(symbol)} is {state}"


def _instruments(snapshot: SwarmSnapshot, market: MarketStatus) -> list[Alert]:
    """Return an alert for each late, halted or delisted instrument, or a single alert if all are affected."""
    out = market.instruments
    is_late = [each.state == InstrumentState.LATE for each in out]
    names = plain(", ".join(each.symbol for each in out[:_NAMED_MAX])) + (", …" if len(out) > _NAMED_MAX else "")
    if market.is_all_out and len(out) > 1 and not any(is_late):
        text = f"every instrument is halted or delisted ({names}): {out[0].reason}; positions are kept at stale prices"
        return [Alert(Severity.ERROR, text, ALL_HALTED)]
    problems = [each.problem for each in _markets(snapshot).values()]
    found = []
    if market.is_all_out and any(is_late):
        why = plain(market.problem) or "the exchange's bars do not arrive in time"
        text = f"no prices for any instrument ({names}): {why}; trading resumes when they return"
        found.append(Alert(Severity.ERROR, text, NO_PRICES))
    elif len(problems) > 1 and all(problems) and not market.is_all_out:
        found.append(Alert(Severity.WARNING, f"no node receives the price stream: {plain(problems[0])}", NO_PRICES))
    held = {row.instrument: row.quantity for row in snapshot.positions}
    for each, late in zip(out, is_late, strict=True):
        if each.is_notable and not (late and market.is_all_out):
            kind = instrument_kind(each.symbol, each.state)
            text = f"{kind}: {plain(each.reason)}{_about_the_others(snapshot, market)}"
            if quantity := held.get(each.symbol):
                text += f"; the position of {quantity:,.10g} has a stale price"
            found.append(Alert(Severity.WARNING, text, kind))
    return found


def _about_the_others(snapshot: SwarmSnapshot, market: MarketStatus) -> str:
    """Return the ending of an instrument's alert, which says whether the other instruments trade; empty if unknown."""
    if market.is_all_out:
        return "; no order is sent"
    if market.age_ms > market.step_ms + _SILENCE_MS:
        return f"; the exchange has streamed nothing for any instrument for {age(market.age_ms / 1e3)}"
    is_stopped = snapshot.trading == TradingState.HALTED or snapshot.leader is None
    can_send = snapshot.gateway_connected and snapshot.venue not in (VenueState.DOWN, VenueState.RECONCILING)
    return "" if is_stopped or not can_send or market.problem or market.steps_behind > 1 else "; the others trade on"


def worst_skew(snapshot: SwarmSnapshot) -> int:
    """Return the largest clock skew of a reachable node in ms, positive if the node is ahead of the exchange."""
    return max((market.clock_skew_ms for market in _markets(snapshot).values()), key=abs, default=0)


def clock_warning(snapshot: SwarmSnapshot) -> str:
    """Return one sentence about all nodes whose clock skew exceeds the limit; empty if there are none."""
    markets = _markets(snapshot)
    skewed = [str(node) for node, market in markets.items() if market.is_clock_skewed]
    if not skewed:
        return ""
    whose = "the swarm's clock"
    if len(skewed) < len(markets):
        whose = f"the clock of node{'s' if len(skewed) > 1 else ''} {', '.join(skewed)}"
    return f"{whose} is {skew_text(worst_skew(snapshot))}; trading follows the exchange's clock; check NTP"


def _markets(snapshot: SwarmSnapshot) -> dict[int, MarketStatus]:
    return {node.node: node.market for node in snapshot.nodes if node.reachable and node.market is not None}


def _refusals(snapshot: SwarmSnapshot) -> list[Alert]:
    """Return one alert for all nodes if the exchange refuses requests for market data. A ban takes precedence."""
    markets = _markets(snapshot).values()
    refusals = [(each.refusal_status, each.refusal_pause_s) for each in markets if each.refusal_pause_s]
    if not refusals:
        return []
    status, pause_s = max(refusals, key=lambda each: (each[0] == _BANNED, each[1]))
    what = "has banned this IP address" if status == _BANNED else "refused a request for market data"
    code = f" ({status})" if status else ""
    text = (
        f"the exchange {what}{code}: requests pause for {pause_s:,.0f} s; open streams continue, but missing bars and "
        "the symbols' status cannot be fetched"
    )
    return [Alert(Severity.ERROR if status == _BANNED else Severity.WARNING, text, Topic.REQUESTS_REFUSED + code)]


def _leader_lag_ms(snapshot: SwarmSnapshot) -> int:
    """Return by how much the leader's bars always follow those of most other nodes; 0 if that is little or unknown."""
    markets = _markets(snapshot)
    leader = None if snapshot.leader is None else markets.pop(snapshot.leader, None)
    others_ms = [each.lag_ms for each in markets.values() if each.lag_ms is not None]
    if leader is None or leader.lag_ms is None or not others_ms:
        return 0
    lag_ms = leader.lag_ms - median_high(others_ms)
    return lag_ms if lag_ms >= min(leader.step_ms // 4, _LEADER_LAG_MS_MAX) else 0


def _prices(snapshot: SwarmSnapshot) -> list[Alert]:
    """Return the alerts about live market data: missing or late prices, clock skew, and cycles slower than a step."""
    market = market_of(snapshot)
    found = [] if market is None else _instruments(snapshot, market)
    found += _refusals(snapshot)
    if warning := clock_warning(snapshot):
        found.append(Alert(Severity.WARNING, warning, _CLOCK_SKEW))
    is_explained = (market is not None and market.is_all_out) or any(each.kind == NO_PRICES for each in found)
    for node in () if is_explained else snapshot.nodes:
        market = node.market if node.reachable else None
        if market is not None and market.problem:
            text = f"node {node.node}: {plain(market.problem)}"
            found.append(Alert(Severity.WARNING, text, f"{Topic.NODE_PRICES} {node.node}"))
        elif market is not None and market.steps_behind > 1:
            found.append(Alert(Severity.WARNING, f"node {node.node}: its prices are {market.steps_behind} steps late"))
        elif node.node == snapshot.leader and (lag_ms := _leader_lag_ms(snapshot)):
            text = (
                f"node {node.node} leads, but gets every bar at least {lag_ms / 1e3:.1f} s after the other nodes, "
                "which delays all orders; check its network, or restart it so that another node leads"
            )
            found.append(Alert(Severity.WARNING, text, f"{Topic.NODE_PRICES} {node.node}"))
    market, latest = market_of(snapshot), snapshot.cycles[-1] if snapshot.cycles else None
    if market is not None and latest is not None and latest.wall_ms > market.step_ms:
        took_s, length_s = latest.wall_ms / 1e3, market.step_ms / 1e3
        text = f"the last cycle took {took_s:.1f} s, longer than a step of {length_s:g} s: its orders are late"
        found.append(Alert(Severity.WARNING, text))
    return found


def accused(snapshot: SwarmSnapshot) -> dict[int, list[int]]:
    """Map each node that has provably misbehaved to the nodes that accuse it.

    At least f + 1 accusers must hold signed proof, so that at least one of them is honest.
    """
    found: dict[int, list[int]] = {}
    for node in snapshot.nodes:
        for accusation in node.accusations:
            if accusation.proven:
                found.setdefault(accusation.culprit, []).append(node.node)
    # A snapshot may list learners and removed nodes, or lack voters. The median ignores a minority that lies.
    sizes = [len(node.replica.voters) for node in snapshot.nodes if node.replica is not None and node.replica.voters]
    honest_one = weak_quorum(median_high(sizes or [len(snapshot.nodes)]))
    return {culprit: accusers for culprit, accusers in found.items() if len(accusers) >= honest_one}


def _accusations(snapshot: SwarmSnapshot) -> list[Alert]:
    """Return an alert for each node that another node accuses: an error if it is proven, otherwise a warning."""
    proven = accused(snapshot)
    found = []
    for culprit, accusers in sorted(proven.items()):
        reason = next(
            a.reason
            for node in snapshot.nodes
            for a in node.accusations
            if node.node == accusers[0] and a.culprit == culprit
        )
        text = f"node {culprit} equivocated: {plain(reason)} (proof at {_names(accusers)})"
        found.append(Alert(Severity.ERROR, text, f"node {culprit} equivocated"))
    suspected: dict[int, tuple[str, list[int]]] = {}
    for node in snapshot.nodes:
        for accusation in node.accusations:
            if accusation.culprit not in proven:
                suspected.setdefault(accusation.culprit, (accusation.reason, []))[1].append(node.node)
    for culprit, (reason, accusers) in sorted(suspected.items()):
        text = f"node {culprit} misbehaved: {plain(reason)} (reported by {_names(accusers)})"
        found.append(Alert(Severity.WARNING, text, f"node {culprit} misbehaved"))
    return found


def _disagreements(snapshot: SwarmSnapshot) -> list[Alert]:
    """Return an alert for nodes that applied the same entries but hold different states, which must never happen."""
    pairs = {
        (min(node.node, peer), max(node.node, peer)): index
        for node in snapshot.nodes
        for peer, index in node.disagreements
    }
    found = []
    while pairs:
        often = Counter(node for pair in pairs for node in pair)
        odd = max(often, key=lambda node: (often[node], -node))
        mine = {pair: index for pair, index in pairs.items() if odd in pair}
        others = sorted(node for pair in mine for node in pair if node != odd)
        index = min(mine.values())
        text = (
            f"node {odd} and {_names(others)} hold different states after entry {index:,}: stop and compare their logs"
        )
        found.append(Alert(Severity.ERROR, text, f"{_STATE_OF_NODE}{odd}"))
        pairs = {pair: at for pair, at in pairs.items() if pair not in mine}
    return found


def _names(nodes: list[int]) -> str:
    return f"node {nodes[0]}" if len(nodes) == 1 else f"nodes {', '.join(map(str, sorted(nodes)))}"


def _nodes(snapshot: SwarmSnapshot) -> list[Alert]:
    found: list[Alert] = []
    away = [str(node.node) for node in snapshot.nodes if not node.reachable]
    voting = voters(snapshot)
    total = len(voting)
    needed = byzantine_quorum(total)  # also in Raft mode, a decision needs this many opinions
    if snapshot.nodes and snapshot.leader is None:
        text = "no leader: trading is paused until the nodes have elected one"
        found.append(Alert(Severity.ERROR, text, "no leader"))
    leader = snapshot.leader_status
    for news in () if leader is None else leader.news:
        if news.age_s > UNHEARD_S and news.node in voting and str(news.node) not in away:
            text = f"node {news.node} runs, but the leader has had no message from it for {age(news.age_s)}"
            found.append(Alert(Severity.WARNING, text, f"node {news.node} unheard"))
    abstainers = [each.node for each in snapshot.nodes if each.abstains]
    if away:
        subject = f"node {away[0]} is" if len(away) == 1 else f"nodes {', '.join(away)} are"
        reachable = {each.node for each in snapshot.nodes if each.reachable}
        left = sum(node in reachable for node in voting)
        if left < needed:
            text = f"{subject} unreachable: {left} of {total} are too few to agree ({needed} needed); trading is paused"
            found.append(Alert(Severity.ERROR, text, f"{Topic.AWAY}: {away}"))
        elif snapshot.toggles.consensus is Consensus.BFT and left - len(abstainers) < needed:
            text = f"{subject} unreachable, and too few of the others vote ({needed} needed); trading is paused"
            found.append(Alert(Severity.WARNING, text, f"{Topic.AWAY}: {away}"))
        else:
            text = f"{subject} unreachable: {left} of {total} keep trading ({needed} needed to agree)"
            found.append(Alert(Severity.WARNING, text, f"{Topic.AWAY}: {away}"))
    # Without a leader or a quorum every node gives up its view, and the alerts above name the cause.
    if abstainers and not any(each.severity is Severity.ERROR for each in found):
        text = f"not voting: {_names(abstainers)} gave up the Byzantine view, and will vote in the next one"
        found.append(Alert(Severity.WARNING, text, f"not voting: {abstainers}"))
    return found
