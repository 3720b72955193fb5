"""What a running swarm reports about itself: immutable records, shared by recorder, screens and reports."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import field
from enum import StrEnum
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.loop import SWARM_SPANS, Loop, SpanTree, swarm_loop
from core.model.profit_history import ProfitHistory
from core.model.program import ProgramStatus
from core.model.toggles import OwnSwitch, Toggles
from core.model.trade_changes import ChangeCount, TradeChanges, kind_of_veto
from net.consensus.effects import ReplicaStatus
from net.frozen import dataclass
from net.messages import Mode


@dataclass(frozen=True, slots=True)
class OwnSpan:
    """Time of the user's own strategy in one cycle; a part of it is named `STRATEGY/PART`."""

    name: str
    count: int
    inclusive_ms: float
    exclusive_ms: float


@dataclass(frozen=True, slots=True)
class CycleRecord:
    """One trading cycle as its leader measured it.

    The four arrays have one float64 or int64 per span of `tree`. `exclusive_ms` sums, with `untimed_ms`, to `wall_ms`;
    the root's own exclusive time is 0. `background_ms` was spent after the cycle ended.
    """

    cycle: int
    """Counts up from 1 over the whole session, whichever node leads."""
    step: int
    lap: int
    leader: int
    epoch: int
    term: int
    started_ns: int
    """Unix time."""
    wall_ms: float
    untimed_ms: float
    toggles: Toggles
    count: NDArray[np.int64]
    inclusive_ms: NDArray[np.float64]
    exclusive_ms: NDArray[np.float64]
    background_ms: NDArray[np.float64]
    rounds: int
    """Consensus rounds (batches put to the vote)."""
    messages: int
    """Messages that the leader sent and received."""
    datagrams: int
    """UDP datagrams that the leader sent and received."""
    bytes_on_wire: int
    """UDP payload bytes that the leader sent and received."""
    decisions_committed: int
    decisions_denied: int
    orders_sent: int
    orders_filled: int
    orders_rejected: int
    numpy_kernels: int = 0
    """Kernels that were not compiled yet and ran in numpy; such a cycle enters no experiment."""
    own_spans: tuple[OwnSpan, ...] = ()
    """Nested in `strategy_signal_generation`, whose times in the arrays include them."""
    market_ns: int = 0
    """Unix time of the step's bar; 0 under rules 1 and 2."""
    cpu_ms: float | None = None
    """Processor time that the cycle's process used during `wall_ms`; None if it was not measured."""
    run_queue_ms: float | None = None
    """Part of `wall_ms` in which the cycle's thread was ready but no processor was free; None if not measured."""
    tree: SpanTree = field(default=SWARM_SPANS, repr=False)
    """The loop's spans, as of this cycle or later. A span beyond the end of the arrays took no time in this cycle."""


def program_cycle(
    tree: SpanTree,
    cycle: int,
    started_ns: int,
    wall_ms: float,
    untimed_ms: float,
    toggles: Toggles,
    count: NDArray[np.int64],
    inclusive_ms: NDArray[np.float64],
    exclusive_ms: NDArray[np.float64],
    background_ms: NDArray[np.float64],
    *,
    cpu_ms: float | None = None,
    run_queue_ms: float | None = None,
) -> CycleRecord:
    """Return the record of a profiled program's cycle, which has no leader, messages or orders."""
    return CycleRecord(
        cycle=cycle, step=0, lap=0, leader=0, epoch=0, term=0, started_ns=started_ns, wall_ms=wall_ms,
        untimed_ms=untimed_ms, toggles=toggles, count=count, inclusive_ms=inclusive_ms, exclusive_ms=exclusive_ms,
        background_ms=background_ms, rounds=0, messages=0, datagrams=0, bytes_on_wire=0, decisions_committed=0,
        decisions_denied=0, orders_sent=0, orders_filled=0, orders_rejected=0, cpu_ms=cpu_ms,
        run_queue_ms=run_queue_ms, tree=tree,
    )  # fmt: skip


class OrderState(StrEnum):
    """The life cycle of an order."""

    INITIALISED = "initialised"
    SUBMITTED = "submitted"
    ACCEPTED = "accepted"
    PARTIALLY_FILLED = "partially filled"
    FILLED = "filled"
    PENDING_CANCEL = "pending cancel"
    CANCELLED = "cancelled"
    REJECTED = "rejected"
    EXPIRED = "expired"
    UNKNOWN = "unknown"
    DENIED = "denied"
    """Refused by the swarm or the gateway; never sent."""


@dataclass(frozen=True, slots=True)
class OrderRow:
    """One order as the monitor shows it; prices in quote currency, quantities in units (not ticks and lots)."""

    client_order_id: str
    step: int
    instrument: str
    side: str
    quantity: float
    limit_price: float
    state: OrderState
    filled_quantity: float
    average_price: float
    fee: float
    reason: str
    market_ns: int = 0
    """Unix time of the bar on which the order was decided; 0 if an earlier release reported the order."""


@dataclass(frozen=True, slots=True)
class PositionRow:
    instrument: str
    quantity: float
    average_price: float
    mark_price: float
    realised: float
    """Profit of closed quantity after fees, quote currency, this session."""
    unrealised: float


@dataclass(frozen=True, slots=True)
class ResultsRow:
    """The results of all trading so far, in the quote currency."""

    fees: float
    turnover: float
    drawdown: float
    """Largest fall of equity from an earlier high."""
    drawdown_fraction: float
    """The drawdown as a fraction of the earlier high."""
    closed_trades: int
    winning_trades: int
    """After fees."""
    is_drawdown_exact: bool = False
    """False if the node missed market steps, or ran an earlier release, which valued positions at limit prices."""
    step: int = -1
    """The last market step that these results include; -1 if it is not known."""
    orders_open: int = 0
    """Orders whose end is not in the log yet."""
    changes: tuple[ChangeCount, ...] = ()
    """Changed trades by reason. A node reports those in the log; a snapshot has the gateway's as well."""
    are_changes_complete: bool = False
    """False if the node missed log entries, or the log does not hold the cuts (rules 1 and 2)."""
    history: ProfitHistory | None = None
    """None before the first decision, and from earlier releases."""


@dataclass(frozen=True, slots=True)
class OwnParameter:
    """A parameter of the user's own strategy, as the last step had it."""

    name: str
    value: int | float
    """An integer where it can only be whole."""
    low: float
    high: float


@dataclass(frozen=True, slots=True)
class StrategyStatus:
    """The user's own strategy in one node."""

    name: str
    digest: str
    """SHA-256 of its code in hexadecimal; empty where it could not be read."""
    steps: int
    """At which it was asked, since the process started."""
    silent: int
    """Number of steps at which the strategy failed and gave no signals."""
    fault: str
    """What it did wrong last, with file and line; empty where it did nothing wrong."""
    printed_lines: int
    switches: tuple[OwnSwitch, ...] = ()
    parameters: tuple[OwnParameter, ...] = ()
    warnings: tuple[str, ...] = ()
    """What the strategy's author should know although it did not fail, as sentences."""


class Severity(StrEnum):
    INFO = "info"
    WARNING = "warning"
    ERROR = "error"


@dataclass(frozen=True, slots=True)
class EventRow:
    """A line of the event log. `source` is `node 2`, `gateway`, `venue`, `supervisor` or `monitor`."""

    time_ns: int
    severity: Severity
    source: str
    text: str


class VenueState(StrEnum):
    UNKNOWN = "unknown"
    CONNECTED = "connected"
    RECONCILING = "reconciling"
    DOWN = "down"


@dataclass(frozen=True, slots=True)
class PeerLink:
    """One QUIC link as its node sees it."""

    peer: int
    connected: bool
    round_trip_ms: float
    resumed: bool
    """The connection came back by 0-RTT resumption."""
    shed: int
    """Messages dropped because the peer was too slow or unreachable."""
    refused: str
    """Why the last handshake was refused, empty if it was not."""


@dataclass(frozen=True, slots=True)
class Accusation:
    """What one node holds against another."""

    culprit: int
    reason: str
    """Reason given by the first proof, or by the first suspicion while there is no proof."""
    proven: bool
    """Two signed statements that no honest node signs both; else it is what the accuser alone saw."""
    count: int


@dataclass(frozen=True, slots=True)
class InControl:
    """The operator who may change the swarm; prints as `operator-0 (ann@desk)`."""

    operator: int
    name: str
    """In the roster."""
    label: str
    """In its own words."""
    claimed_ns: int
    """Unix time on the operator's clock; the latest claim counts."""

    def __str__(self) -> str:
        return f"{self.name} ({self.label})" if self.label else self.name


@dataclass(frozen=True, slots=True)
class PeerNews:
    """What a node last heard of another by gossip."""

    node: int
    age_s: float
    """Since something new of it arrived."""
    step: int
    applied_index: int
    lessons: int
    """Number of lessons in the node's trade memory."""


@dataclass(frozen=True, slots=True)
class LogEnd:
    """How far a node's log went at one moment."""

    commit_index: int
    last_index: int


def mode_name(mode: Mode) -> str:
    """Return the name of a consensus mode for screens and events."""
    return {Mode.BFT: "Byzantine", Mode.RAFT: "Raft", Mode.AUTO: "auto"}[mode]


def done(cycles: int) -> str:
    """The activity of a leader that has traded so many cycles, all that it was asked for, and rests."""
    return f"done: {cycles} cycles"


@dataclass(frozen=True, slots=True)
class ProcessUse:
    """What a process holds and has used."""

    memory_mb: float
    """Resident; 0 where its system does not tell."""
    processor_s: float
    """Since it started, over all cores."""


@dataclass(frozen=True, slots=True)
class InstrumentStatus:
    """An instrument of a live market that is not traded at present. Its last price is stale."""

    symbol: str
    state: str
    """A value of `core.model.instrument_state.InstrumentState`."""
    reason: str
    since_step: int
    """The step at which it stopped trading; -1 if the log does not record that."""
    is_notable: bool = True
    """Whether it deserves an alert: False if it is late only briefly, or if another alert covers it."""

    def as_dict(self) -> dict[str, str | int | None]:
        """Return the fields for `status --json` and reports."""
        since_step = None if self.since_step < 0 else self.since_step
        return {"symbol": self.symbol, "state": self.state, "reason": self.reason, "since_step": since_step}


@dataclass(frozen=True, slots=True)
class MarketStatus:
    """A live market as one node sees it."""

    step_ms: int
    age_ms: float
    """Since its exchange said anything."""
    steps_behind: int
    """Bars that are over and not here."""
    steps_differing: int
    """At which its exchange had told it other prices than the swarm agreed on."""
    steps_missed: int
    """Since trading began, steps at which nothing was decided."""
    problem: str = ""
    """Why no prices come, or which are wrong; empty where all is well."""
    instruments: tuple[InstrumentStatus, ...] = ()
    """The instruments that, according to the log, are not trading."""
    is_all_out: bool = False
    """Whether the exchange supplies prices for none of the session's instruments."""
    clock_skew_ms: int = 0
    """How far the clock of this node's machine is ahead of the exchange's; 0 if too little to measure."""
    is_clock_skewed: bool = False
    """Whether the skew calls for an alert."""
    refusal_status: int = 0
    """The HTTP status with which the exchange recently refused a request of this node's host; 0 if none or unknown."""
    refusal_pause_s: float = 0.0
    """The whole length of the pause that this refusal began; 0 without a recent refusal."""


@dataclass(frozen=True, slots=True)
class RuleNotice:
    """A recent change of the venue's rules for one instrument, or a position that is too small to sell."""

    instrument: str
    kind: str
    """The kind of the alert to raise; empty if another alert covers it."""
    text: str
    is_change: bool
    """False for dust."""


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """One node process. An unreachable node keeps its last status with `reachable` False."""

    node: int
    pid: int
    reachable: bool
    step: int
    lap: int
    activity: str
    """What it does in words: `leading`, `following`, `paused: venue is down`, `catching up`, …"""
    replica: ReplicaStatus | None
    links: tuple[PeerLink, ...]
    durability: str
    """`strict`, or `none` where votes are not synced to disk."""
    accusations: tuple[Accusation, ...] = ()
    news: tuple[PeerNews, ...] = ()
    """Peers heard of by gossip."""
    disagreements: tuple[tuple[int, int], ...] = ()
    """(peer, index): the peer says that it holds another state behind this entry of the log than this node."""
    turned_away: tuple[tuple[str, int], ...] = ()
    """(what, how often): strangers and malformed bytes that the node's socket met with; only what happened at all."""
    leader_log: LogEnd | None = None
    """The leader's as of when this node spoke, set by who hears both; None while nobody leads."""
    rules_known: int = 1
    """The newest rules of the replicated state machine that this node knows (`core.model.rules`)."""
    strategies: tuple[StrategyStatus, ...] = ()
    """The user's own; none where the built-in agents trade."""
    market: MarketStatus | None = None
    """None where the market is recorded."""
    denied_cycles: str = ""
    """A sentence while cycle after cycle is denied entirely; otherwise empty."""
    history_problem: str = ""
    """What the node's order history lacks, and why; empty if it is complete."""
    rule_notices: tuple[RuleNotice, ...] | None = None
    """None unless the log carries the venue's rules."""

    @property
    def lag_entries(self) -> int | None:
        """Entries that the leader had committed, and this node had not, when it spoke; None while nobody can tell."""
        if self.replica is None or self.leader_log is None:
            return None
        return max(0, self.leader_log.commit_index - self.replica.commit_index)


def own_switches(nodes: Sequence[NodeStatus]) -> tuple[OwnSwitch, ...]:
    """Return the switches of the strategies that the nodes run."""
    told = (tuple(switch for each in node.strategies for switch in each.switches) for node in nodes)
    return next((switches for switches in told if switches), ())


def own_parameters(nodes: Sequence[NodeStatus]) -> tuple[OwnParameter, ...]:
    """Return the parameters of the strategies that the nodes run."""
    told = (tuple(parameter for each in node.strategies for parameter in each.parameters) for node in nodes)
    return next((parameters for parameters in told if parameters), ())


def strategy_warnings(nodes: Sequence[NodeStatus]) -> list[str]:
    """Return the warnings about each of the user's strategies, from the node that has the most to report."""
    by_strategy = zip(*(node.strategies for node in nodes if node.strategies), strict=False)
    fullest = (max(statuses, key=lambda each: (len(each.warnings), each.steps)) for statuses in by_strategy)
    return [warning for status in fullest for warning in status.warnings]


NO_SIGNALS: Final = "no signals"
"""How `strategy_faults` begins the message about a strategy that failed at some steps."""


def why_no_signals(leader: NodeStatus) -> str:
    """Say why the leader proposes nothing, if all its strategies have failed at every step since it started."""
    if leader.strategies and all(0 < each.steps == each.silent for each in leader.strategies):
        return f"the strategy fails at every step on node {leader.node}, which leads: {leader.strategies[0].fault}"
    return ""


def strategy_faults(nodes: Sequence[NodeStatus]) -> list[str]:
    """What is wrong with the user's own strategies, in sentences: where one says nothing, and who runs other code."""
    found = []
    trading = [node for node in nodes if node.strategies]
    by_strategy = list(zip(*(node.strategies for node in trading), strict=False))
    worst_of_each = [max(told, key=lambda each: each.silent) for told in by_strategy]
    for told, worst in zip(by_strategy, worst_of_each, strict=True):
        if worst.silent:
            # The fault comes last, so that a narrow screen cuts off only its end.
            others = ", ".join(each.name for each in worst_of_each if each is not worst and each.silent < each.steps)
            traded = f"only {others} traded" if others else "nothing traded"
            found.append(f"{NO_SIGNALS} at {worst.silent:,} of {worst.steps:,} steps, {traded}: {worst.fault}")
        common = Counter(each.digest for each in told).most_common(1)[0][0]
        for node, each in zip(trading, told, strict=True):
            if each.digest != common:
                text = (
                    f"node {node.node} runs a different {each.name} ({each.digest[:8]}) than the others ({common[:8]})"
                )
                found.append(text)
    return found


@dataclass(frozen=True, slots=True)
class GatewayRow:
    """One gateway as a monitor sees it."""

    id: int
    name: str
    state: str
    """`active`, `standby` or `away`."""
    generation: int
    """The generation of an active gateway; otherwise 0."""


@dataclass(frozen=True, slots=True)
class CoordinationSample:
    """The time of `quic_coordination` in the cycles that were sampled under `toggles`."""

    toggles: Toggles
    cycles: int
    totals_ms: tuple[float, ...]
    """The sum over these cycles for each of `core.tracing.coordination.PARTS`."""


@dataclass(frozen=True, slots=True)
class SwarmSnapshot:
    """Everything a screen needs, taken at one instant; immutable, so a frozen view costs nothing.

    `cycles` holds at most the last 2,000 records, oldest first. `captions` are named settings that must stand beside
    every result: `modelled liquidity`, `venue latency 3 ms`, `durability none`, …
    """

    taken_ns: int
    """Unix time of the last word from the swarm."""
    session: str
    market: str
    """For example `us-stocks: 20 instruments, 1 day a step`."""
    nodes: tuple[NodeStatus, ...]
    leader: int | None
    venue: VenueState
    gateway_connected: bool
    toggles: Toggles
    cycles: tuple[CycleRecord, ...]
    cycles_total: int
    decisions_total: int
    denied_total: int
    orders_sent_total: int
    orders_filled_total: int
    orders_rejected_total: int
    orders: tuple[OrderRow, ...]
    """The latest first, at most 200."""
    positions: tuple[PositionRow, ...]
    cash: float
    equity: float
    events: tuple[EventRow, ...]
    """Oldest first, at most 500."""
    captions: tuple[str, ...] = ()
    phase: str = ""
    """The supervisor's word (`core.runtime.session.SupervisorStatus`); empty if unknown."""
    trading: str = "active"
    """`core.state.signed_changes.TradingState`: what the gateway lets through, or the log's state where it is away."""
    trading_reason: str = ""
    limits: dict[str, float] = field(default_factory=dict)
    """By name, quote currency; the price band in basis points."""
    instruments: tuple[str, ...] = ()
    settings: dict[str, object] = field(default_factory=dict)
    in_control: InControl | None = None
    """None: nobody, or it is not known."""
    results: ResultsRow | None = None
    """None before a node was heard, and in recordings of older builds."""
    denials: tuple[tuple[str, int], ...] = ()
    """Why decisions were denied and how often, since the node that tells of it started; the most frequent first."""
    orders_in_doubt: int = 0
    """Orders that the venue may or may not have received; their instruments are not traded."""
    orders_to_resolve: int = 0
    """The orders in doubt that have no deadline at the venue, and so may need `tradetui resolve`."""
    coordination: tuple[CoordinationSample, ...] = ()
    """Only in recordings: what the recorder has sampled since it started."""
    recorded_ns: int = field(default=0, compare=False)
    """Only in a replay: when the nodes' state was recorded, which is up to a second before `taken_ns`."""

    @property
    def changes(self) -> tuple[ChangeCount, ...]:
        """Changed trades by reason. Earlier releases counted only the `denials`."""
        if self.results is not None and (self.results.step >= 0 or self.results.changes):
            return self.results.changes
        changes = TradeChanges()
        for reason, count in self.denials:
            changes.add(kind_of_veto(reason), reason, count)
        return changes.counts()

    @property
    def are_changes_complete(self) -> bool:
        """Whether `changes` covers the whole session and every kind of change."""
        return self.results is not None and self.results.are_changes_complete

    gateways: tuple[GatewayRow, ...] = ()
    """Empty in recordings of earlier releases."""
    hosts: dict[str, str] = field(default_factory=dict)
    """`host:port` of each member by its name, such as `node-1`; empty for a swarm on one machine."""
    program: ProgramStatus | None = None
    """Set if the cycles come from a program under `tradetui profile`; there are then no nodes, venue or orders."""

    @property
    def loop(self) -> Loop:
        """The description of whatever runs the cycles."""
        return swarm_loop(own_switches(self.nodes)) if self.program is None else self.program.loop


SLOW_MS: Final = 20.0


class Fault(StrEnum):
    """What a node does wrong on purpose, from one moment to the next, on an operator's word."""

    NONE = "none"
    PAUSED = "paused"
    """Stopped by a signal; never a state that the process itself is in."""
    CUT = "cut off"
    """Nothing reaches other nodes or comes from them; gateway and monitors still do."""
    SLOW = "slow"
    """Every message to another node leaves `SLOW_MS` late."""
    SILENT = "silent"
    """Hears everything, tells other nodes nothing."""
    EQUIVOCATING = "equivocating"
    """Signs two contradictory Byzantine votes once a second."""
    LYING = "lying"
    """Judges rightly and signs the opposite: vetoes what it would let pass, and lets pass what it would veto."""
    OVERLIMIT = "over the limits"
    """While it leads, proposes an order beyond the limits in every decision, and votes for any."""
    NO_PRICES = "without prices"
    """Live markets: nothing that its exchange says reaches it."""
    LATE_PRICES = "late prices"
    """Live markets: every bar comes two steps late."""
    WRONG_PRICES = "wrong prices"
    """Live markets: its exchange tells it prices that are 1 % too high."""


CAPTIONS: Final[dict[Fault, str]] = {
    Fault.PAUSED: "is paused",
    Fault.CUT: "is cut off",
    Fault.SLOW: f"sends {SLOW_MS:g} ms late",
    Fault.SILENT: "stays silent",
    Fault.EQUIVOCATING: "equivocates",
    Fault.LYING: "gives false opinions on proposals",
    Fault.OVERLIMIT: "proposes beyond the limits",
    Fault.NO_PRICES: "gets no prices",
    Fault.LATE_PRICES: "gets its prices late",
    Fault.WRONG_PRICES: "gets wrong prices",
}
"""How a caption names each: `fault: node 2 is cut off`."""
