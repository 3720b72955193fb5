"""Passes each message and link event that a node receives to the component that handles it."""

from __future__ import annotations

from dataclasses import dataclass, field

from core.market.live.quiet_period import QUIET
from core.model.messages import Control, OrderKind, application
from core.model.records import Severity
from core.model.state.order_messages import ConditionApplied
from core.node.agreement import Agreement
from core.node.checkpoint import NodeCheckpoint
from core.node.condition_check import ConditionCheck
from core.node.context import NodeContext
from core.node.faults import FaultyWire
from core.node.fits.coordinator import FitCoordinator
from core.node.gateways.links import GatewayLinks
from core.node.gossip import NodeGossip
from core.node.judge import Judge
from core.node.members.backfill import HistoryBackfill
from core.node.members.following import NodeMembers
from core.node.observer import ConsensusObserver
from core.node.operators import ControlClaims, OperatorCommands
from core.node.opinions import OpinionKind
from core.node.reporting.rounds.sampler import RoundSampler
from core.node.reporting.signals.keeper import SignalKeeper
from core.node.telemetry import NodeTelemetry
from core.session.endpoints import peer_name, refusal
from core.session.hosts.service import MemberService
from core.session.store import GATEWAY_ID, OPERATOR_ID, is_gateway
from core.timing.causes.chosen_cycles import ChosenCycles
from net.messages import Application, Channel, GossipDelta, GossipDigest, Message, RequestVote
from net.transport.resting import RestingEndpoint
from net.transport.settings import PeerEvent, PeerEventKind, is_refusal

_POLLED = frozenset({Control.CHART, Control.ORDER, Control.DENIED, Control.PROCESS})
"""Requests that an open screen repeats. They change nothing, so they do not end a node's rest."""


@dataclass(slots=True, kw_only=True)
class MessageRouter:
    """Routes by the sender's role, which its id shows: nodes have the lowest ids, then gateways, then operators."""

    context: NodeContext
    endpoint: RestingEndpoint
    faults: FaultyWire
    telemetry: NodeTelemetry
    agreement: Agreement
    observer: ConsensusObserver
    judge: Judge
    fits: FitCoordinator
    gossip: NodeGossip
    members: NodeMembers
    backfill: HistoryBackfill
    checkpoint: NodeCheckpoint
    gateways: GatewayLinks
    condition: ConditionCheck
    operators: OperatorCommands
    claims: ControlClaims
    service: MemberService
    chosen: ChosenCycles
    rounds: RoundSampler
    signals: SignalKeeper
    _admits_votes: bool = field(default=False, init=False)
    _early_request: tuple[int, RequestVote] | None = field(default=None, init=False)
    """The latest request for a vote that came before this node had joined consensus, with its sender."""

    def admit_votes(self) -> None:
        """Start passing on consensus messages and opinions, because this node has now joined consensus."""
        self._admits_votes = True
        # Node 0 campaigns as soon as it has joined. If that request were lost, any node could become the first leader.
        if self._early_request is not None:
            self.agreement.shell.deliver(*self._early_request)

    def on_message(self, sender: int, message: Message) -> None:
        if sender < GATEWAY_ID:
            if self.faults.hears:
                self.rounds.received(sender, message)
                self._from_node(sender, message)
        elif not isinstance(message, Application):
            return
        elif is_gateway(sender) and message.channel is Channel.ORDER:
            self._from_gateway(sender, message)
        elif sender >= OPERATOR_ID:
            self._from_operator(sender, message)

    def _from_node(self, sender: int, message: Message) -> None:
        if isinstance(message, GossipDigest | GossipDelta):
            self.gossip.deliver(sender, message)
        elif not isinstance(message, Application):
            if self._admits_votes:
                self.agreement.shell.deliver(sender, message)
            elif isinstance(message, RequestVote):
                self._early_request = (sender, message)
        elif message.channel is Channel.OPINION:
            if message.kind == OpinionKind.FIT:
                self.fits.receive(sender, message)
            elif self._admits_votes:  # an opinion counts as a vote
                self.judge.deliver(sender, message)
        elif message.channel is Channel.CONTROL:
            self._control_from_node(sender, message)

    def _control_from_node(self, sender: int, message: Application) -> None:
        if message.kind in (Control.DISK, Control.KNOWN_DISK):
            self.members.disks.deliver(sender, message)
        elif message.kind in (Control.HISTORY_WANTED, Control.HISTORY):
            self.backfill.deliver(sender, message)
        elif message.kind == Control.GATEWAY_LOST:
            self.endpoint.suspect(self.gateways.active)
            QUIET.rouse()
        else:
            response = self.checkpoint.answer(message)
            if response is not None:
                self.endpoint.send(sender, response)

    def _from_gateway(self, sender: int, message: Application) -> None:
        # A response to polling does not end the quiet period, but a commit that follows from it does.
        if message.kind not in (OrderKind.REPORTS, OrderKind.EXIT_PRICES, OrderKind.AUDIT):
            QUIET.rouse()
        if message.kind == OrderKind.CONDITION:
            self.condition.receive(sender, ConditionApplied.decode(message.body))
        else:
            self.gateways.deliver(sender, message)

    def _from_operator(self, sender: int, message: Application) -> None:
        if message.channel is Channel.TELEMETRY:
            self.telemetry.deliver(sender, message)
        elif message.channel is not Channel.CONTROL:
            return
        elif message.kind == Control.EVIDENCE:
            self.endpoint.send(sender, self.chosen.response(message))
        elif message.kind == Control.ROUNDS:
            self.endpoint.send(sender, self.rounds.response(message))
        elif message.kind == Control.SIGNALS:
            self.context.tasks.spawn(self.signals.respond(sender, message))
        elif not self.service.take(sender, message):
            if message.kind not in _POLLED:
                QUIET.rouse()
            self.context.tasks.spawn(self.operators.answer(sender, message))

    def on_peer(self, event: PeerEvent) -> None:
        if is_refusal(event):
            self.context.events.add(Severity.WARNING, refusal(event, self.endpoint.roster))
        elif event.peer is None:
            return
        elif event.kind is PeerEventKind.CONNECTED:
            self._on_connected(event.peer)
        elif event.kind is PeerEventKind.DISCONNECTED:
            self._on_disconnected(event.peer, event.reason)

    def _on_connected(self, peer: int) -> None:
        if is_gateway(peer):
            self.gateways.connected(peer)
            self.observer.updates.tell_members()
            self.observer.updates.tell_changes()
        elif peer < GATEWAY_ID:
            self.members.disks.announce(peer)
            self.fits.connected()

    def _on_disconnected(self, peer: int, reason: str) -> None:
        self.fits.disconnected(peer)
        if is_gateway(peer):
            self.gateways.lost(peer)
            if peer == self.gateways.active and QUIET.has_long_bars and self.agreement.leads():
                self._report_lost_gateway()
        if peer >= OPERATOR_ID:
            self.telemetry.unsubscribe(peer)
            self.signals.unsubscribe(peer)
            self.claims.gone(peer)
            self.service.disconnected(peer)
        elif peer < GATEWAY_ID and peer not in self.agreement.epoch.membership.nodes:
            self.context.events.add(Severity.INFO, f"{peer_name(peer)}, which is not a member, has disconnected")
        else:
            self.context.events.add(Severity.WARNING, f"lost {peer_name(peer)}: {reason}")

    def _report_lost_gateway(self) -> None:
        """Alert the resting followers, because a restarted gateway can trade only once f + 1 voters have dialled it."""
        for link in self.endpoint.links(below=GATEWAY_ID):
            self.endpoint.send(link.peer, application(Channel.CONTROL, Control.GATEWAY_LOST))
