"""Sends the gateways what they cannot read in the log themselves: the members and the operators' changes."""

from __future__ import annotations

from dataclasses import dataclass, field

from core.model.messages import OrderKind, application
from core.model.state.entries import Applied, encode_limits_change, encode_trading_change
from core.model.state.order_messages import ConditionReport, Members, OperatorChange
from core.model.state.signed_changes import ConditionChange, LimitsChange, ToggleChange, TradingChange
from core.model.toggles import LinkToggles
from core.node.context import NodeContext
from core.node.followers import LogFollower
from core.node.gateways.links import GatewayLinks
from net.consensus.membership import encode_membership
from net.consensus.replica.core import Replica
from net.messages import Application, Channel, Committed, CommittedEntries, Mode
from net.storage.records import encode_record
from net.transport.endpoint import Endpoint
from net.wire.codec import encode
from net.wire.kinds import CodecKind


@dataclass(frozen=True, slots=True)
class GatewayUpdates(LogFollower):
    context: NodeContext
    replica: Replica
    endpoint: Endpoint
    links: GatewayLinks
    _changes: dict[type, Committed] = field(default_factory=dict, init=False)
    """The entries of the latest changes of the trading state and the limits."""

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        if recovered:
            return
        for _, part in applied.parts:
            if isinstance(part.payload, ToggleChange | ConditionChange):
                self.apply_toggles()
            elif isinstance(part.payload, TradingChange | LimitsChange) and not part.problem:
                self._changes[type(part.payload)] = entry
                self.tell_changes()

    def on_restore(self) -> None:
        self.apply_toggles()
        self.tell_changes()

    def apply_toggles(self) -> None:
        """Apply the network toggles and the injected condition to this node's links, and send them to the gateways."""
        LinkToggles.of(self.context.state.toggles).apply(self.endpoint)
        if self.context.state.injected.signed_ns:
            self.endpoint.inject(self.context.state.injected.condition.effect.link)
        self._tell_toggles()

    def _tell_toggles(self) -> None:
        self._send(application(Channel.ORDER, OrderKind.TOGGLES, LinkToggles.of(self.context.state.toggles).to_dict()))
        injected = self.context.state.injected
        if injected.signed_ns:
            self._send(ConditionReport(injected.condition, injected.signed_ns).message())

    def tell_changes(self) -> None:
        """Send the latest changes of the trading state and the limits to the gateways.

        Each change is sent in two forms. Its commit certificate convinces a gateway by itself, but in Raft mode only
        the leader can sign one. The bare change convinces a gateway once f + 1 voters have sent it, which covers a
        leader that died and a snapshot, which has no certificates.
        """
        if self.context.state.trading_change is not None:
            self._send(OperatorChange(applied=encode_trading_change(self.context.state.trading_change)).message())
        if self.context.state.limits_change is not None:
            self._send(OperatorChange(applied=encode_limits_change(self.context.state.limits_change)).message())
        for entry in self._changes.values():
            raft = entry.certificate.mode is not Mode.BFT
            if raft and self.replica.leader != self.context.node:
                continue
            proof = CommittedEntries(entry.epoch, entry.entry.index, (self.context.certify(entry) if raft else entry,))
            self._send(OperatorChange(proof=encode(proof, CodecKind.CAPNP)).message())

    def tell_members(self) -> None:
        """Send the gateways the voters, the consensus mode and the log version of the current epoch.

        A gateway accepts these once f + 1 voters agree. A gateway that was offline may know none of the current voters,
        so the message includes the operator's signed statement of who they are (`warrant`).
        """
        replica = self.replica
        membership = encode_membership(replica.membership)
        body = Members(
            replica.epoch, replica.mode, membership, replica.running_epoch.rules, self.context.state.last_report
        )
        if replica.log.warrant is not None:
            body.warrant = encode_record(replica.log.warrant)
        self._send(body.message())
        self._tell_toggles()  # the gateway may be new, or may count other voters now
        self.links.announce()

    def _send(self, message: Application) -> None:
        for gateway in self.context.state.generations.keys:
            self.endpoint.send(gateway, message)
