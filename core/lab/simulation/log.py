"""Stands in for consensus: one ordered log with delays, changes of leader, and nodes that lag behind.

`net.simulation` checks that the real protocols give these guarantees. Entries carry certificates that the gateway's
guard verifies, and they are applied by the real state machine.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from core.lab.simulation.exchange import PRICE
from core.lab.simulation.scheduler import Process
from core.lab.simulation.world import NODES, Key, World
from core.model.orders.reports import TRANSFER
from core.model.records import OrderState
from core.model.state.entries import REPORT_STATES, Applied, LateOpinions, PayloadKind, payload_kind
from core.model.state.generations import Candidacy
from core.model.state.signed_changes import MODE_OF, LimitsChange, TradingState
from core.session.genesis import genesis_state
from net.consensus.certificate import GENESIS_DIGEST, entry_digest, signed_bytes
from net.consensus.epoch import first_epoch
from net.consensus.payload_batch import encode_payloads
from net.messages import Certificate, Committed, Entry, EntryKind, Mode, Phase

SIGNERS: Final = NODES[:3]


class OrderedLog:
    """A simulated consensus log that commits the leaders' proposals and reports their effects to the judge."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.state = state = genesis_state(world.settings, world.spec, world.roster)
        """The state after the newest entry. The nodes' own states may lag behind it."""
        self.epoch = first_epoch(MODE_OF[state.toggles.consensus], 0, state.membership, state.rules)
        self.leader, self.term = 0, 1
        self.delay_s = 0.0
        """Extra delay added to each commit."""
        self.followers: list[tuple[Process, Callable[[Committed], None], Callable[[int, int], None]]] = []
        """Each node's process, and its callbacks for an entry and for a new leader with its term."""
        self.observers: list[Callable[[Applied], None]] = []
        """Receive the effects of each payload as soon as its entry is committed."""
        self.appointments: list[Candidacy] = []
        """The gateways' candidacies that led to an appointment, oldest first."""
        self._held: list[list[bytes]] | None = None
        self._digest = GENESIS_DIGEST
        self._commit_s = 0.0
        self._arrival_s: dict[Process, float] = {}

    def propose(self, term: int, payloads: list[bytes]) -> None:
        """Commit payloads as one entry after a delay, unless a later leader discards them."""
        world = self._world
        if self._held is not None and payload_kind(payloads[0]) is not PayloadKind.APPOINTMENT:
            self._held.append(payloads)
            return
        now_s = world.scheduler.now_s
        self._commit_s = max(self._commit_s + 1e-6, now_s + 0.002 + 0.01 * world.noise.random() + self.delay_s)
        if term == self.term:
            world.scheduler.world.after(self._commit_s - now_s, self._commit, term, payloads)

    def hold(self) -> None:
        """Hold back all other proposals until the next appointment of a gateway has been committed."""
        self._held = self._held or []

    def release(self) -> None:
        """Commit what `hold` has held back."""
        held, self._held = self._held or [], None
        for payloads in held:
            self.propose(self.term, payloads)

    def elect(self, leader: int) -> None:
        self.leader, self.term = leader, self.term + 1
        for process, _, on_leader in self.followers:
            self._tell(process, on_leader, leader, self.term)

    def _commit(self, term: int, payloads: list[bytes]) -> None:
        if term != self.term and self._world.chance.random() < 0.5:
            return
        if len(payloads) == 1:
            self._append(EntryKind.DATA, payloads[0])
        else:
            self._append(EntryKind.BATCH, encode_payloads(payloads))

    def _append(self, kind: EntryKind, payload: bytes) -> None:
        epoch, index, parent = self.epoch, self.state.applied_index + 1, self._digest
        entry = Entry(index, self.term, kind, payload)
        digest = self._digest = entry_digest(parent, entry)
        signers = SIGNERS if epoch.mode is Mode.BFT else ()  # in Raft the leader signs when it sends the entry on
        vote = signed_bytes(epoch.context, Phase.FINALIZE, self.term, index, digest)
        place = (epoch.mode, epoch.number, epoch.context, Phase.FINALIZE, self.term, index, parent, digest)
        certificate = Certificate(*place, signers, tuple(Key(node).sign(vote) for node in signers))
        committed = Committed(epoch.number, entry, certificate)
        was_halted, active = self.state.trading is TradingState.HALTED, self.state.generations.current
        for _, applied in self.state.apply(committed).parts:
            self._observe(index, applied, was_halted)
            for observer in self.observers:
                observer(applied)
        if (current := self.state.generations.current) is not active:
            self._world.note(f"entry {index} appoints gateway {current.gateway} as generation {current.number}")
            self._world.counts["takeovers"] += active.number > 0
            self._world.counts["takeovers by another gateway"] += current.gateway != active.gateway
            self._world.counts["orders inherited"] += len(self.state.open_decisions)
            self._world.on_moment("appointment")
            self.release()
        for process, on_entry, _ in self.followers:
            self._tell(process, on_entry, committed)

    def _observe(self, index: int, applied: Applied, was_halted: bool) -> None:
        world = self._world
        if applied.problem and not isinstance(applied.payload, Candidacy):
            world.note(f"entry {index} changes nothing: {applied.problem}")
        elif isinstance(applied.payload, Candidacy) and not applied.problem:
            if applied.payload in self.appointments:
                world.judge.fail(f"takeover forced: entry {index} appoints a gateway by an offer that was used before")
            self.appointments.append(applied.payload)
        elif isinstance(applied.payload, LimitsChange):
            world.judge.limit_changed(applied.payload.limits.position_notional_max // PRICE)
        for order in applied.accepted:
            name = order.client_order_id
            world.note(f"entry {index} decides {name}: {order.side * order.quantity:+} of {order.instrument}")
            world.judge.decided(name, order.instrument, order.side, order.quantity, order.deadline_ms)
            world.judge.proposed(name, (order.batch().proposer, order.step, order.deadline_ms, order.instrument))
            halt = self.state.trading_change
            is_allowed_stop = order.trigger_ticks and not (halt is not None and halt.cancels_stops)
            if was_halted and not is_allowed_stop:
                world.judge.fail(f"kill switch ignored: {name} was decided while trading was halted")
            world.on_moment("decision")
        if isinstance(applied.payload, LateOpinions) and applied.payload.is_recalled:
            world.counts["opinions gathered again"] += 1
        vetoed = {order.client_order_id for order, _ in applied.vetoed}
        world.counts["orders vetoed after the commit"] += len(vetoed)
        for *_, reported, state in applied.reports:
            world.judge.has_transfers |= reported.decode() == TRANSFER
            if REPORT_STATES[state] is OrderState.DENIED and reported.decode() not in vetoed:
                world.judge.denied(reported.decode())
        for fill in applied.fills:
            world.note(f"entry {index} books trade {fill.trade_id} of {fill.client_order_id}")
            world.judge.booked(fill.client_order_id, fill.trade_id, fill.quantity)

    def _tell(self, process: Process, callback: Callable[..., None], *arguments: object) -> None:
        now_s = self._world.scheduler.now_s
        arrival_s = max(self._arrival_s.get(process, 0.0) + 1e-6, now_s + 0.005 * self._world.noise.random())
        self._arrival_s[process] = arrival_s
        process.after(arrival_s - now_s, callback, *arguments)
