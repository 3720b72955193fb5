"""A simulated node: the real state machine, leader, order flow, opinions and gateway links, with a random strategy."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import numpy as np

from core.lab.simulation.exchange import SYMBOLS
from core.lab.simulation.log import OrderedLog
from core.lab.simulation.network import Port
from core.lab.simulation.peers import Peer, Peers, tampered
from core.lab.simulation.scheduler import PollingProcess
from core.lab.simulation.strategy import Appetite, OfferedBars, Planner
from core.lab.simulation.world import NODES, Key, World
from core.model.messages import OrderKind
from core.model.proposals import OPINION_DTYPE, Veto, unpack_proposals
from core.model.records import Severity, VenueState
from core.model.state.entries import (
    Applied,
    DecisionBatch,
    LateOpinions,
    ReportBatch,
    SignedOpinions,
    decode,
    encode_decisions,
    encode_limits_change,
    encode_reports,
    encode_trading_change,
    opinion_bytes,
)
from core.model.state.order_messages import Members, OperatorChange, OrderBody, VenueStatus
from core.model.state.signed_changes import LimitsChange, TradingChange, decode_trading
from core.model.toggles import DtwKernel, Toggles
from core.node.agreement import Decided, PendingCommits
from core.node.condition_check import ConditionCheck
from core.node.context import BackgroundTasks, NodeContext
from core.node.due_orders import DueOrders
from core.node.events import EventLog
from core.node.execution import Fence, OrderFlow
from core.node.gateways.links import GatewayLinks
from core.node.gateways.stops import StopLink
from core.node.leader.due_orders import DueSender
from core.node.leader.loop import LeaderLoop
from core.node.leader.unattended import Slowdown
from core.node.optimistic.single_round import SingleRound
from core.node.orders.fill_timer import FillTimer
from core.node.prices import Prices
from core.node.trading_parts import TradingParts
from core.node.wakeup import Wakeup
from core.session.genesis import genesis_state
from core.session.order_terms import deadlines_of
from core.timing.tracer import CycleTracer
from net.consensus.membership import encode_membership
from net.consensus.payload_batch import payloads_of
from net.identity import Identity
from net.messages import ENDS_EPOCH, Application, Committed, Entry
from net.transport.settings import PeerEvent, PeerEventKind


def _is_routine(entry: Entry) -> bool:
    if entry.kind in ENDS_EPOCH:
        return False
    return all(
        isinstance(decode(payload), DecisionBatch | ReportBatch | LateOpinions) for payload in payloads_of(entry)
    )


class _WorldEvents(EventLog):
    """Writes a node's events to the world's notes."""

    def __init__(self, world: World) -> None:
        super().__init__("simulated node")
        self._world = world

    def add(self, severity: Severity, text: str) -> None:
        self._world.note(text)


class SimulatedNode:
    """A simulated node. It also stands in for the collaborators of the real components, such as `Agreement`."""

    def __init__(
        self, world: World, log: OrderedLog, node: int, *, appetite: Appetite, peers: Peers, plan: Planner
    ) -> None:
        self._plan = plan
        self._world, self._log, self._node, self._appetite = world, log, node, appetite
        self.process = PollingProcess(world.scheduler, f"node {node}")
        self.port = port = Port(world.network, node, self.process)
        self.state = state = genesis_state(world.settings, world.spec, world.roster)
        self._unapplied: list[Committed] = []
        self._key, self._pending = Key(node), PendingCommits()
        self._deadlines = deadlines_of(world.settings, len(SYMBOLS))
        self._epoch, self._leader_id, self._term = 1, -1, 0
        tracer = CycleTracer()
        tracer.timing = False
        events = _WorldEvents(world)
        context = NodeContext(
            node=node,
            identity=cast(Identity, self._key),
            settings=world.settings,
            state=state,
            events=events,
            tasks=BackgroundTasks(events),
        )
        self.opinions = Peer(context, world, peers, port, self._deadlines)
        self.lie = ""
        """How this node falsifies the peers' votes for the gateway (one of `peers.LIES`); empty while it is honest."""
        self._single_round = SingleRound(state, self.opinions, self, tracer)
        self._single_round.approve(self._deadline_ms())  # as after a first cycle: all clocks are right at the start
        # No cycle is timed here, so the timer stays empty.
        fills = FillTimer(lambda record: None, lifetime_ms=self._deadlines.lifetime_ms, is_live=world.spec.is_live)
        self._orders = OrderFlow(context, self, tracer, single_round=self._single_round, fills=fills, latency=None)
        stand_in = cast(Any, self)
        self._prices = OfferedBars(state, appetite) if world.spec.is_live else Prices(state)
        parts = TradingParts(
            due=DueOrders(state, cast(Any, SimpleNamespace(has_reached_daily_loss=False))),
            orders=self._orders,
            agreement=stand_in,
            prices=self._prices,
            single_round=self._single_round,
            condition=ConditionCheck(state, port),
            stops=StopLink(state, port, data=stand_in),  # Only the stops of a recording need data.
            fits=stand_in,
            wakeup=Wakeup(),
            early_round=None,
        )
        self._leader = LeaderLoop(
            context,
            parts=parts,
            cycle=stand_in,
            checkpoint=stand_in,
            on_cycle=lambda record: None,
            slowdown=Slowdown(stand_in, events),
        )
        self._gateways = GatewayLinks(
            context,
            port,
            self._orders,
            stand_in,
            self._leader,
            stops=parts.stops,
            due=parts.due,
            on_trading=lambda change: self.submit(encode_trading_change(decode_trading(change))),
        )
        port.on_message, port.on_peer = self._on_message, self._on_peer
        world.network.nodes.append(port)
        log.followers.append((self.process, self._on_entry, self._on_leader))
        self.process.spawn(port.start())
        self.process.spawn(self._gateways.run())

    def submit(self, payload: bytes) -> None:
        """Propose an operator's or a gateway's change if this node leads.

        It does not wait for the commit: if an appointment is proposed twice, the second wait would displace the first.
        """
        if self.leads():
            self._log.propose(self._term, [payload])

    def send(self, peer_id: int, message: Application, *, round_id: int = 0) -> bool:
        return self.port.send(peer_id, tampered(message, self.lie, self._node) if self.lie else message)

    # Stand-ins for `Node` and `ConsensusObserver`

    def _on_message(self, sender: int, message: Application) -> None:
        if message.kind != OrderKind.REPORTS:
            self.process.wake()
        self._gateways.deliver(sender, message)
        if message.kind == OrderKind.VENUE and VenueStatus.decode(message.body).state is VenueState.CONNECTED:
            self._repeat_old_requests(sender)

    def _repeat_old_requests(self, gateway: int) -> None:
        """Sometimes replay the latest EXECUTE requests to a gateway that has just started, as any node could."""
        world = self._world
        if world.network.executes and world.chance.random() < 0.15:
            world.fault("repeated decisions", f"to gateway {gateway}")
            for request in tuple(world.network.executes):
                self.port.send(gateway, request)

    def _on_peer(self, event: PeerEvent) -> None:
        assert event.peer is not None
        self.process.wake()
        if event.kind is PeerEventKind.CONNECTED:
            self._gateways.connected(event.peer)
            self._tell_members()
            self._tell_changes()
        else:
            self._gateways.lost(event.peer)

    def _on_entry(self, committed: Committed) -> None:
        self._unapplied.append(committed)
        # To save time, a follower leaves decisions and reports unapplied until something depends on them.
        # On a live market, the gateway always depends on the followers' reports of stops and exits.
        if self.leads() or self.state.spec.is_live or not _is_routine(committed.entry):
            self._catch_up()

    def _catch_up(self) -> None:
        entries, self._unapplied = self._unapplied, []
        for committed in entries:
            self._apply(committed)

    def _apply(self, committed: Committed) -> None:
        applied = self.state.apply(committed)
        self._gateways.on_entry(committed, applied, recovered=False)
        if committed.entry.kind in ENDS_EPOCH:
            self._epoch += 1
            self._tell_members()
        for payload, part in applied.parts:
            if isinstance(part.payload, TradingChange | LimitsChange) and not part.problem:
                self._tell_changes()
            self._pending.committed(payload, (committed, part))
        if self.state.spec.is_live:
            self._leader.wake()

    def _on_leader(self, leader: int, term: int) -> None:
        self._pending.fail("another node became leader")
        self._leader.stop()
        self._leader_id, self._term = leader, term
        if self.leads():
            self.process.wake()
            self._catch_up()
            self._tell_changes()
            self._leader.start()

    def _tell_members(self) -> None:
        state, mode = self.state, self._log.epoch.mode
        membership = encode_membership(state.membership)
        self._tell_gateways(Members(self._epoch, mode, membership, state.rules, state.last_report))
        self._gateways.announce()

    def _tell_changes(self) -> None:
        if self.state.trading_change is not None:
            self._tell_gateways(OperatorChange(applied=encode_trading_change(self.state.trading_change)))
        if self.state.limits_change is not None:
            self._tell_gateways(OperatorChange(applied=encode_limits_change(self.state.limits_change)))

    def _tell_gateways(self, body: OrderBody) -> None:
        message = body.message()
        for gateway in self.state.generations.keys:
            self.port.send(gateway, message)

    # Stand-ins for `Agreement`

    has_entries_under_way = False
    """The simulated leader never waits for them, so that the gateway also meets a former leader's late commits."""

    def leads(self) -> bool:
        return self._leader_id == self._node

    def place(self) -> tuple[int, int]:
        return self._epoch, self._term

    async def commit(self, payload: bytes) -> Applied:
        return (await self.agree([payload]))[0][1]

    def set_pipelined(self, is_on: bool) -> None:
        """Do nothing, because the simulated log notifies the nodes of each commit at once."""

    async def agree(self, payloads: list[bytes], prepare: object = None) -> list[Decided]:
        return await self._pending.agree(payloads, lambda values: self._log.propose(self._term, values))

    # Stand-ins for `FitCoordinator`, `NodeCheckpoint` and `Attendance`

    entries_unproven = 0

    def waiting_activity(self) -> str:
        return ""

    async def next_live_step(self) -> int:
        return await self._prices.next_step()

    def is_unattended(self) -> bool:
        return False

    # Stand-ins for `Cycle`

    forget_last: Callable[[], None] = staticmethod(lambda: None)
    learn: Callable[[], None] = staticmethod(lambda: None)
    begins_lap: Callable[[int], bool] = staticmethod(lambda step: False)
    analyses_slowly: Callable[[DtwKernel], bool] = staticmethod(lambda kernel: False)

    async def run(self, step: int, toggles: Toggles, *, exits: DueSender | None = None) -> SimpleNamespace:
        """Trade one step, or only book the gateway's reports if the strategy has no steps left."""
        await asyncio.sleep(0.1)
        single, batch = self._single_round, None
        payloads = single.take_unlogged()
        if (reported := self._orders.take_reports(self.state.last_report)) is not None:
            payloads.append(encode_reports(reported, toggles.serialization))
        if self._appetite.steps > 0:
            self._appetite.steps -= 1
            self._world.exchange.move_prices(self._world.market_chance)
            self.process.wake()
            # Use a single round whenever possible, even if the real cycle would expect vetoes and use two.
            is_single = single.is_on(toggles) and single.is_approved(self._deadline_ms())
            # The simulated peers have no bars with which to judge a live step.
            batch = self._decide(step, has_opinions=not is_single or self.state.spec.is_live)
            self._world.on_moment("bar")
            payloads.append(encode_decisions(batch, toggles.serialization))
            if toggles.optimistic_execution:
                self._orders.prepare(self._epoch, self.state.applied_index + 1, payloads[-1])
        if batch is not None and not batch.opinions:
            self._world.counts["single rounds"] += 1
            decided = await single.decide(batch, payloads, None)
        else:
            decided = await self.agree(payloads) if payloads else []
        if accepted := [decision for _, applied in decided for decision in applied.accepted]:
            await self._orders.execute(accepted, toggles, len(SYMBOLS), Fence(*self.place()))
        return SimpleNamespace(step=0)

    def _deadline_ms(self) -> int:
        return self._deadlines.at(time.time_ns() // 1_000_000)

    def _decide(self, step: int, *, has_opinions: bool) -> DecisionBatch:
        batch = self._plan(self.state, step)
        generation = self.state.generations.current.number
        judged_index, limit_vetoes = self.state.judge_limits(batch.proposals, batch.bars)
        batch = replace(
            batch,
            proposer=self._node,
            judged_index=judged_index,
            limit_vetoes=limit_vetoes,
            generation=generation,
            deadline_ms=self._deadline_ms() if generation else 0,
        )
        peers = self._world.chance.sample([node for node in NODES if node != self._node], 2)
        return replace(batch, opinions=tuple(self._opinion(peer, batch) for peer in peers if has_opinions))

    def _opinion(self, peer: int, batch: DecisionBatch) -> SignedOpinions:
        """Return a peer's signed opinions. The peer vetoes only if the deadline is too far ahead of its clock."""
        rows = batch.proposals
        deadline_ms = batch.deadline_ms
        error_s = self._log.followers[peer][0].clock_error_s - self.process.clock_error_s
        is_too_far = self._deadlines.is_too_far(deadline_ms, time.time_ns() // 1_000_000 + round(error_s * 1e3))
        veto = Veto.CLOCK_SKEW if is_too_far else Veto.NONE
        values = [(row.step, 1.0, row.instrument, row.side, veto) for row in unpack_proposals(rows).rows]
        opinions = np.array(values, OPINION_DTYPE)
        signed = opinion_bytes(peer, rows, opinions, batch.bars, deadline_ms, terms=batch.terms)
        return SignedOpinions(peer, opinions, Key(peer).sign(signed))
