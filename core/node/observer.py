"""A node's reactions to its replica: apply and store decided entries, take over as leader, and notify the gateway."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from core.model.messages import OrderKind, application
from core.model.node_status import mode_name
from core.model.proposals import Veto
from core.model.records import Severity
from core.model.toggles import LinkToggles
from core.node.accusations import Accusations
from core.node.agreement import PendingCommits
from core.node.chart import ChartHistory
from core.node.checkpoint import NodeCheckpoint
from core.node.decisions import DeniedDecisions
from core.node.execution import OrderFlow
from core.node.gateways.links import GatewayLinks
from core.node.gossip import NodeGossip
from core.node.leader import Leader
from core.node.lockstep.log_progress import LogProgress
from core.node.operators import limits_text, parameters_text
from core.node.opinions import Opinions
from core.node.prices import Prices
from core.node.results import NodeResults
from core.runtime.process_care import end_process
from core.state.entries import (
    Applied,
    DecisionBatch,
    LateOpinions,
    encode_limits_change,
    encode_trading_change,
    payload_kind,
)
from core.state.machine import SwarmState
from core.state.order_messages import Members, OperatorChange
from core.state.signed_changes import (
    CONSENSUS_OF,
    MODE_OF,
    LimitsChange,
    ParametersChange,
    ToggleChange,
    TradingChange,
    TradingState,
)
from core.strategy.trader import Trader
from net.consensus.epoch import SwitchOrder
from net.consensus.membership import Membership, encode_membership
from net.consensus.replica.checkpoint import STATE_BYTES_MAX
from net.consensus.replica.core import Replica
from net.messages import ENDS_EPOCH, Application, Channel, Committed, CommittedEntries, Mode
from net.storage.records import encode_record
from net.transport.endpoint import Endpoint
from net.wire.codec import encode
from net.wire.kinds import CodecKind


class ConsensusObserver:
    """Receives the replica's events and updates the node's components (`net.consensus.replica.shell.Observer`)."""

    def __init__(
        self,
        node: int,
        state: SwarmState,
        replica: Replica,
        endpoint: Endpoint,
        trader: Trader,
        checkpoint: NodeCheckpoint,
        gossip: NodeGossip,
        opinions: Opinions,
        orders: OrderFlow,
        pending: PendingCommits,
        leader: Leader,
        accusations: Accusations,
        certify: Callable[[Committed], Committed],
        event: Callable[[Severity, str], None],
        chart: ChartHistory,
        prices: Prices | None = None,
        results: NodeResults | None = None,
        gateways: GatewayLinks | None = None,
    ) -> None:
        """`certify` is the same as in `OrderFlow`."""
        self._prices = prices or Prices(state)
        self._results = results
        self._gateways = gateways
        self._node = node
        self._state = state
        self._replica = replica
        self._endpoint = endpoint
        self._trader = trader
        self._checkpoint = checkpoint
        self._sought: set[int] = set()
        """Nodes that `dial_everybody` dialled, which may not be members."""
        self._gossip = gossip
        self._opinions = opinions
        self._orders = orders
        self._pending = pending
        self._leader = leader
        self._accusations = accusations
        self._certify = certify
        self._event = event
        self._chart = chart
        self.on_applied: Callable[[Applied], None] = lambda applied: None
        """Called for each newly committed entry, but not for those recovered from the log."""
        self.on_members: Callable[[], None] = lambda: None
        """Called whenever the membership may have changed, before any other reaction."""
        self._operators_entries: dict[type, Committed] = {}
        self.progress = LogProgress(state)
        self.denials: Counter[int] = Counter()
        """How often each `Veto` denied a decision."""
        self.denied = DeniedDecisions(state.spec)

    def apply_toggles(self) -> None:
        """Apply the network toggles to this node's links, and send them to the gateways."""
        LinkToggles.of(self._state.toggles).apply(self._endpoint)
        self._tell_toggles()

    def _tell_toggles(self) -> None:
        body = LinkToggles.of(self._state.toggles).to_dict()
        self._tell_gateways(application(Channel.ORDER, OrderKind.TOGGLES, body))

    def committed(self, entry: Committed, denied: bool, recovered: bool) -> None:
        order = self._state.switch_order
        applied = self._state.apply(entry, denied)
        self._checkpoint.history.applied(self._state, applied)
        if self._gateways is not None:
            self._gateways.follow_log(entry.epoch)
        self._gossip.applied()
        if self._results is not None:
            self._results.applied(applied)
        self._chart.applied()
        for at, (_, part) in enumerate(applied.parts):
            if isinstance(part.payload, LateOpinions):
                self.denied.opinions_logged(part.payload)
            elif part.denied:
                self._note_denials(part, (entry.entry.index, at))
        if applied.problem:
            self._event(Severity.WARNING, f"log entry {entry.entry.index} changed nothing: {applied.problem}")
        if applied.accepted and not recovered:
            self._trader.accepted(len(applied.accepted), applied.accepted[0].step)
        if applied.closed_trades:
            self._trader.remember(applied.closed_trades)
        if applied.strays and not recovered:
            text = f"{len(applied.strays)} fills of orders that the swarm did not decide or had closed"
            what = f"{text} ({', '.join(applied.strays[:3])}…)"
            self._event(
                Severity.ERROR, f"{what}: the gateway's position differs from the swarm's; run `tradetui verify`"
            )
        if recovered:
            return
        self.on_applied(applied)
        if applied.vetoes:
            self._prices.decided(leads=self._leader.leads)
        if order is not None and entry.entry.kind in ENDS_EPOCH and not denied:
            self._say_what_became_of(order)
        for payload, part in applied.parts:
            if isinstance(part.payload, ToggleChange):
                self.apply_toggles()
            if isinstance(part.payload, TradingChange | LimitsChange) and not part.problem:
                self._operator_changed(entry, part.payload)
            if isinstance(part.payload, ParametersChange) and not part.problem:
                text = f"new strategy parameters from log entry {entry.entry.index}: {parameters_text(self._state)}"
                self._event(Severity.INFO, text)
            self._pending.committed(payload, (entry, part))
        self.progress.advanced()

    def _note_denials(self, part: Applied, place: tuple[int, int]) -> None:
        self.denials.update(veto for veto in filter(None, part.vetoes) if veto != Veto.DUPLICATE)
        self.denials.update(veto for _, veto in part.vetoed)
        if isinstance(part.payload, DecisionBatch):
            self.denied.applied(part.payload, part.vetoes, place)
        self.denied.vetoed(part.vetoed)

    def _say_what_became_of(self, order: SwitchOrder) -> None:
        """Warn if a new epoch began without the consensus switch that `order` requested."""
        running = self._state.toggles.consensus
        if MODE_OF[running] is not order.mode and self._leader.leads:
            wanted = CONSENSUS_OF[order.mode]
            text = (
                f"consensus stays {running}: another epoch began before it could become {wanted}; request the switch "
                "again"
            )
            self._event(Severity.WARNING, text)

    def _operator_changed(self, entry: Committed, change: TradingChange | LimitsChange) -> None:
        state = self._state
        if isinstance(change, LimitsChange):
            self._event(
                Severity.WARNING, f"new trading limits from log entry {entry.entry.index}: {limits_text(state)}"
            )
        else:
            severity = Severity.INFO if state.trading is TradingState.ACTIVE else Severity.WARNING
            self._event(
                severity, f"trading is {state.trading} from log entry {entry.entry.index}: {state.trading_reason}"
            )
        self._operators_entries[type(change)] = entry
        self.tell_operators_words()

    def tell_operators_words(self) -> None:
        """Send the latest changes of the trading state and the limits to the gateways.

        A gateway accepts a change with its certificate from any node, though a Raft certificate needs the leader's
        signature. It also accepts a change that f + 1 voters report as applied, because a snapshot contains no
        certificate and the leader may die.
        """
        for word in self._operators_words():
            self._tell_gateways(OperatorChange(applied=word).message())
        for entry in self._operators_entries.values():
            raft = entry.certificate.mode is not Mode.BFT
            if raft and self._replica.leader != self._node:
                continue
            proof = CommittedEntries(entry.epoch, entry.entry.index, (self._certify(entry) if raft else entry,))
            self._tell_gateways(OperatorChange(proof=encode(proof, CodecKind.CAPNP)).message())

    def _operators_words(self) -> list[bytes]:
        """Return the changes of the trading state and the limits that are in force, encoded as log payloads."""
        trading, limits = self._state.trading_change, self._state.limits_change
        words = [] if trading is None else [encode_trading_change(trading)]
        return words if limits is None else [*words, encode_limits_change(limits)]

    def checkpoint(self, index: int) -> bytes:
        """Return the serialised state after entry `index`, which must be the last applied entry."""
        self._trader.learn()
        state = self._checkpoint.take(index)
        if self._results is not None:
            self._results.save()
        if len(state) > STATE_BYTES_MAX:
            text = (
                f"the log cannot be compacted: the state takes {len(state):,} bytes, but a checkpoint holds at most "
                f"{STATE_BYTES_MAX:,}"
            )
            self._event(Severity.ERROR, text)
        return state

    def restore(self, index: int, state: bytes) -> None:
        """Restore the state from a snapshot, and fail all pending waits, since the snapshot may cover their entries."""
        self.on_members()
        self._checkpoint.restore(index, state)
        if self._results is not None:
            self._results.restore()
        self.progress.advanced()
        if self._gateways is not None:
            self._gateways.follow_log(None)
        self._gossip.forget_hashes()
        self.stop_leading()
        self._prices.restored()
        self._orders.gateway_lost(f"the state was restored at entry {index}")
        self.apply_toggles()
        self.tell_operators_words()
        self._event(Severity.INFO, f"this node's state was restored from the snapshot at entry {index:,}")

    def leader_changed(self, leader: int | None, term: int) -> None:
        if leader == self._node:
            mode = self._replica.mode
            # A restarted Byzantine leader has given up its view, and another node may have been leading for long.
            if mode is not Mode.BFT or not self._replica.log.byzantine.state.nullified:
                self._event(Severity.INFO, f"this node is the leader in term {term} (consensus mode {mode_name(mode)})")
            self.tell_operators_words()
            self._leader.start()
        else:
            self.stop_leading()

    def epoch_started(self, epoch: int, mode: Mode, base_index: int, membership: Membership) -> None:
        self.on_members()
        voters = ", ".join(map(str, membership.voters))
        self._event(
            Severity.INFO,
            f"epoch {epoch} begins: {mode_name(mode)} consensus from log index {base_index + 1}, voters {voters}",
        )
        self._opinions.set_voters(self._state.membership.voters, self._state.opinion_quorum)
        self._gossip.set_members(membership.keys)
        for peer in self.peers():
            self._endpoint.dial(peer)
        if self._node not in membership.nodes:
            self.dial_everybody()
        else:
            for stranger in self._sought.difference(membership.nodes):
                self._endpoint.stop_dialling(stranger)
            self._sought.clear()
        self.tell_members()

    def dial_everybody(self) -> None:
        """Dial every node in the roster, because all members that this node knows may have been replaced.

        Of two nodes, the one with the lower id dials (`net.transport.endpoint`), so this node cannot wait to be
        dialled.
        """
        for entry in self._endpoint.roster.of_role("node"):
            if entry.id != self._node and entry.address is not None:
                self._endpoint.dial(entry.id)
                self._sought.add(entry.id)

    def peers(self) -> tuple[int, ...]:
        """Return the other nodes of the current epoch."""
        return tuple(node for node in self._replica.membership.nodes if node != self._node)

    def tell_members(self) -> None:
        """Send the gateways the voters, the consensus mode and the log version of the current epoch.

        A gateway accepts them once f + 1 voters agree. If it was offline and knows none of the current voters, the
        operator's signed warrant vouches for them.
        """
        replica = self._replica
        membership = encode_membership(replica.membership)
        body = Members(replica.epoch, replica.mode, membership, replica.running_epoch.rules, self._state.last_report)
        if replica.log.warrant is not None:
            body.warrant = encode_record(replica.log.warrant)
        self._tell_gateways(body.message())
        self._tell_toggles()  # the gateway may be new, or may count other voters now
        if self._gateways is not None:
            self._gateways.announce()

    def _tell_gateways(self, message: Application) -> None:
        for gateway in self._state.generations.keys:
            self._endpoint.send(gateway, message)

    def evidence(self, culprit: int, reason: str, proof: bytes) -> None:
        if self._accusations.add(culprit, reason, proof):
            self._event(Severity.ERROR, f"evidence against node {culprit}: {reason}")

    def stranded(self, peer: int, index: int) -> None:
        text = (
            f"node {peer} sent a checkpoint of entry {index} with unknown signers: they are forged, or they"
            " joined while this node was offline; it cannot catch up until enough known voters are back"
        )
        self._event(Severity.WARNING, text)

    def failed(self, error: Exception) -> None:
        """End the process. Only the state on disk is reliable after a replica's failure, and a restart recovers it."""
        end_process(error)

    def refused(self, payload: bytes) -> None:
        """Fail the waiters of a payload that the voters rejected, with the reason."""
        what = payload_kind(payload).name.lower()
        epoch = self._replica.epoch
        reason = f"{what} refused by the voters of epoch {epoch}: outdated membership or invalid signature"
        self._pending.refused(payload, reason)

    def stop_leading(self) -> None:
        """Stop the leader's loop and fail its pending commits, which the next leader takes over."""
        self._pending.fail("another node became leader")
        self._leader.stop()
