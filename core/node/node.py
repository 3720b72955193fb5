"""One node process: its own feed, agents, replica, durable log and links; it runs the cycle while it leads.

`Node` builds the components, and `core.node.parts.lifecycle` starts and stops them. `core.node.parts.router` passes
each incoming message to one of them. Trading itself is in `core.node.leader` and `core.node.cycle`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.model.market_time import step_time_ns
from core.model.records import Fault, Severity
from core.node.accusations import Accusations
from core.node.agreement import progress_timeout_s, recover_replica
from core.node.chart import ChartHistory
from core.node.checkpoint import NodeCheckpoint
from core.node.cycle import CycleRunner
from core.node.faults import FaultyWire, contrary, first_fault
from core.node.fits.coordinator import FitCoordinator
from core.node.former_node import FormerNodeMethods
from core.node.gateways.links import GatewayLinks
from core.node.gateways.stops import StopLink
from core.node.gossip import NodeGossip
from core.node.judge import Judge
from core.node.leader import LeaderLoop
from core.node.leadership.condition_check import ConditionCheck
from core.node.leadership.resignation import ResignationPolicy, resign_overdue
from core.node.leadership.trading_parts import TradingParts, needs_lockstep
from core.node.leadership.unattended import Slowdown
from core.node.live_prices import LivePrices
from core.node.members.backfill import HistoryBackfill
from core.node.members.first_start import DiskRegister
from core.node.members.following import NodeMembers, claim_log
from core.node.operators import ControlClaims, LoopProfiler, OperatorCommands
from core.node.optimistic.byzantine_round import ByzantineRound
from core.node.optimistic.early_round import EarlyRound
from core.node.optimistic.reserved_entries import ReservedEntries
from core.node.optimistic.vote_gate import VoteGate
from core.node.orders.condition_boundary import ConditionBoundary
from core.node.parts.background import ALONE_INTERVALS as ALONE_INTERVALS
from core.node.parts.background import LEARN_INTERVAL_S as LEARN_INTERVAL_S
from core.node.parts.background import BackgroundTasks
from core.node.parts.components import (
    EndpointCallbacks,
    NodeEndpoint,
    NodeObserver,
    NodeOpinions,
    NodeOrders,
    NodePages,
    NodeTrader,
)
from core.node.parts.lifecycle import Lifecycle
from core.node.parts.market import open_exchange, open_prices
from core.node.parts.publisher import CyclePublisher
from core.node.parts.router import MessageRouter
from core.node.parts.strategy_start import StrategyStart
from core.node.plans.check import PlanCheck
from core.node.plans.leading import LeaderPlans
from core.node.positions.stop_events import StopEvents
from core.node.prices import STEPS_AHEAD_MAX as STEPS_AHEAD_MAX
from core.node.results import NodeResults
from core.node.rounds.sampler import RoundSampler
from core.node.rounds.sources import SampledAgreement
from core.node.telemetry import NodeReporter, NodeTelemetry
from core.node.watch.obstacles import ObstacleFinder
from core.node.watch.step_watch import StepWatch
from core.node.watch.steps import Workload
from core.node.watch.watcher import LeaderWatch
from core.runtime.endpoints import listen_address
from core.runtime.hosts.own_keys import load_identity
from core.runtime.hosts.service import MemberService
from core.runtime.kernel_compiling import KernelSwitch
from core.runtime.session import GATEWAY_ID, Session
from core.runtime.session.attendance import Attendance
from core.runtime.session.market import market_data
from core.state.deadlines import deadlines_of
from core.state.late_opinions import portfolio_before
from core.state.snapshot import session_genesis
from core.tracing.causes.chosen_cycles import ChosenCycles
from core.tracing.cycle_trace import TraceBuffer, Work
from core.tracing.tracer import CycleTracer
from net.consensus.certificate import with_word
from net.identity import Roster
from net.storage.log import DurableLog
from net.transport.roster.chain import RosterChain


class Node(FormerNodeMethods):
    """Builds the components of one node. `run_node_process` starts and closes it."""

    def __init__(self, node: int, session: Session, listen: str | None = None, *, compiles: bool = False) -> None:
        """If `compiles` is set, this node compiles any missing kernels in the background."""
        self._node = node
        self._compiles = compiles
        self._session = session
        self._settings = session.settings(to_run=True)
        self._identity = load_identity(session, f"node-{node}", node)
        self._folder = session.folder(f"node-{node}")
        self._certify = partial(with_word, node=node, sign=self._identity.sign)
        """Signs an entry's Raft certificate, which otherwise has no signer, so that the gateway accepts it."""
        chain = session.roster_chain()
        data = market_data(session, self._settings)
        self._state = session_genesis(session, self._settings, data.spec)
        self._tracer = CycleTracer()
        self._trace = TraceBuffer(node)
        self._chosen = ChosenCycles()
        self._rounds = RoundSampler(
            node,
            self._state,
            epoch_and_term=lambda: self._agreement.place(),
            has_fault=lambda: self._faults.fault is not Fault.NONE,
        )
        self._kernels = KernelSwitch()
        self._build_transport(chain.roster, listen)
        self._background = BackgroundTasks(self._event)
        self._build_market(data)
        self._build_opinions()
        self._build_consensus(chain)
        self._build_fits()
        self._build_trading(data)
        self._build_peers()
        self._build_watch()
        self._build_observer()
        self._build_services()
        self._build_router()
        self._build_lifecycle()

    # Building. Some callbacks refer to a component that is built later; none of those is called before `start`.

    def _build_transport(self, roster: Roster, listen: str | None) -> None:
        """Build the endpoint, and the event log that it sends to monitors."""
        entry = roster.get(self._node)
        assert entry is not None
        callbacks = EndpointCallbacks(
            on_message=lambda sender, message: self._router.on_message(sender, message),
            on_peer=lambda event: self._router.on_peer(event),
            early_message=lambda peer: self._gossip.digest() if peer < GATEWAY_ID else None,
            http_answer=lambda request: self._pages.answer(request),
            record_activity=self._trace.activity.append,
        )
        self._endpoint = NodeEndpoint(
            identity=self._identity,
            roster=roster,
            listen=listen_address(entry, listen, has_joined=self._session.is_joined),
            settings=self._settings,
            tracer=self._tracer,
            tickets=self._folder / "tickets",
            callbacks=callbacks,
            rounds=self._rounds,
        )
        self._faults = FaultyWire(self._endpoint, first_fault(self._node, self._settings, self._session))
        self._telemetry = NodeTelemetry(
            source=f"node {self._node}",
            wire=self._endpoint,
            report=lambda events: self._reporter.report(events),
            leads=lambda: self._agreement.leads(),
        )
        self._event = self._telemetry.event

    def _build_market(self, data: MarketData) -> None:
        """Build the components that read the market: the strategy, the prices, the results and the chart."""
        exchange = open_exchange(self._session, self._settings, data)
        self._trader = NodeTrader(
            session=self._session,
            settings=self._settings,
            data=data,
            exchange=exchange,
            state=self._state,
            folder=self._folder,
            endpoint=self._endpoint,
            event=self._event,
        )
        self._prices = open_prices(
            node=self._node,
            settings=self._settings,
            data=data,
            exchange=exchange,
            state=self._state,
            trader=self._trader,
            wire=self._faults,
            event=self._event,
        )
        self._market_ns = partial(step_time_ns, data)
        self._results = NodeResults(data, self._state, self._folder / "results.json")
        self._chart = ChartHistory(
            data, self._state, step=lambda: self._trader.step, closes=lambda: self._results.closes
        )

    def _build_opinions(self) -> None:
        """Build the exchange of opinions, and the gate that makes this node's votes wait for its own opinions."""
        self._is_lockstep = needs_lockstep(self._settings, self._prices)
        self._opinions = NodeOpinions(
            identity=self._identity,
            settings=self._settings,
            state=self._state,
            wire=self._faults,
            judge=self._trace.timed(Work.JUDGING, self._opinions_on, names_step=True),
            clock_ns=self._trader.clock_ns,
            is_lockstep=self._is_lockstep,
        )
        self._gate: VoteGate = VoteGate(self._state, self._opinions, voter=lambda: self._agreement, event=self._event)

    def _build_consensus(self, chain: RosterChain) -> None:
        """Open the log on disk, and recover the replica from it."""
        is_durable = self._settings.durability != "none"
        self._log = DurableLog(self._folder / "log", "fdatasync" if is_durable else "none")
        disks = DiskRegister(self._folder, self._endpoint)
        self._lost_disk = claim_log(
            self._log, session=self._session, identity=self._identity, first_roster=chain.first, disks=disks
        )
        self._replica = recover_replica(
            node=self._node,
            settings=self._settings,
            state=self._state,
            log=self._log,
            identity=self._identity,
            roster=chain.first,
            faults=self._faults,
            gate=self._gate,
        )
        self._claims = ControlClaims(chain.roster)
        self._members = NodeMembers(
            session=self._session,
            chain=chain,
            identity=self._identity,
            endpoint=self._endpoint,
            event=self._event,
            replica=self._replica,
            disks=disks,
            on_roster=self._claims.follow,
        )
        self._agreement = SampledAgreement(self._node, self._replica, self._endpoint, rounds=self._rounds)
        self._checkpoint = NodeCheckpoint(self._state, self._folder / "proofs", durable=is_durable)

    def _build_fits(self) -> None:
        self.strategy_start = StrategyStart(self._trader, self._state, self._event)
        self._fits = FitCoordinator(
            self._node,
            self._state,
            trader=self._trader,
            prices=self._prices,
            agreement=self._agreement,
            wire=self._faults,
            spawn=self._background.spawn,
            wake_leader=lambda: self._leader.wake(),
            event=self._event,
        )

    def _new_early_round(self) -> EarlyRound | None:
        if not isinstance(self._prices, LivePrices):
            return None
        reserved = ReservedEntries(
            agreement=self._agreement,
            bar_check=self._prices.bar_check,
            wire=self._faults,
            rounds=self._rounds,
            timeout_s=progress_timeout_s(self._settings),
            event=self._event,
            spawn=self._background.spawn,
        )
        return EarlyRound(self._state, agreement=self._agreement, prices=self._prices, reserved=reserved)

    def _build_trading(self, data: MarketData) -> None:
        """Build the components that run cycles and send orders."""
        self._single_round = ByzantineRound(
            self._state,
            self._opinions,
            log=self._agreement,
            tracer=self._tracer,
            gate=self._gate,
            settings=self._settings,
            event=self._event,
        )
        self._orders = NodeOrders(
            endpoint=self._endpoint,
            tracer=self._tracer,
            certify=self._certify,
            single_round=self._single_round,
            prices=self._prices,
            telemetry=self._telemetry,
            lifetime_ms=deadlines_of(self._settings, len(self._state.spec.instruments)).lifetime_ms,
        )
        self._condition = ConditionCheck(self._state, self._endpoint)
        self._parts = TradingParts(
            settings=self._settings,
            state=self._state,
            orders=self._orders,
            agreement=self._agreement,
            prices=self._prices,
            single_round=self._single_round,
            condition=self._condition,
            stops=StopLink(self._state, self._endpoint, data),
            fits=self._fits,
            early_round=self._new_early_round(),
        )
        self._plans = PlanCheck(self._node, self._parts, trader=self._trader, wire=self._faults, event=self._event)
        leader_plans = LeaderPlans(
            self._node,
            self._parts,
            trader=self._trader,
            opinions=self._opinions,
            standing=self._plans.standing,
            wire=self._faults,
            event=self._event,
        )
        cycle = CycleRunner(
            node=self._node,
            parts=self._parts,
            trader=self._trader,
            opinions=self._opinions,
            tracer=self._tracer,
            overlimit=lambda: self._faults.fault is Fault.OVERLIMIT,
            invents=lambda: self._faults.fault is Fault.INVENTING,
            plans=leader_plans,
            record_activity=self._trace.activity.append,
        )
        self._boundary = ConditionBoundary(self._state, self._orders.fills, self._orders.latency, self._event)
        self._profiler = LoopProfiler(self._node, self._state, self._event)
        publisher = CyclePublisher(
            node=self._node,
            state=self._state,
            tracer=self._tracer,
            trace=self._trace,
            profiler=self._profiler,
            boundary=self._boundary,
            orders=self._orders,
            chosen=self._chosen,
            market_ns=self._market_ns,
        )
        self._leader = LeaderLoop(
            parts=self._parts,
            cycle=cycle,
            checkpoint=self._checkpoint,
            event=self._event,
            on_cycle=publisher.publish,
            is_lockstep=self._is_lockstep,
            slowdown=Slowdown(Attendance(self._session), self._event),
        )

    def _build_peers(self) -> None:
        """Build the components that compare the log with the other nodes, and report it to the gateways."""
        self._accusations = Accusations(self._folder / "evidence.jsonl")
        self._backfill = HistoryBackfill(
            self._checkpoint.history, self._endpoint, voters=lambda: self._state.membership.voters, event=self._event
        )
        self._gossip = NodeGossip(
            node=self._node,
            members={**self._state.membership.keys, self._node: self._identity.public_key},
            sign=self._identity.sign,
            wire=self._faults,
            state=self._state,
            memory=self._trader.memory_digest,
            step=lambda: self._trader.step,
            on_disagreement=lambda peer, index: self._event(
                Severity.ERROR, f"node {peer} has diverged: it holds another state than this node after entry {index}"
            ),
            strategy=self._trader.strategy_digest,
            on_other_strategy=lambda peer: self._event(
                Severity.ERROR, f"node {peer} runs a different strategy than this node"
            ),
        )
        self._gateways = GatewayLinks(
            state=self._state,
            wire=self._endpoint,
            orders=self._orders,
            agreement=self._agreement,
            leader=self._leader,
            sign=self._identity.sign,
            on_trading=lambda change: self._background.spawn(self._operators.commit_trading(change)),
            stops=self._parts.stops,
            event=self._event,
        )

    def _build_watch(self) -> None:
        """Build the components that end a leadership, whether this node's or another's."""
        self._resignation = ResignationPolicy(self._node, self._state)
        self._watch = LeaderWatch(
            self._parts,
            self._replica,
            gateways=self._gateways,
            has_judged=lambda batch: self._opinions.given_on(batch) is not None,
            own_budget=self._single_round.veto_budget,
            steps=StepWatch(self._parts, Workload(self._settings, self._trader)),
            obstacles=ObstacleFinder(
                self._node, self._state, loop=self._leader, fits=self._fits, is_connected=self._endpoint.connected
            ),
            resign=lambda: resign_overdue(
                self._resignation,
                self._parts,
                restart_loop=self._leader.restart,
                gossip=self._gossip,
                event=self._event,
            ),
            event=self._event,
        )

    def _build_observer(self) -> None:
        """Build the observer, which passes each log entry to the components that follow the log."""
        self._observer = NodeObserver(
            bases=self._plans.bases,
            boundary=self._boundary,
            watch=self._watch,
            gate=self._gate,
            signals=self._trader.signals,
            rounds=self._rounds,
            members=self._members,
            resignation=self._resignation,
            gateways=self._gateways,
            node=self._node,
            state=self._state,
            replica=self._replica,
            endpoint=self._endpoint,
            trader=self._trader,
            checkpoint=self._checkpoint,
            gossip=self._gossip,
            opinions=self._opinions,
            orders=self._orders,
            pending=self._agreement.pending,
            leader=self._leader,
            accusations=self._accusations,
            certify=self._certify,
            event=self._event,
            chart=self._chart,
            prices=self._prices,
            results=self._results,
        )
        self._stop_events = StopEvents(
            self._state, leads=lambda: self._leader.leads, spawn=self._background.spawn, event=self._event
        )
        self._observer.followers.append(self._stop_events)

    def _build_services(self) -> None:
        """Build the components that respond to the leader, monitors, operators and HTTP requests."""
        self._judge = Judge(
            early_round=self._parts.early_round,
            plans=self._plans,
            trader=self._trader,
            prices=self._prices,
            opinions=self._opinions,
            progress=self._observer.progress,
            gate=self._gate,
            rounds=self._rounds,
            trace=self._trace,
            has_strategy=bool(self._settings.strategy),
            spawn=self._background.spawn,
            event=self._event,
        )
        self._reporter = NodeReporter(
            settings_captions=self._settings.captions(),
            node=self._node,
            settings=self._settings,
            state=self._state,
            trader=self._trader,
            kernels=self._kernels,
            endpoint=self._endpoint,
            faults=self._faults,
            replica=self._replica,
            leader=self._leader,
            gossip=self._gossip,
            accusations=self._accusations,
            claims=self._claims,
            resignation=self._resignation,
            backfill=self._backfill,
            standing=self._plans.standing,
            denials=self._observer.denials,
            strays=self._checkpoint.strays,
            stop_events=self._stop_events,
            results=self._results,
            prices=self._prices,
        )
        self._service = MemberService(self._session.directory, self._endpoint)
        self._operators = OperatorCommands(
            node=self._node,
            session_name=self._session.directory.name,
            settings=self._settings,
            state=self._state,
            claims=self._claims,
            replica=self._replica,
            agreement=self._agreement,
            leader=self._leader,
            endpoint=self._endpoint,
            gossip=self._gossip,
            faults=self._faults,
            tracer=self._tracer,
            trace=self._trace,
            chart=self._chart,
            denied=self._observer.denied,
            profiler=self._profiler,
            strategies=lambda: self._trader.strategies,
            event=self._event,
        )
        self._pages = NodePages(
            session=self._session,
            endpoint=self._endpoint,
            reporter=self._reporter,
            telemetry=self._telemetry,
            orders=self._orders,
        )

    def _build_router(self) -> None:
        self._router = MessageRouter(
            endpoint=self._endpoint,
            faults=self._faults,
            telemetry=self._telemetry,
            agreement=self._agreement,
            observer=self._observer,
            judge=self._judge,
            fits=self._fits,
            gossip=self._gossip,
            members=self._members,
            backfill=self._backfill,
            checkpoint=self._checkpoint,
            gateways=self._gateways,
            condition=self._condition,
            operators=self._operators,
            claims=self._claims,
            service=self._service,
            chosen=self._chosen,
            signals=self._trader.signals,
            rounds=self._rounds,
            background=self._background,
        )

    def _build_lifecycle(self) -> None:
        self._lifecycle = Lifecycle(
            node=self._node,
            session=self._session,
            identity=self._identity,
            compiles=self._compiles,
            lost_disk=self._lost_disk,
            parts=self._parts,
            endpoint=self._endpoint,
            faults=self._faults,
            router=self._router,
            log=self._log,
            replica=self._replica,
            observer=self._observer,
            checkpoint=self._checkpoint,
            members=self._members,
            backfill=self._backfill,
            gossip=self._gossip,
            trader=self._trader,
            strategy_start=self.strategy_start,
            fits=self._fits,
            plans=self._plans,
            kernels=self._kernels,
            leader=self._leader,
            watch=self._watch,
            resignation=self._resignation,
            orders=self._orders,
            gateways=self._gateways,
            telemetry=self._telemetry,
            reporter=self._reporter,
            trace=self._trace,
            pages=self._pages,
            service=self._service,
            background=self._background,
        )

    # Starting and stopping

    async def start(self) -> None:
        """Bind the socket and join consensus.

        On a host's first start, the node does not join until `take_part_when_confirmed` is called.
        """
        await self._lifecycle.start()

    async def take_part_when_confirmed(self) -> None:
        """Join consensus once the other nodes confirm that this node has never run before.

        Raises SessionError if it has, which means that it lost its disk.
        """
        await self._lifecycle.take_part_when_confirmed()

    async def close(self) -> None:
        await self._lifecycle.close()

    # Judging as a follower

    def _opinions_on(self, step: int, proposals: NDArray[np.void], proposed_ns: int) -> NDArray[np.void] | None:
        if self._prices.is_too_far(step):
            return None
        portfolio = portfolio_before(self._state, step, proposals)
        opinions = self._trader.judge(step, proposals, proposed_ns, portfolio=portfolio)
        return contrary(opinions) if self._faults.fault is Fault.LYING else opinions


async def run_node_process(
    node: int,
    session: Session,
    stopping: asyncio.Event,
    ready: Callable[[], None],
    listen: str | None = None,
    *,
    compiles: bool = False,
) -> None:
    """Run the process `node-K` until `stopping` is set. If `compiles`, the node compiles the kernels itself."""

    def stop_on_failure(task: asyncio.Task[None]) -> None:
        if task.cancelled() or task.exception():
            stopping.set()

    async def report_ready() -> None:
        await body.strategy_start.wait()  # A `start` may hold the GIL, so no watchdog must run yet.
        ready()

    body = Node(node, session, listen, compiles=compiles)
    await body.start()
    tasks = [asyncio.create_task(report_ready()), asyncio.create_task(body.take_part_when_confirmed())]
    for task in tasks:
        task.add_done_callback(stop_on_failure)
    await stopping.wait()
    for task in tasks:
        task.cancel()
    await body.close()
    for task in tasks:
        with contextlib.suppress(asyncio.CancelledError):
            await task
