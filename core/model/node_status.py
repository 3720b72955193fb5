"""What a node reports about itself: its consensus state, links, market feed and strategies."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from enum import StrEnum
from typing import Final

from core.model.findings import Finding
from core.model.toggles import OwnSwitch
from core.model.verification import Verification
from net.consensus.effects import ReplicaStatus
from net.frozen import dataclass
from net.messages import Mode


@dataclass(frozen=True, slots=True)
class OwnParameter:
    """A parameter of the user's strategy, with its value at the last step or, on a live market, for the next."""

    name: str
    value: int | float
    """An int if the parameter allows only whole numbers."""
    low: float
    high: float


class FitState(StrEnum):
    """Whether a node has the model that serves a step. Members exchange the values, so they must not change."""

    READY = "ready"
    FITTING = "fitting"
    """The first attempt at the fit runs, or has yet to begin."""
    FAILED = "failed"
    """The fit failed or the model is lost, and no further attempt has succeeded so far."""
    TOO_FEW_BARS = "too few bars"
    """The fit's window begins before the market's first bar."""


@dataclass(frozen=True, slots=True)
class FitStatus:
    """The latest fit of a strategy with `fit_history` or `refit_every` on one node."""

    state: FitState
    fits: int = 0
    """Number of fits that have succeeded since the node started."""
    last_duration_s: float | None = None
    """How long the last successful fit took; None before the first."""
    running_s: float | None = None
    """How long the current attempt has run; None if none runs."""
    held_steps: int = 0
    """Number of steps that lacked a model since one was last ready. A fit that runs is late if this is above 0."""
    problem: str = ""
    """Why there is no model, or that the fits cannot catch up; empty if a model is ready or simply being fitted."""
    first_step: int | None = None
    """The first step that the model serves; None until the first fit begins."""
    bars: int = 0
    """Number of bars that each fit gets."""


@dataclass(frozen=True, slots=True)
class StrategyStatus:
    """The status of a user's strategy on one node."""

    name: str
    digest: str
    """SHA-256 of the strategy's code in hexadecimal; empty if the code could not be read."""
    steps: int
    """Number of steps at which the strategy was called since the process started."""
    silent: int
    """Number of steps at which the strategy failed and gave no signals."""
    fault: str
    """The strategy's last failure, with file and line; empty if it has not failed."""
    printed_lines: int
    switches: tuple[OwnSwitch, ...] = ()
    parameters: tuple[OwnParameter, ...] = ()
    warnings: tuple[str, ...] = ()
    """Warnings for the strategy's author about problems that are not failures."""
    fit: FitStatus | None = None
    """None unless the strategy has `fit_history` or `refit_every`."""

    def with_values(self, values: Mapping[str, float]) -> StrategyStatus:
        """Return the status with these committed parameter values, which the strategy gets only at its next step."""
        parameters = []
        for each in self.parameters:
            value = values.get(each.name, each.value)
            is_whole = isinstance(each.value, int) and float(value).is_integer()
            parameters.append(replace(each, value=int(value) if is_whole else float(value)))
        return replace(self, parameters=tuple(parameters))


@dataclass(frozen=True, slots=True)
class PeerLink:
    """One QUIC link as its node sees it."""

    peer: int
    connected: bool
    round_trip_ms: float
    resumed: bool
    """Whether the connection was restored by 0-RTT resumption."""
    shed: int
    """Number of messages dropped because the peer was too slow or unreachable."""
    refused: str
    """Why the last handshake was refused, empty if it was not."""
    streams: int | None = None
    """Number of QUIC streams on which the node has recently sent; None in old recordings."""
    reconnects: int = 0
    """Number of connections to the peer after the first, since the node started."""
    reconnect_ms: float = 0.0
    """Time from the last dial to the peer's first frame; 0 on the accepting side."""


@dataclass(frozen=True, slots=True)
class Accusation:
    """The misbehaviour of another node that one node has detected."""

    culprit: int
    reason: str
    """The reason given by the first proof or, while there is no proof, by the first suspicion."""
    proven: bool
    """True if the culprit signed two contradictory statements; False if only the accuser observed the misbehaviour."""
    count: int


@dataclass(frozen=True, slots=True)
class PeerNews:
    node: int
    age_s: float
    """Seconds since new gossip about that node arrived."""
    step: int
    applied_index: int
    lessons: int


@dataclass(frozen=True, slots=True)
class LogEnd:
    commit_index: int
    last_index: int


def mode_name(mode: Mode) -> str:
    return {Mode.BFT: "Byzantine", Mode.RAFT: "Raft", Mode.AUTO: "auto"}[mode]


class Duty(StrEnum):
    """What a leader is doing. The value is the first word of `NodeStatus.activity`, which nodes send and recordings
    store, so it must not change."""

    LEADING = "leading"
    RECONCILING = "reconciling"
    SWITCHING = "switching"
    DONE = "done"
    """The leader has traded all the requested cycles."""


FOLLOWING: Final = "following"
"""The first word of `NodeStatus.activity` while the node does not lead. Like a `Duty`, it must not change."""
PAUSED: Final = "paused"
"""The first word of `NodeStatus.activity` during an outage. Like a `Duty`, it must not change."""
NOT_VOTING: Final = "not voting"
"""The end of `NodeStatus.activity` while the node abstains. Recordings store it, so it must not change."""


def abstaining(activity: str) -> str:
    """Return the `activity` of a node that gave up the current Byzantine view."""
    return f"{activity}, {NOT_VOTING}"


def done(cycles: int) -> str:
    return f"{Duty.DONE}: {cycles} cycles"


@dataclass(frozen=True, slots=True)
class InstrumentStatus:
    """An instrument of a live market that is not traded at present. Its last price is stale."""

    symbol: str
    state: str
    """A value of `core.model.instrument_state.InstrumentState`."""
    reason: str
    since_step: int
    """The step at which the instrument stopped trading; -1 if the log does not record that."""
    is_notable: bool = True
    """Whether to raise an alert: False if the instrument is late only briefly, or if another alert covers it."""

    def as_dict(self) -> dict[str, str | int | None]:
        """Return the fields for `status --json` and reports."""
        since_step = None if self.since_step < 0 else self.since_step
        return {"symbol": self.symbol, "state": self.state, "reason": self.reason, "since_step": since_step}


@dataclass(frozen=True, slots=True)
class MarketStatus:
    """A live market as one node sees it."""

    step_ms: int
    age_ms: float
    """Time since the node last received a message from the exchange."""
    steps_behind: int
    """Number of completed bars that the node has not received."""
    steps_differing: int
    """Number of steps at which the node's prices differed from those that the swarm agreed on."""
    steps_missed: int
    """Number of steps without a decision since trading began."""
    problem: str = ""
    """Why prices are missing or wrong; empty if there is no problem."""
    instruments: tuple[InstrumentStatus, ...] = ()
    """The instruments that, according to the log, are not trading."""
    is_all_out: bool = False
    """Whether the exchange supplies prices for none of the session's instruments."""
    clock_skew_ms: int = 0
    """How far the clock of this node's machine is ahead of the exchange's; 0 if too little to measure."""
    is_clock_skewed: bool = False
    refusal_status: int = 0
    """The HTTP status with which the exchange recently refused a request of this node's host; 0 if none or unknown."""
    refusal_pause_s: float = 0.0
    """Total length of the pause in requests that the exchange recently demanded; 0 if there was none."""
    next_close_ms: int = 0
    """Unix time, on the exchange's clock, at which the current bar closes; 0 in old recordings."""
    exits_between_bars: bool = False
    """Whether the session's log version lets `flatten` act before that close."""
    awaits_first_bar: bool = False
    """Whether the swarm has had time to start, but no bar has been decided, because bars are long."""
    is_overdue: bool = False
    """Whether a closed bar should have been decided by now, and is not."""
    lag_ms: int | None = None
    """The least time from a close to the node's first bar over the recent steps; None if unknown."""


@dataclass(frozen=True, slots=True)
class RuleNotice:
    """A recent change of the venue's rules for one instrument, or a position that is too small to sell."""

    instrument: str
    kind: str
    """The kind of alert to raise; empty if another alert covers this notice."""
    text: str
    is_change: bool
    """True for a change of the rules; False for a position that is too small to sell."""


class ExitObstacle(StrEnum):
    """Why a position has not reached its target. Members exchange the values, so they must not change."""

    UNFILLED = "unfilled"
    REFUSED = "refused"
    UNCONFIRMED = "unconfirmed"
    NO_RESPONSE = "no response"
    NO_QUOTE = "no quote"
    NOT_TRADED = "not traded"
    WIDE_SPREAD = "wide spread"
    EMPTIED_BOOK = "emptied book"
    LIMIT_PRICE = "limit price"
    LOCKED = "locked"
    DUST = "dust"
    PRICE_BAND = "price band"
    FAR_STOP = "far stop"
    RATE_LIMIT = "rate limit"
    NO_VENUE = "no venue"
    IN_DOUBT = "in doubt"
    TOO_DEAR = "too dear"
    BEYOND_STOP = "beyond stop"
    NO_CASH = "no cash"
    RESTRICTED = "restricted"
    DAILY_LOSS = "daily loss"
    OUTDATED = "outdated"
    TARGET_MISSED = "target missed"

    @property
    def text(self) -> str:
        return _OBSTACLE_TEXTS[self]


_OBSTACLE_TEXTS: Final = {
    ExitObstacle.UNFILLED: "its orders have not filled so far",
    ExitObstacle.REFUSED: "its order was not sent or was rejected, and the strategy decides again at the next bar",
    ExitObstacle.UNCONFIRMED: "too few nodes have confirmed it to the gateway",
    ExitObstacle.NO_RESPONSE: "the gateway does not respond",
    ExitObstacle.NO_QUOTE: "the venue has no fresh quote",
    ExitObstacle.NOT_TRADED: "the venue takes no orders for it",
    ExitObstacle.WIDE_SPREAD: "the spread is too wide for price_band_bps; `tradetui flatten` closes at the quote",
    ExitObstacle.EMPTIED_BOOK: "the spread is extreme; to accept it, raise price_band_bps with `tradetui limits`",
    ExitObstacle.LIMIT_PRICE: "the strategy's limit price is out of reach; `tradetui flatten` closes at the quote",
    ExitObstacle.LOCKED: "no more is free of your sales; if one is open, cancel that order at the exchange",
    ExitObstacle.DUST: "it is dust: the venue accepts no order this small",
    ExitObstacle.PRICE_BAND: "the venue's price band has not followed the price yet",
    ExitObstacle.FAR_STOP: (
        "this partial sale would cost the stop order, which the venue neither reduces any more nor would accept again; "
        "a tighter stop ends this, and the whole position can still be sold"
    ),
    ExitObstacle.RATE_LIMIT: "the venue's rate limit allows no order yet",
    ExitObstacle.NO_VENUE: "the venue or the gateway is not connected",
    ExitObstacle.IN_DOUBT: "one of its orders is in doubt",
    ExitObstacle.TOO_DEAR: "the price has moved further from the close than price_band_bps or the take-profit allows",
    ExitObstacle.BEYOND_STOP: "the price is already beyond its stop",
    ExitObstacle.TARGET_MISSED: "the price has fallen back from its take-profit; it keeps that level and any stop",
    ExitObstacle.NO_CASH: "there is too little cash, usually because a sale has not filled",
    ExitObstacle.RESTRICTED: "a limit, a restriction or an unbooked trade by hand forbids entries at the gateway",
    ExitObstacle.DAILY_LOSS: "the daily loss limit has been reached",
    ExitObstacle.OUTDATED: "a newer bar has closed, and is not decided yet",
}


@dataclass(frozen=True, slots=True)
class DailyLoss:
    """A daily loss limit that has been reached. Both figures are fractions of equity."""

    worst: float
    limit: float

    @property
    def text(self) -> str:
        return f"the day's loss has reached {self.worst:.2%}, beyond its limit of {100 * self.limit:g}%"


@dataclass(frozen=True, slots=True)
class WaitingExit:
    """A position on a live market that `flatten` or the strategy wants to reduce, and that is still too large."""

    instrument: str
    obstacle: ExitObstacle
    is_notable: bool = True
    """Whether to raise an alert."""

    @property
    def text(self) -> str:
        return f"the exit from {self.instrument} waits: {self.obstacle.text}"


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """The status of one node. An unreachable node keeps its last status, with `reachable` False."""

    node: int
    pid: int
    reachable: bool
    step: int
    lap: int
    activity: str
    """The node's activity in words: `leading`, `following`, `paused: venue is down`, `catching up`, …"""
    replica: ReplicaStatus | None
    links: tuple[PeerLink, ...]
    durability: str
    """`strict`, or `none` if votes are not synced to disk."""
    accusations: tuple[Accusation, ...] = ()
    news: tuple[PeerNews, ...] = ()
    disagreements: tuple[tuple[int, int], ...] = ()
    """Pairs of (peer, log index) for which the peer reports a different state after that entry than this node has."""
    turned_away: tuple[tuple[str, int], ...] = ()
    """Pairs of (kind, count) for the unknown peers and malformed data that the node rejected; no count is 0."""
    leader_log: LogEnd | None = None
    """The end of the leader's log at the time of this status, set by the receiving client; None without a leader."""
    rules_known: int = 1
    """The newest log version that this node supports (`core.model.rules`)."""
    strategies: tuple[StrategyStatus, ...] = ()
    """The status of each user strategy; empty if the built-in agents trade."""
    market: MarketStatus | None = None
    """The status of the live market; None for recorded prices."""
    denied_cycles: str = ""
    """A warning while an exit, or all decisions of consecutive cycles, keep being denied; otherwise empty."""
    history_problem: str = ""
    """What the node's order history lacks, and why; empty if it is complete."""
    rule_notices: tuple[RuleNotice, ...] | None = None
    """Notices about the venue's order rules; None unless the log carries those rules."""
    waiting_exits: tuple[WaitingExit, ...] = ()
    """Empty unless this node leads."""
    closing: tuple[int, ...] = ()
    """The indices of the instruments that `flatten` is closing. Old recordings lack them."""
    verification: Verification | None = None
    """How the node checks the leader's orders; None in old recordings."""
    stray_fills: int | None = None
    """Number of fills since the last `resume` that matched no open decision; None in old recordings."""
    drained: tuple[tuple[str, float], ...] = ()
    """The symbol and the missing amount of each position of which a large part has left the account."""
    fired_stops: tuple[tuple[str, int], ...] = ()
    """The symbol and the `Reason` of each stop that has recently fired on a live market."""
    awaits_fit: bool = False
    """Whether the node leads, and postpones a step until the model is ready."""
    awaits_start: bool = False
    """Whether the node leads, and postpones a step until a strategy without a model has started."""
    findings: tuple[Finding, ...] = ()
    """What the repeat check found in the session's trial."""
    outdated_peers: tuple[int, ...] = ()
    """The connected nodes and gateways that run an earlier release than this node."""
    daily_loss: DailyLoss | None = None

    @property
    def duty(self) -> Duty | None:
        """What the node is doing as leader, parsed from `activity`; None while it follows, waits or is paused."""
        return next((duty for duty in Duty if self.activity.startswith(duty)), None)

    @property
    def is_paused(self) -> bool:
        """Whether the node leads, but runs no cycles because the gateway or the venue cannot take orders."""
        return self.reachable and self.activity.startswith(PAUSED)

    @property
    def abstains(self) -> bool:
        """Whether the node is reachable, and casts no Byzantine votes because it gave up the current view."""
        return self.reachable and self.activity.endswith(NOT_VOTING)

    @property
    def lag_entries(self) -> int | None:
        """Number of entries that the leader had committed and this node had not, at this status; None if unknown."""
        if self.replica is None or self.leader_log is None:
            return None
        return max(0, self.leader_log.commit_index - self.replica.commit_index)


def own_switches(nodes: Sequence[NodeStatus]) -> tuple[OwnSwitch, ...]:
    told = (tuple(switch for each in node.strategies for switch in each.switches) for node in nodes)
    return next((switches for switches in told if switches), ())


def own_parameters(nodes: Sequence[NodeStatus]) -> tuple[OwnParameter, ...]:
    told = (tuple(parameter for each in node.strategies for parameter in each.parameters) for node in nodes)
    return next((parameters for parameters in told if parameters), ())


def strategy_warnings(nodes: Sequence[NodeStatus]) -> list[str]:
    """Return the warnings about the user's strategies. For each strategy, use the node with the most warnings."""
    by_strategy = zip(*(node.strategies for node in nodes if node.strategies), strict=False)
    fullest = (max(statuses, key=lambda each: (len(each.warnings), each.steps)) for statuses in by_strategy)
    found = [each.text for each in strategy_findings(nodes)]
    return [*found, *(warning for status in fullest for warning in status.warnings)]


def strategy_findings(nodes: Sequence[NodeStatus]) -> tuple[Finding, ...]:
    """Return the findings that most nodes report. A node that reports none is not counted."""
    reports = Counter(node.findings for node in nodes if node.findings)
    return max(reports, key=reports.__getitem__, default=())


def why_no_signals(leader: NodeStatus) -> str:
    """Return a message if all of the leader's user strategies have failed at every step; empty otherwise."""
    if leader.strategies and all(0 < each.steps == each.silent for each in leader.strategies):
        return f"the strategy fails at every step on node {leader.node}, which leads: {leader.strategies[0].fault}"
    return ""


def strategy_faults(nodes: Sequence[NodeStatus]) -> list[str]:
    """Return messages about user strategies that failed at some steps, or whose code differs between nodes."""
    by_strategy = zip(*(node.strategies for node in nodes if node.strategies), strict=False)
    worst_of_each = [max(told, key=lambda each: (each.silent, bool(each.fault))) for told in by_strategy]
    found = []
    for worst in worst_of_each:
        if worst.silent:
            # The fault comes last, so that a narrow screen cuts off only its end.
            others = ", ".join(each.name for each in worst_of_each if each is not worst and each.silent < each.steps)
            traded = f", only {others} traded" if others else ""
            steps = "1 step" if worst.steps == 1 else f"{worst.steps:,} steps"
            found.append(f"no signals at {worst.silent:,} of {steps}{traded}: {worst.fault}")
        elif worst.fault and not worst.steps:
            found.append(f"no signals, because the strategy did not start: {worst.fault}")
    return found + strategy_differences(nodes)


def strategy_differences(nodes: Sequence[NodeStatus]) -> list[str]:
    """Return a message for each node whose code of a user strategy differs from that of most nodes."""
    found = []
    trading = [node for node in nodes if node.strategies]
    for told in zip(*(node.strategies for node in trading), strict=False):
        common = Counter(each.digest for each in told).most_common(1)[0][0]
        found += [
            f"node {node.node} runs a different {each.name} ({each.digest[:8]}) than the others ({common[:8]})"
            for node, each in zip(trading, told, strict=True)
            if each.digest != common
        ]
    return found
