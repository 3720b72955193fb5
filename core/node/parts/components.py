"""Released classes, with constructors that take everything that a node has to give them.

A released constructor gains no parameters, so each class here adds a constructor and nothing else. The behaviour is in
the base classes.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.model.records import Severity
from core.node.execution import OrderFlow
from core.node.faults import FaultyWire
from core.node.http_pages import ControlPages, load_or_create_token
from core.node.leadership.resignation import ResignationPolicy
from core.node.live_prices import LivePrices
from core.node.members.following import NodeMembers
from core.node.observer import ConsensusObserver
from core.node.optimistic.single_round import SingleRound
from core.node.optimistic.verified_opinions import VerifiedOpinions
from core.node.optimistic.vote_gate import VoteGate
from core.node.orders.condition_boundary import ConditionBoundary
from core.node.orders.fill_timer import FillTimer
from core.node.parts.lasting_risk import LastingRisk
from core.node.parts.market import ExchangeAccess
from core.node.plans.bases import RecentBases
from core.node.prices import Prices
from core.node.rounds.sampler import RoundSampler
from core.node.rounds.sources import SampledEndpoint
from core.node.signals.keeper import SignalKeeper
from core.node.telemetry import NodeReporter, NodeTelemetry
from core.node.watch.watcher import LeaderWatch
from core.runtime.endpoints import transport_settings
from core.runtime.session import GATEWAY_ID, Session
from core.runtime.session.takeover import read_opening
from core.runtime.settings import Settings
from core.runtime.waiting import wait_until
from core.state.deadlines import deadlines_of
from core.state.machine import SwarmState
from core.strategy.explain.facts import ExplainingTrader
from core.tracing.causes.flight_recorder import FLIGHT_RECORDER
from core.tracing.order_latency import OrderLatency
from core.tracing.tracer import CycleTracer
from net.identity import Identity, Roster
from net.messages import Committed, Message
from net.transport.endpoint import Endpoint
from net.transport.http import Answerer, PlainHttpServer
from net.transport.settings import PeerEvent

LAST_FILLS_S = 1.0


@dataclass(frozen=True, slots=True, kw_only=True)
class EndpointCallbacks:
    """The functions that a node's endpoint calls. `Endpoint` describes each of them."""

    on_message: Callable[[int, Message], None]
    on_peer: Callable[[PeerEvent], None]
    early_message: Callable[[int], Message | None]
    http_answer: Answerer
    record_activity: Callable[[tuple[int, int, int]], None]


class NodeEndpoint(SampledEndpoint):
    """An endpoint that also serves HTTP/3, sends 0-RTT data and reports to the flight recorder."""

    def __init__(
        self,
        *,
        identity: Identity,
        roster: Roster,
        listen: tuple[str, int],
        settings: Settings,
        tracer: CycleTracer,
        tickets: Path,
        callbacks: EndpointCallbacks,
        rounds: RoundSampler,
    ) -> None:
        super().__init__(
            identity=identity,
            roster=roster,
            listen=listen,
            settings=transport_settings(settings),
            on_message=callbacks.on_message,
            on_peer=callbacks.on_peer,
            instrument=tracer,
            tickets=tickets,
            rounds=rounds,
        )
        self.early_message = callbacks.early_message
        self.http_answer = callbacks.http_answer
        self.record_activity = callbacks.record_activity
        self.trace(FLIGHT_RECORDER)


class NodeTrader(ExplainingTrader):
    """A trader that runs the session's strategies, keeps its steps, and uses the exchange's clock on a live market."""

    def __init__(
        self,
        *,
        session: Session,
        settings: Settings,
        data: MarketData,
        exchange: ExchangeAccess | None,
        state: SwarmState,
        folder: Path,
        endpoint: Endpoint,
        event: Callable[[Severity, str], None],
    ) -> None:
        super().__init__(
            settings=settings, data=data, state=state, folder=folder, event=event, strategies=session.strategies()
        )
        if exchange is not None:
            self.clock_ns = exchange.source.clock.now_ns
            self._planner.risk = LastingRisk(self._planner.risk.limits, folder / "day.json", event)
        opening = read_opening(session)
        if opening.day_ns:
            self._planner.risk.open_day(
                opening.day_ns, lap=0, equity=opening.day_equity_quanta, paid_in=state.portfolio.starting_cash
            )
        self.signals = SignalKeeper(
            node=endpoint.identity.id,
            settings=settings,
            data=data,
            state=state,
            folder=folder,
            wire=endpoint,
            event=event,
        )

    def propose(self, tracer: CycleTracer) -> NDArray[np.void]:
        proposals = super().propose(tracer)
        self.signals.on_plan(self.step_facts)
        return proposals


class NodeOpinions(VerifiedOpinions):
    """Opinions of the log's voters. In lockstep a peer can judge a step again, with the same result."""

    def __init__(
        self,
        *,
        identity: Identity,
        settings: Settings,
        state: SwarmState,
        wire: FaultyWire,
        judge: Callable[[int, NDArray[np.void], int], NDArray[np.void] | None],
        clock_ns: Callable[[], int],
        is_lockstep: bool,
    ) -> None:
        super().__init__(
            node=identity.id,
            state=state,
            wire=wire,
            sign=identity.sign,
            judge=judge,
            clock_ns=clock_ns,
            deadlines=deadlines_of(settings, len(state.spec.instruments)),
        )
        self.judges_again = is_lockstep


class NodeOrders(OrderFlow):
    """An order flow that logs refusals, and times orders to their fills and, on a live market, from their bars."""

    def __init__(
        self,
        *,
        endpoint: Endpoint,
        tracer: CycleTracer,
        certify: Callable[[Committed], Committed],
        single_round: SingleRound,
        prices: Prices,
        telemetry: NodeTelemetry,
        lifetime_ms: int,
    ) -> None:
        super().__init__(
            wire=endpoint,
            gateway_id=GATEWAY_ID,
            tracer=tracer,
            certify=certify,
            on_refused=lambda reason: telemetry.event(Severity.ERROR, f"the gateway refused orders: {reason}"),
            single_round=single_round,
        )
        self.fills: FillTimer = FillTimer(telemetry.add_cycle, lifetime_ms=lifetime_ms, is_live=prices.is_live)
        if isinstance(prices, LivePrices):
            self.latency = OrderLatency(prices.source.clock, self.fills.add_cycle)

    async def publish_held_records(self) -> None:
        """Publish the cycle records that wait for their orders, after giving those `LAST_FILLS_S` to end."""
        if self.latency is not None:
            self.latency.release()
        await wait_until(lambda: not self.fills.holds_records, LAST_FILLS_S)
        self.fills.give_up_all()


class NodeObserver(ConsensusObserver):
    """An observer that also keeps the roster, the resignation policy and the orders' timing up to date with the log."""

    def __init__(
        self,
        *,
        members: NodeMembers,
        resignation: ResignationPolicy,
        boundary: ConditionBoundary,
        watch: LeaderWatch,
        gate: VoteGate,
        rounds: RoundSampler,
        signals: SignalKeeper,
        bases: RecentBases,
        **observer_arguments: Any,
    ) -> None:
        super().__init__(**observer_arguments)
        self.on_members = members.follow_log
        self.followers += [bases, resignation, watch, gate, boundary, rounds]
        self.displays.followers.append(signals)


class NodePages(ControlPages):
    """The HTTP pages, with their plain HTTP server and the orders' latency."""

    def __init__(
        self,
        *,
        session: Session,
        endpoint: Endpoint,
        reporter: NodeReporter,
        telemetry: NodeTelemetry,
        orders: NodeOrders,
    ) -> None:
        token = load_or_create_token(session.http_token_file)
        super().__init__(token=token, endpoint=endpoint, report=reporter.report, events=telemetry.events)
        self.server = PlainHttpServer(self.answer)
        self.latency = orders.latency
        self.fills = orders.fills
        self.unanswered = lambda: self.server.unanswered
