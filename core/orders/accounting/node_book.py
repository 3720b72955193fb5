"""Replays one node's log as the node itself would, to compare it with the orders that were sent."""

from __future__ import annotations

import hashlib
import random
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from core.model.market.spec import MarketSpec
from core.model.orders import PREFIX, STOP_PREFIX, OrderRequest, client_order_id
from core.model.state.entries import OpenDecision
from core.model.state.hashing import HASH_EVERY_ENTRIES
from core.model.state.machine import SwarmState
from core.model.state.signed_changes import MODE_OF
from core.model.state.snapshot import restore_snapshot
from core.model.toggles import parse_toggles
from core.session.genesis import session_genesis
from core.session.order_history import EntryOrders, entry_orders
from core.session.store import Session
from core.session.store.market import market_spec
from net.consensus.certificate import unwrapped
from net.consensus.effects import Commit, RestoreState
from net.consensus.payload_batch import PayloadBatchError, payloads_of
from net.consensus.replica.core import Replica
from net.consensus.settings import ConsensusSettings
from net.identity import Identity
from net.messages import Entry
from net.storage.log import DurableLog
from net.storage.records import AppendRecord, BlockRecord, decode_record


@dataclass(frozen=True, slots=True)
class NodeBook:
    """One node's log, replayed on a fresh state or on its last checkpoint."""

    node: int
    base_index: int
    """Index of the checkpoint at which the log begins; 0 if the log is complete."""
    entries: dict[int, tuple[int, Entry]]
    """The epoch and entry at each committed index."""
    decisions: dict[str, OpenDecision]
    """The decisions that were open at the checkpoint or accepted after it, keyed by client order id."""
    state: SwarmState
    hashes: dict[int, bytes]
    """The state's hash after every `HASH_EVERY_ENTRIES`th entry and after the last one, keyed by index."""
    undecided: dict[tuple[int, int], tuple[Entry, ...]]
    """Entries that the log does not mark as decided, keyed by epoch and index. Competing blocks can share a key."""
    orders: tuple[EntryOrders, ...] = ()
    """The accepted decisions and applied order reports of each entry after the checkpoint."""

    def holds_undecided(self, request: OrderRequest) -> bool:
        """Return whether `request` comes from an entry that this log holds but does not mark as decided."""
        name = request.client_order_id
        if name.startswith(STOP_PREFIX):
            name = PREFIX + name.removeprefix(STOP_PREFIX)
        for entry in self.undecided.get((request.epoch, request.index), ()):
            try:
                digests = [hashlib.sha256(payload).digest() for payload in payloads_of(entry)]
            except PayloadBatchError:
                continue
            names = (client_order_id(request.epoch, request.index, request.position, digest) for digest in digests)
            if name in names:
                return True
        return False


class RecoveredLog:
    """A node's log, recovered exactly as the node would. Applying its entries, which `replay` does, costs far more."""

    def __init__(
        self, session: Session, node: int, log_file: Path | None = None, spec: MarketSpec | None = None
    ) -> None:
        """Read the log. Raises LogError.

        `log_file` is a copy to read instead of the node's own log; without it, the node must be stopped. `spec` saves
        loading the market again.
        """
        settings = session.settings()
        roster = session.first_roster()
        state = session_genesis(session, settings, spec or market_spec(session, settings))
        # Nothing that the replay signs is sent, and the node's key stays on its host.
        identity = Identity.generate(node)
        with DurableLog(log_file or session.folder(f"node-{node}") / "log", "none") as log:
            self._records = log.read_all()
        replica = Replica(
            node,
            state.membership.voter_keys,
            identity.sign,
            random.Random(0),
            records=self._records,
            mode=MODE_OF[parse_toggles(settings.toggles).consensus],
            leader_hint=0,
            settings=ConsensusSettings(first_rules=settings.rules, began_with_fast_path=settings.fast_path),
            critical=state.payload_is_critical,
            authorities={entry.id: entry.public_key for entry in roster.of_role("operator")},
        )
        self._effects = replica.start(0.0)
        self._node = node
        self._state = state
        self.base_index = 0
        """Index of the checkpoint at which the log begins; 0 if the log is complete."""
        self.last_index = 0
        """Index of the last committed entry."""
        for effect in self._effects:
            if isinstance(effect, RestoreState):
                self.base_index = self.last_index = effect.index
            elif isinstance(effect, Commit) and effect.entries:
                self.last_index = effect.entries[-1].entry.index

    def replay(self) -> NodeBook:
        """Apply the committed entries. Call this only once."""
        state = self._state
        hashes: dict[int, bytes] = {}
        orders: list[EntryOrders] = []
        decisions: dict[str, OpenDecision] = {}
        entries: dict[int, tuple[int, Entry]] = {}
        for effect in self._effects:
            if isinstance(effect, RestoreState):
                restore_snapshot(state, effect.state)
                decisions = dict(state.open_decisions)
            elif isinstance(effect, Commit):
                for committed in effect.entries:
                    generation = state.generations.current.number
                    applied = state.apply(committed, committed.entry.index in effect.denied)
                    orders += filter(None, [entry_orders(state, applied, generation)])
                    entries[committed.entry.index] = (committed.epoch, committed.entry)
                    if committed.entry.index % HASH_EVERY_ENTRIES == 0:
                        hashes[committed.entry.index] = state.state_hash()
                    decisions |= {decision.client_order_id: decision for decision in applied.accepted}
        hashes[state.applied_index] = state.state_hash()
        undecided = _undecided(self._records, state.applied_index)
        return NodeBook(self._node, self.base_index, entries, decisions, state, hashes, undecided, tuple(orders))


def replay_node(session: Session, node: int, log_file: Path | None = None) -> NodeBook:
    """Recover a node's log, or its copy `log_file`, and apply it. Raises LogError."""
    return RecoveredLog(session, node, log_file).replay()


def covering_logs(logs: Iterable[RecoveredLog]) -> list[RecoveredLog]:
    """Leave out each log whose committed entries are all in another log. Usually a single one remains."""
    kept: list[RecoveredLog] = []
    for log in sorted(logs, key=lambda each: (-each.last_index, each.base_index)):
        if not kept or log.base_index < kept[-1].base_index:
            kept.append(log)
    return kept


def _undecided(records: list[bytes], decided_index: int) -> dict[tuple[int, int], tuple[Entry, ...]]:
    """Replay the log's `records`, and return the entries left above `decided_index`, keyed by (epoch, index)."""
    found: dict[tuple[int, int], tuple[Entry, ...]] = {}
    for record in map(decode_record, records):
        if isinstance(record, AppendRecord):
            cut = [place for place in found if place[0] == record.epoch and place[1] >= record.first_index]
            for place in cut:
                del found[place]
            for entry in record.entries:
                if entry.index > decided_index:
                    found[record.epoch, entry.index] = (_without_witness(entry),)
        elif isinstance(record, BlockRecord) and not record.witness and record.entry.index > decided_index:
            place = (record.epoch, record.entry.index)
            found[place] = (*found.get(place, ()), record.entry)
    return found


def _without_witness(entry: Entry) -> Entry:
    """Return a critical entry of auto mode as the state machine would get it. Other entries are unchanged."""
    try:
        return unwrapped(entry)[0]
    except ValueError:
        return entry
