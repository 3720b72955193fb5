"""The order in which a node's components start and stop."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass, field

from core.market.live.pause import Pause
from core.market.live.quiet_period import QUIET
from core.market.live.timekeeping import keeping_time
from core.model.records import Fault, Severity
from core.node.checkpoint import NodeCheckpoint
from core.node.faults import EquivocatingWire, FaultyWire
from core.node.fits.coordinator import FitCoordinator
from core.node.gateways.links import GatewayLinks
from core.node.gossip import NodeGossip
from core.node.leader import LeaderLoop
from core.node.leadership.resignation import ResignationPolicy, resignation_checks
from core.node.leadership.trading_parts import TradingParts
from core.node.live_prices import LivePrices
from core.node.members.backfill import HistoryBackfill
from core.node.members.following import NodeMembers
from core.node.parts.background import (
    BackgroundTasks,
    check_peers_forever,
    compile_kernels,
    learn_forever,
    switch_kernels,
    wait_for_first_links,
)
from core.node.parts.components import NodeEndpoint, NodeObserver, NodeOrders, NodePages, NodeTrader
from core.node.parts.foresight import prepare_forever, report_listings_forever
from core.node.parts.last_step import finish_step
from core.node.parts.round_trips import report_round_trips_forever
from core.node.parts.router import MessageRouter
from core.node.parts.strategy_start import StrategyStart
from core.node.plans.check import PlanCheck
from core.node.positions.last_stops import finish_placements
from core.node.telemetry import NodeReporter, NodeTelemetry
from core.node.watch.watcher import LeaderWatch
from core.runtime.hosts.health import HEALTH
from core.runtime.hosts.service import MemberService
from core.runtime.kernel_compiling import KernelSwitch
from core.runtime.push_schedule import LAST_WORD_S
from core.runtime.session import Session
from core.tracing.cycle_trace import TraceBuffer
from net.consensus.replica.core import Replica
from net.identity import Identity
from net.storage.log import DurableLog


@dataclass(kw_only=True, eq=False, repr=False)
class Lifecycle:
    """Starts and stops the components that `Node` has built, and their background tasks."""

    node: int
    session: Session
    identity: Identity
    compiles: bool
    lost_disk: bool
    parts: TradingParts
    endpoint: NodeEndpoint
    faults: FaultyWire
    router: MessageRouter
    log: DurableLog
    replica: Replica
    observer: NodeObserver
    checkpoint: NodeCheckpoint
    members: NodeMembers
    backfill: HistoryBackfill
    gossip: NodeGossip
    trader: NodeTrader
    strategy_start: StrategyStart
    fits: FitCoordinator
    plans: PlanCheck
    kernels: KernelSwitch
    leader: LeaderLoop
    watch: LeaderWatch
    resignation: ResignationPolicy
    orders: NodeOrders
    gateways: GatewayLinks
    telemetry: NodeTelemetry
    reporter: NodeReporter
    trace: TraceBuffer
    pages: NodePages
    service: MemberService
    background: BackgroundTasks
    _timekeeping: contextlib.AsyncExitStack = field(default_factory=contextlib.AsyncExitStack, init=False)

    async def start(self) -> None:
        await self.strategy_start.begin()
        if isinstance(self.parts.prices, LivePrices):
            await self._timekeeping.enter_async_context(keeping_time(self.parts.prices.source))
            QUIET.follow(self.parts.state.spec.step_ms, self.parts.prices.now_ms)
            self._timekeeping.callback(QUIET.clear)
            self.endpoint.follow_rest(QUIET, self.gateways.must_watch)
        await self.endpoint.start()
        if self.parts.settings.http_port:
            await self.pages.server.start(self.parts.settings.http_port + self.node)
        self.background.spawn(self.members.run())
        if self.members.disks.is_confirmed:
            self._take_part()

    async def take_part_when_confirmed(self) -> None:
        if not self.members.disks.is_confirmed:
            await self.members.confirm_first_start()
            self._take_part()

    def _take_part(self) -> None:
        """Replay the log, dial the peers and gateways, and start the background tasks."""
        wire = EquivocatingWire(
            wire=self.faults,
            node=self.node,
            sign=self.identity.sign,
            context=lambda: self.replica.byzantine_context,
            active=lambda: self.faults.fault is Fault.EQUIVOCATING,
            fast_path=self.parts.settings.fast_path,
        )
        if self.lost_disk:
            text = "it will not vote until the other nodes readmit it through a membership change"
            self.telemetry.event(Severity.WARNING, f"this node has lost its log; {text}")
        self.parts.agreement.start(self.log, wire, self.observer)
        self.router.admit_votes()
        self.parts.agreement.shell.on_work = self.trace.add_consensus  # only now, so that the replay is not traced
        self.observer.apply_toggles()
        self.observer.tell_members()
        for gateway in self.parts.state.generations.keys:
            self.endpoint.dial(gateway)
        self.background.spawn(self._run_gateway_links())
        self.telemetry.start()
        HEALTH.why_not_ready = self.reporter.why_not_ready
        self._start_background_tasks()

    async def _run_gateway_links(self) -> None:
        await wait_for_first_links(self.observer.peers(), self.endpoint.connected)
        await self.gateways.run()

    def _start_background_tasks(self) -> None:
        spawn = self.background.spawn
        if self.trader.is_starting:
            self.fits.start()
            spawn(self._serve_strategy_later())
        else:
            self._serve_strategy()
        spawn(self.trader.signals.run())
        spawn(learn_forever(self.trader))
        spawn(check_peers_forever(self.observer, self.endpoint, self.checkpoint))
        if self.kernels.missing:
            spawn(switch_kernels(self.kernels, self.telemetry.event))
            if self.compiles:
                spawn(compile_kernels(self.telemetry.event))
        spawn(self.gossip.run_with_rests(lambda: self.replica.leader))
        spawn(report_round_trips_forever(self.endpoint, self.replica))
        spawn(self.backfill.serve_forever())
        spawn(self.backfill.fetch_forever())
        spawn(self.watch.run())
        for check in resignation_checks(
            policy=self.resignation,
            parts=self.parts,
            gossip=self.gossip,
            gateways=self.gateways,
            strategies=lambda: self.trader.strategies,
            event=self.telemetry.event,
        ):
            spawn(check)
        if isinstance(self.parts.prices, LivePrices):
            spawn(self.parts.prices.run())
            spawn(
                prepare_forever(
                    self.node, self.parts, self.trader, plans=self.plans, wire=self.faults, trace=self.trace
                )
            )
            if self.parts.prices.listings is not None:
                spawn(report_listings_forever(self.parts, self.parts.prices.listings, self.faults))

    async def _serve_strategy_later(self) -> None:
        await self.strategy_start.wait()
        self._serve_strategy()

    def _serve_strategy(self) -> None:
        """Start the tasks that depend on what the strategies declare."""
        if self.trader.models:
            self.observer.followers.append(self.fits)
        self.fits.start()
        if isinstance(self.parts.prices, LivePrices) and self.trader.needs_books:
            self.background.spawn(self.parts.prices.follow_books(Pause(self.session.pause_file)))

    async def close(self) -> None:
        if self.trader.models and not self.parts.prices.is_live:
            await finish_step(self.parts.state, self.leader)
        await finish_placements(self.parts.state, self.leader, self.parts.prices)
        self.observer.stop_leading()
        self.fits.stop()
        await self.background.close()
        stopping_models = asyncio.create_task(self.strategy_start.stop())  # It may take most of the time allowed.
        await self._timekeeping.aclose()
        await self.service.close()
        await self.orders.publish_held_records()
        await self.trader.signals.close()
        await self.telemetry.close()
        await self.endpoint.delivered(LAST_WORD_S)
        await self.pages.server.close()
        self.parts.agreement.stop()
        await self.endpoint.close()
        self.log.close()
        await stopping_models
        self.trader.close()
