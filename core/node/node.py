"""One node process: its own feed, agents, replica, durable log and links; it runs the cycle while it leads."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.market.live.bar_feed import BarFeed
from core.market.live.listing_watch import watch_listings
from core.market.live.live_bars import LiveBars
from core.market.live.live_market import HISTORY_ROWS
from core.market.live.opening import source_for
from core.market.live.pause import Pause
from core.market.live.quiet_period import QUIET
from core.market.live.timekeeping import keeping_time
from core.model.market_time import step_time_ns
from core.model.messages import Control, application
from core.model.records import CycleRecord, Fault, Severity
from core.model.rules import RULES_OF_LIVE_TIMES, RULES_OF_LOGGED_CUTS
from core.node.accusations import Accusations
from core.node.agreement import Agreement, recover_replica
from core.node.chart import ChartHistory
from core.node.checkpoint import NodeCheckpoint
from core.node.cycle import Cycle
from core.node.execution import OrderFlow
from core.node.faults import EquivocatingWire, FaultyWire, contrary, first_fault
from core.node.former_node import FormerNodeMethods
from core.node.gateways.links import GatewayLinks
from core.node.gossip import NodeGossip
from core.node.http_pages import ControlPages, load_or_create_token
from core.node.judge import Judge
from core.node.leadership.resignation import ResignationPolicy, resign_when_unfit, resign_without_strategy
from core.node.leadership.unattended import SlowingLeader
from core.node.live_prices import LivePrices
from core.node.members.backfill import HistoryBackfill
from core.node.members.following import NodeMembers
from core.node.observer import ConsensusObserver
from core.node.operators import ControlClaims, LoopProfiler, OperatorCommands
from core.node.opinions import Opinions
from core.node.optimistic.single_round import SingleRound
from core.node.prices import STEPS_AHEAD_MAX as STEPS_AHEAD_MAX
from core.node.prices import Prices, PricesWithGaps, RecordedPrices
from core.node.results import NodeResults
from core.node.telemetry import NodeReporter, NodeTelemetry
from core.runtime.endpoints import listen_address, peer_name, refusal, transport_settings
from core.runtime.hosts.health import HEALTH
from core.runtime.hosts.own_keys import load_identity
from core.runtime.hosts.service import MemberService
from core.runtime.kernel_compiling import CompilerError, KernelSwitch, all_compiled, compile_in_subprocess
from core.runtime.push_schedule import LAST_WORD_S
from core.runtime.session import GATEWAY_ID, OPERATOR_ID, Session, is_gateway
from core.runtime.session.attendance import Attendance
from core.runtime.session.market import live_market, market_data
from core.runtime.settings import Settings
from core.state.deadlines import deadlines_of
from core.state.late_opinions import portfolio_before
from core.state.snapshot import genesis_state
from core.strategy.trader import Trader
from core.tracing.causes.chosen_cycles import ChosenCycles
from core.tracing.causes.flight_recorder import FLIGHT_RECORDER
from core.tracing.cycle_trace import CycleTrace, TraceBuffer, Work
from core.tracing.order_latency import OrderLatency
from core.tracing.tracer import CycleTracer
from net.consensus.certificate import with_word
from net.messages import Application, Channel, ConsensusMessage, GossipDelta, GossipDigest, Message
from net.storage.log import DurableLog
from net.transport.http import PlainHttpServer
from net.transport.settings import PeerEvent, PeerEventKind, is_refusal
from net.transport.traced_endpoint import TracedEndpoint

LEARN_INTERVAL_S = 1.0
"""How often a node checks its links and requests missing proofs. Despite the name, it does not pace learning."""
LESSONS_INTERVAL_S = 0.25
"""How often closed trades are stored. A whole second's trades block the event loop for 10 ms."""
ALONE_INTERVALS = 30
"""A node that is connected to under half of its peers for this many `LEARN_INTERVAL_S` dials every node in the roster,
because those peers may have been replaced."""


class Node(FormerNodeMethods):
    """Builds and runs the components of one node. `run_node_process` controls its life cycle."""

    def __init__(self, node: int, session: Session, listen: str | None = None, *, compiles: bool = False) -> None:
        """If `compiles` is set, this node compiles any missing kernels in the background."""
        self._node = node
        self._compiles = compiles
        self._settings = settings = session.settings(to_run=True)
        self._identity = identity = load_identity(session, f"node-{node}", node)
        self._background: set[asyncio.Task[object]] = set()
        self._session = session
        self._certify = partial(with_word, node=node, sign=identity.sign)
        """Signs an entry's Raft certificate, which otherwise has no signer, so that the gateway accepts it."""
        self._deliver: Callable[[int, ConsensusMessage], None] | None = None
        folder = session.folder(f"node-{node}")
        chain = session.roster_chain()
        entry = chain.roster.get(node)
        assert entry is not None
        data = market_data(session, settings)
        self._state = genesis_state(settings, data.spec, chain.first)
        self._tracer = CycleTracer()
        self._trace = TraceBuffer(node)
        self._chosen = ChosenCycles()
        self._kernels = KernelSwitch()
        self._claims = ControlClaims(chain.roster)
        self._endpoint = TracedEndpoint(
            identity,
            chain.roster,
            listen_address(entry, listen, has_joined=session.is_joined),
            transport_settings(settings),
            self._on_message,
            self._on_peer,
            self._tracer,
            tickets=folder / "tickets",
        )
        self._endpoint.trace(FLIGHT_RECORDER)
        self._endpoint.early_message = lambda peer: self._gossip.digest() if peer < GATEWAY_ID else None
        self._faults = FaultyWire(self._endpoint, first_fault(node, settings, session))
        self._telemetry = NodeTelemetry(
            f"node {node}",
            self._endpoint,
            lambda events: self._reporter.report(events),
            lambda: self._agreement.leads(),
        )
        self._event = self._telemetry.event
        self._trader = Trader(settings, data, self._state, folder, self._event, session.strategies())
        self._results = NodeResults(data, self._state, folder / "results.json")
        self._market_ns = partial(step_time_ns, data)
        self._chart = ChartHistory(data, self._state, lambda: self._trader.step, lambda: self._results.closes)
        self._log = DurableLog(folder / "log", "none" if settings.durability == "none" else "fdatasync")
        self._members = NodeMembers(session, chain, identity, self._endpoint, self._event)
        self._lost_disk = self._members.claim_log(self._log, session.started_file(f"node-{node}"))
        self._replica = recover_replica(node, settings, self._state, self._log, identity, chain.first, self._faults)
        self._members.attach(self._replica, self._claims.follow)
        self._agreement = Agreement(node, self._replica, self._endpoint)
        self._checkpoint = NodeCheckpoint(self._state, folder / "proofs", durable=settings.durability != "none")
        self._prices = self._open_prices(session, settings, data)
        self._timekeeping = contextlib.AsyncExitStack()
        accusations = Accusations(folder / "evidence.jsonl")
        self._trade()
        self._follow(accusations)
        self._observer.on_members = self._members.follow_log
        self._resignation = ResignationPolicy(node)
        self._observer.followers.append(self._resignation)
        self._answer(session, accusations)

    def _open_prices(self, session: Session, settings: Settings, data: MarketData) -> Prices:
        """Return the recording's prices, or set up this node's own feed of live prices from the exchange."""
        if data.causes is not None:
            return PricesWithGaps(self._state, self._trader, data, self._event, bool(settings.strategy))
        if not settings.market:
            return RecordedPrices(self._state, self._trader, has_strategy=bool(settings.strategy))
        market, bars = live_market(session), data.events
        assert isinstance(bars, LiveBars)
        pause = Pause(session.pause_file)
        source = source_for(market, pause)
        self._trader.clock_ns = source.clock.now_ns
        listings = watch_listings(market, source, pause)
        listings.on_problem = lambda text: self._event(Severity.WARNING, text)
        # A user's strategy is not loaded yet, so fetch as many missed bars as its `history` could ask for.
        history = HISTORY_ROWS if settings.strategy else data.layout.history_rows
        feed = BarFeed(market, source, bars, partial(self._event, Severity.INFO), history=history, listings=listings)
        return LivePrices(
            market,
            feed,
            bars,
            self._state,
            self._trader,
            self._faults,
            lambda: [peer for peer in self._state.membership.voters if peer != self._node],
            lambda: self._faults.fault,
            self._event,
            pause,
        )

    def _trade(self) -> None:
        """Build the components that gather opinions, run cycles and send orders."""
        self._opinions = Opinions(
            self._node,
            self._state.membership.voters,
            self._state.opinion_quorum,
            self._faults,
            self._identity.sign,
            self._trace.timed(Work.JUDGING, self._opinions_on, names_step=True),
            self._trader.clock_ns,
            deadlines=deadlines_of(self._settings, len(self._state.spec.instruments)),
        )
        self._opinions.judges_again = bool(self._settings.strategy) and not self._prices.is_live
        self._single_round = SingleRound(self._state, self._opinions, self._agreement, self._tracer)
        self._orders = OrderFlow(
            self._endpoint,
            GATEWAY_ID,
            self._tracer,
            self._certify,
            lambda reason: self._event(Severity.ERROR, f"the gateway refused orders: {reason}"),
            self._single_round,
        )
        if isinstance(self._prices, LivePrices):
            self._orders.latency = OrderLatency(self._prices.source.clock, self._telemetry.add_cycle)
        cycle = Cycle(
            self._node,
            self._settings,
            self._state,
            self._trader,
            self._opinions,
            self._orders,
            self._agreement,
            self._tracer,
            lambda: self._faults.fault is Fault.OVERLIMIT,
            self._prices,
            self._single_round,
        )
        cycle.record_activity = self._trace.activity.append
        self._leader = SlowingLeader(
            Attendance(self._session),
            settings=self._settings,
            state=self._state,
            cycle=cycle,
            orders=self._orders,
            agreement=self._agreement,
            checkpoint=self._checkpoint,
            event=self._event,
            on_cycle=self._on_cycle,
            prices=self._prices,
            single_round=self._single_round,
        )

    def _follow(self, accusations: Accusations) -> None:
        """Build the components that follow the log and compare it with the peers' logs."""
        self._backfill = HistoryBackfill(
            self._checkpoint.history, self._endpoint, lambda: self._state.membership.voters, self._event
        )
        self._gossip = NodeGossip(
            self._node,
            {**self._state.membership.keys, self._node: self._identity.public_key},
            self._identity.sign,
            self._faults,
            self._state,
            self._trader.memory_digest,
            lambda: self._trader.step,
            lambda peer, index: self._event(
                Severity.ERROR, f"node {peer} has diverged: it holds another state than this node after entry {index}"
            ),
            self._trader.strategy_digest,
            lambda peer: self._event(Severity.ERROR, f"node {peer} runs a different strategy than this node"),
        )
        self._gateways = GatewayLinks(
            self._state,
            self._endpoint,
            self._orders,
            self._agreement,
            self._leader,
            sign=self._identity.sign,
            on_trading=lambda change: self._spawn(self._operators.commit_trading(change)),
            event=self._event,
        )
        self._observer = ConsensusObserver(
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
            accusations=accusations,
            certify=self._certify,
            event=self._event,
            chart=self._chart,
            prices=self._prices,
            results=self._results,
        )

    def _answer(self, session: Session, accusations: Accusations) -> None:
        """Build the components that respond to the leader, monitors, operators and HTTP requests."""
        self._judge = Judge(
            trader=self._trader,
            prices=self._prices,
            opinions=self._opinions,
            progress=self._observer.progress,
            trace=self._trace,
            has_strategy=bool(self._settings.strategy),
            spawn=self._spawn,
            event=self._event,
        )
        self._reporter = NodeReporter(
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
            accusations=accusations,
            claims=self._claims,
            resignation=self._resignation,
            backfill=self._backfill,
            denials=self._observer.denials,
            results=self._results,
            prices=self._prices,
        )
        self._service = MemberService(session.directory, self._endpoint)
        self._profiler = LoopProfiler(self._node, self._state, self._event)
        self._operators = OperatorCommands(
            node=self._node,
            session_name=session.directory.name,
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
        pages = ControlPages(
            load_or_create_token(session.http_token_file),
            self._endpoint,
            self._reporter.report,
            self._telemetry.events,
        )
        self._endpoint.http_answer = pages.answer
        self._http = PlainHttpServer(pages.answer)
        pages.latency = self._orders.latency
        pages.unanswered = lambda: self._http.unanswered

    def _opinions_on(self, step: int, proposals: NDArray[np.void], proposed_ns: int) -> NDArray[np.void] | None:
        if self._prices.is_too_far(step):
            return None
        opinions = self._trader.judge(step, proposals, proposed_ns, portfolio_before(self._state, step, proposals))
        return contrary(opinions) if self._faults.fault is Fault.LYING else opinions

    async def _prepare_forever(self, prices: LivePrices) -> None:
        """On a follower, evaluate each live step as soon as its bars arrive, in parallel with the leader."""
        state, trader = self._state, self._trader
        async for step in prices.arrivals():
            leader = self._replica.leader
            if leader is None or leader == self._node:
                continue
            if self._single_round.is_on(state.toggles):
                self._faults.send(leader, prices.bar_check.message(step))
                self._faults.flush()
            # The feed cannot go back, so it stays at a step until that step is decided.
            if state.is_decided(trader.step) and not trader.needs_books:
                start_ns = time.perf_counter_ns()
                prices.prepare(step)
                await trader.foresee(step)
                self._trace.work.append((int(Work.JUDGING), start_ns, time.perf_counter_ns(), step))

    def _on_cycle(self, record: CycleRecord) -> None:
        """Add a cycle to the trace, and send its record to the monitors unless the profiler slowed the cycle."""
        if self._state.rules >= RULES_OF_LOGGED_CUTS:  # monitors of earlier releases reject a record with this field
            record = replace(record, market_ns=self._market_ns(record.step))
        start_ns, end_ns, intervals = self._tracer.last_intervals
        own = self._tracer.last_own
        self._trace.cycles.append(CycleTrace(record.cycle, self._node, start_ns, end_ns, intervals, record.step, own))
        if not self._profiler.slowed(record):
            if self._orders.latency is not None and self._state.rules >= RULES_OF_LIVE_TIMES:
                self._orders.latency.add_cycle(record, start_ns)
            else:
                self._telemetry.add_cycle(record)
            self._chosen.add(record, self._trace.cycles[-1])

    async def start(self) -> None:
        """Bind the socket and join consensus.

        On a host's first start, the node does not join until `take_part_when_confirmed` is called.
        """
        await self._trader.start()
        if isinstance(self._prices, LivePrices):
            await self._timekeeping.enter_async_context(keeping_time(self._prices.source))
            QUIET.follow(self._state.spec.step_ms, self._prices.now_ms)
            self._timekeeping.callback(QUIET.clear)
        await self._endpoint.start()
        if self._settings.http_port:
            await self._http.start(self._settings.http_port + self._node)
        self._spawn(self._members.run())
        if self._members.disks.is_confirmed:
            self._take_part()

    async def take_part_when_confirmed(self) -> None:
        """Join consensus once the other nodes confirm that this node has never run before.

        Raises SessionError if it has, which means that it lost its disk.
        """
        if not self._members.disks.is_confirmed:
            await self._members.confirm_first_start()
            self._take_part()

    def _take_part(self) -> None:
        """Replay the log, dial the peers and gateways, and start the background tasks."""
        wire = EquivocatingWire(
            self._faults,
            self._node,
            self._identity.sign,
            lambda: self._replica.byzantine_context,
            lambda: self._faults.fault is Fault.EQUIVOCATING,
            self._settings.fast_path,
        )
        if self._lost_disk:
            text = "it will not vote until the other nodes readmit it through a membership change"
            self._event(Severity.WARNING, f"this node has lost its log; {text}")
        self._agreement.start(self._log, wire, self._observer)
        self._deliver = self._agreement.shell.deliver
        self._agreement.shell.on_work = self._trace.add_consensus
        self._endpoint.record_activity = self._trace.activity.append
        self._observer.apply_toggles()
        self._observer.tell_members()
        for gateway in self._state.generations.keys:
            self._endpoint.dial(gateway)
        self._spawn(self._gateways.run())
        self._telemetry.start()
        HEALTH.why_not_ready = self._reporter.why_not_ready
        self._spawn(self._learn_forever())
        self._spawn(self._check_peers_forever())
        if self._kernels.missing:
            self._spawn(self._switch_kernels())
        self._spawn(self._gossip.run())
        self._spawn(self._backfill.serve_forever())
        self._spawn(self._backfill.fetch_forever())
        shared = self._resignation, self._state, self._agreement, self._gossip
        self._spawn(resign_when_unfit(*shared, self._gateways, self._event))
        if self._trader.strategies:
            self._spawn(resign_without_strategy(*shared, lambda: self._trader.strategies, self._event))
        if isinstance(self._prices, LivePrices):
            self._spawn(self._prices.run())
            self._spawn(self._prepare_forever(self._prices))
            if self._trader.needs_books:
                self._spawn(self._prices.follow_books(Pause(self._session.pause_file)))

    async def close(self) -> None:
        self._observer.stop_leading()
        for task in list(self._background):
            task.cancel()
        await asyncio.gather(*self._background, return_exceptions=True)
        await self._timekeeping.aclose()
        await self._service.close()
        if self._orders.latency is not None:
            self._orders.latency.release()
        await self._telemetry.close()
        await self._endpoint.delivered(LAST_WORD_S)
        await self._http.close()
        self._agreement.stop()
        await self._endpoint.close()
        self._log.close()
        self._trader.close()

    def _spawn(self, work: Coroutine[Any, Any, object]) -> None:
        """Run `work` in the background until the node closes. A failure is written to the event log."""
        task = asyncio.get_running_loop().create_task(work)
        self._background.add(task)
        task.add_done_callback(self._finished)

    def _finished(self, task: asyncio.Task[object]) -> None:
        self._background.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            self._event(Severity.ERROR, f"{type(error).__name__}: {error}")

    async def _switch_kernels(self) -> None:
        if self._compiles and not all_compiled():
            self._spawn(self._compile())
        await self._kernels.run()
        self._event(Severity.INFO, "all kernels are compiled: the numpy fallback is no longer used")

    async def _compile(self) -> None:
        try:
            await compile_in_subprocess(lambda line: self._event(Severity.INFO, f"compiling kernels: {line}"))
        except CompilerError as error:
            self._event(Severity.ERROR, f"the kernels failed to compile, falling back to numpy: {error}")

    async def _learn_forever(self) -> None:
        while True:
            await QUIET.sleep(LESSONS_INTERVAL_S)
            self._trader.learn()

    async def _check_peers_forever(self) -> None:
        """Every second, request missing proofs and check whether this node is isolated."""
        alone = 0
        while True:
            await QUIET.sleep(LEARN_INTERVAL_S)
            peers = self._observer.peers()
            alone = 0 if 2 * sum(map(self._endpoint.connected, peers)) >= len(peers) else alone + 1
            if alone == ALONE_INTERVALS:
                self._observer.dial_everybody()
            if self._checkpoint.entries_unproven:
                self._endpoint.broadcast(peers, application(Channel.CONTROL, Control.PROOFS_WANTED))

    # Callbacks from the transport

    def _on_peer(self, event: PeerEvent) -> None:
        peer = event.peer
        if is_refusal(event):
            self._event(Severity.WARNING, refusal(event, self._endpoint.roster))
        elif peer is not None and is_gateway(peer) and event.kind is PeerEventKind.CONNECTED:
            self._gateways.connected(peer)
            self._observer.tell_members()
            self._observer.tell_operators_words()
        elif peer is not None and peer < GATEWAY_ID and event.kind is PeerEventKind.CONNECTED:
            self._members.disks.announce(peer)
        elif peer is not None and event.kind is PeerEventKind.DISCONNECTED:
            if is_gateway(peer):
                self._gateways.lost(peer)
            if peer >= OPERATOR_ID:
                self._telemetry.unsubscribe(peer)
                self._claims.gone(peer)
                self._service.disconnected(peer)
            else:
                self._event(Severity.WARNING, f"lost {peer_name(peer)}: {event.reason}")

    def _on_message(self, sender: int, message: Message) -> None:
        if sender < GATEWAY_ID:
            if self._faults.hears:
                self._on_node(sender, message)
        elif not isinstance(message, Application):
            return
        elif is_gateway(sender) and message.channel is Channel.ORDER:
            self._gateways.deliver(sender, message)
        elif sender >= OPERATOR_ID and message.channel is Channel.TELEMETRY:
            self._telemetry.deliver(sender, message)
        elif sender >= OPERATOR_ID and message.channel is Channel.CONTROL and message.kind == Control.EVIDENCE:
            self._endpoint.send(sender, self._chosen.response(message))
        elif sender >= OPERATOR_ID and message.channel is Channel.CONTROL and not self._service.take(sender, message):
            self._spawn(self._operators.answer(sender, message))

    def _on_node(self, sender: int, message: Message) -> None:
        if isinstance(message, GossipDigest | GossipDelta):
            self._gossip.deliver(sender, message)
        elif not isinstance(message, Application):
            if self._deliver is not None:
                self._deliver(sender, message)
        elif message.channel is Channel.OPINION:
            # An opinion counts as a vote, so it must wait until this node has joined consensus.
            if self._deliver is not None:
                self._judge.deliver(sender, message)
        elif message.channel is Channel.CONTROL and message.kind in (Control.DISK, Control.KNOWN_DISK):
            self._members.disks.deliver(sender, message)
        elif message.channel is Channel.CONTROL and message.kind in (Control.HISTORY_WANTED, Control.HISTORY):
            self._backfill.deliver(sender, message)
        elif message.channel is Channel.CONTROL and (answer := self._checkpoint.answer(message)) is not None:
            self._endpoint.send(sender, answer)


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
    body = Node(node, session, listen, compiles=compiles)
    await body.start()
    ready()
    confirming = asyncio.create_task(body.take_part_when_confirmed())
    confirming.add_done_callback(lambda task: stopping.set() if task.cancelled() or task.exception() else None)
    await stopping.wait()
    confirming.cancel()
    await body.close()
    with contextlib.suppress(asyncio.CancelledError):
        await confirming
