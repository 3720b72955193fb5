"""The log of a replica across epochs: what is decided, and which protocol orders what follows.

See `net.consensus.replica.core` for the invariants.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from random import Random

from net.consensus.certificate import GENESIS_DIGEST, Verifier, unwrapped
from net.consensus.epoch import Epoch, SwitchError, first_epoch, next_epoch, switched_epoch, with_fast_path
from net.consensus.membership import Membership, MembershipError, fast_path_possible
from net.consensus.payload_batch import contents_of
from net.consensus.raft.core import RaftCore
from net.consensus.replica.auto_queue import AutoQueue
from net.consensus.replica.checkpoint import Checkpoint
from net.consensus.replica.history import History
from net.consensus.replica.snapshot_transfer import CertifiedCheckpoint
from net.consensus.replica.warrant import warrant_for
from net.consensus.settings import ConsensusSettings
from net.consensus.simplex.core import BftCore
from net.consensus.simplex.fast_path import FastBftCore
from net.messages import ENDS_EPOCH, Certificate, Committed, Entry, EntryKind, Mode
from net.storage.records import (
    CheckpointRecord,
    IncarnationRecord,
    InstallRecord,
    RecordError,
    WarrantRecord,
    encode_record,
)

_SINGLE = (EntryKind.DATA, EntryKind.SWITCH)

Validate = Callable[[EntryKind, bytes, Membership, int | None], bool]
"""Whether an honest leader may propose this content in an epoch of these members."""


class ReplicaLog:
    """The decided prefix, the running epoch and the cores that order what follows.

    It decides nothing and sends nothing itself: `net.consensus.replica.epoch_cores` runs the cores.
    """

    running_epoch: Epoch
    """What a change of membership or of the mode must be signed over."""
    raft: RaftCore | None
    """Orders the log, but in a Byzantine epoch."""
    bft: BftCore | None
    """Orders the log of a Byzantine epoch, or the witness log of AUTO."""
    auto: AutoQueue | None

    def __init__(
        self,
        node: int,
        membership: Membership,
        sign: Callable[[bytes], bytes],
        random: Random,
        mode: Mode,
        leader_hint: int | None,
        settings: ConsensusSettings,
        validate: Validate,
        critical: Callable[[bytes], bool],
        incarnation: bytes,
        authorities: Mapping[int, bytes],
        matters: Callable[[bytes], bool],
    ) -> None:
        self.node = node
        self.incarnation = incarnation
        self.history = History(GENESIS_DIGEST, settings.history_entries)
        self._sign = sign
        self._random = random
        self._settings = settings
        self._validate = validate
        self._critical = critical
        self._matters = matters
        self._first_authorities = dict(authorities)
        self.vouchers = dict(authorities)
        """The operators whose warrants count. The node keeps them current: it may learn of them before its log does."""
        self.stable: CertifiedCheckpoint | None = None
        """What the durable log begins with."""
        self.noted: dict[int, Checkpoint] = {}
        """Checkpoints whose state has been requested, by index; they do not contain the state yet."""
        self.warrant: WarrantRecord | None = None
        """Warrant for the current members; None for the session's initial members."""
        self.nodes: tuple[int, ...] = ()
        self.removed = False
        """Whether this node was a member, and is none any more."""
        self.enter_epoch(first_epoch(mode, leader_hint, membership, settings.first_rules))

    @property
    def mode(self) -> Mode:
        return self.running_epoch.mode

    @property
    def epoch(self) -> int:
        return self.running_epoch.number

    @property
    def membership(self) -> Membership:
        """Who votes and who learns in the running epoch."""
        return self.running_epoch.membership

    @property
    def authorities(self) -> Mapping[int, bytes]:
        """The keys of the running epoch's operators."""
        return self.membership.authorities(self._first_authorities)

    @property
    def byzantine_context(self) -> bytes:
        """The digest that Byzantine votes of this epoch cover."""
        return self.running_epoch.witness_context if self.raft is not None else self.running_epoch.context

    @property
    def commit_index(self) -> int:
        return self.history.last_index

    @property
    def term(self) -> int:
        """Raft term, or view in a Byzantine epoch."""
        return self.raft.term if self.raft is not None else self.byzantine.view

    @property
    def leader(self) -> int | None:
        return self.raft.leader if self.raft is not None else self.byzantine.leader

    @property
    def is_leader(self) -> bool:
        """Whether this node leads, and knows everything decided before it led."""
        if self.raft is not None:
            return self.raft.is_settled_leader
        return self.byzantine.leader == self.node and self.settled

    @property
    def settled(self) -> bool:
        """Whether an entry of the present term or view is decided, so that the fate of all before it is known."""
        if self.raft is not None and self.raft.role == "leader":
            return self.raft.is_settled_leader
        if self.raft is None and self.byzantine.state.in_first_view:
            return True
        return self.history.last_index > self.running_epoch.base_index and self.history.last_term == self.term

    @property
    def stable_index(self) -> int:
        """The entry up to which the newest stable checkpoint goes; 0 before the first."""
        return 0 if self.stable is None else self.stable.index

    @property
    def byzantine(self) -> BftCore:
        """`bft`, where the epoch must have one."""
        if self.bft is None:
            raise RuntimeError(f"Byzantine consensus is not running in epoch {self.epoch} (mode {self.mode.name})")
        return self.bft

    @property
    def cores(self) -> tuple[RaftCore | BftCore, ...]:
        """Return the protocol cores that run in this epoch."""
        return tuple(core for core in (self.raft, self.bft) if core is not None)

    # -- epochs ----------------------------------------------------------------------------------------------------

    def enter_epoch(self, epoch: Epoch) -> None:
        """`epoch` orders what follows: its cores are here, and not started yet."""
        self.running_epoch = epoch = with_fast_path(epoch) if self._settings.fast_path else epoch
        members = epoch.membership
        self.removed = self.node not in members.nodes and (self.removed or self.node in self.nodes)
        self.nodes = members.nodes
        self.peers = tuple(peer for peer in members.nodes if peer != self.node)
        self.verifier = Verifier(members.voter_keys)
        self.voting = members.entitles(self.node, self.incarnation)
        self.raft = self.bft = self.auto = None
        if epoch.mode is not Mode.BFT:
            self.raft = RaftCore(self.node, epoch, self._sign, self._random, self._settings, self.voting)
        if epoch.mode is not Mode.RAFT:
            witness = epoch.mode is Mode.AUTO
            # Of a membership that the fast path does not fit all nodes run the other one.
            core = FastBftCore if epoch.fast_path and fast_path_possible(len(members.voters)) else BftCore
            self.bft = core(
                self.node,
                epoch,
                witness,
                self._sign,
                self.verifier,
                self._settings,
                self.judges,
                self.voting,
                # AUTO's log stands still until a witness comes, whatever became of the payload.
                *(() if witness else (self._matters,)),
            )
            if witness:
                self.auto = AutoQueue(epoch.witness_context, self.verifier, self._settings, self.may_pass)

    def may_pass(self, kind: EntryKind, payload: bytes) -> bool:
        """AUTO: whether this node would vote for the witness that `payload` needs, if it needs one."""
        return not self.needs_witness(kind, payload) or self.byzantine.state.accepts(kind, payload)

    def needs_witness(self, kind: EntryKind, payload: bytes) -> bool:
        """AUTO: whether this node, as its state stands, orders it with a witness only. A change of members, which who
        may signed, gets none: the witness log ends with the epoch that the change would end.
        """
        return kind is not EntryKind.MEMBERSHIP and self._critical(payload)

    def judges(self, kind: EntryKind, payload: bytes, index: int | None = None) -> bool:
        """What a Byzantine vote asks: of what ends the epoch here, of payloads above.

        Above, the state may still stand before the entry that began this epoch, whose Commit is given out with this
        very turn: so it is told whose epoch the payload is proposed in.
        """
        if kind in ENDS_EPOCH:
            return self._epoch_after(kind, payload, self.running_epoch.base_index + 1, GENESIS_DIGEST) is not None
        return self._validate(kind, payload, self.running_epoch.membership, index)

    # -- deciding --------------------------------------------------------------------------------------------------

    def decide(self, committed: Committed) -> tuple[Committed, bool, Epoch | None]:
        """Append a decided raw entry; returns it unwrapped, whether it is denied, and the epoch it starts."""
        self.history.append(committed)
        entry, witness, refused = committed.entry, None, False
        if self.running_epoch.mode is Mode.AUTO:
            entry, witness, refused = self._unwrap(committed.entry)
        if self.auto is not None:
            for content in contents_of(entry.kind, entry.payload):
                self.auto.settle(content)
        seen = committed if witness is None else Committed(committed.epoch, entry, committed.certificate, witness)
        if refused or entry.kind not in ENDS_EPOCH:
            return seen, refused, None
        following = self._epoch_after(entry.kind, entry.payload, entry.index, self.history.digest)
        if following is not None and entry.kind is EntryKind.MEMBERSHIP:
            self.warrant = warrant_for(self.running_epoch, entry.payload, self.authorities) or self.warrant
        return seen, following is None, following

    def _epoch_after(self, kind: EntryKind, payload: bytes, index: int, digest: bytes) -> Epoch | None:
        """The epoch that a SWITCH or MEMBERSHIP entry at `index` begins behind this one; None where it can begin none.

        Whether it can depends on the running epoch and the payload alone.
        """
        try:
            return self._begun_by(kind, payload, index, digest)
        except (SwitchError, MembershipError):
            return None

    def epoch_begun_by(self, kind: EntryKind, payload: bytes) -> Epoch:
        """The epoch that such an entry would begin if it came next. Raises `SwitchError` or `MembershipError`, which
        say why, where it would begin none.
        """
        return self._begun_by(kind, payload, self.commit_index + 1, self.history.digest)

    def _begun_by(self, kind: EntryKind, payload: bytes, index: int, digest: bytes) -> Epoch:
        begun = switched_epoch if kind is EntryKind.SWITCH else next_epoch
        return begun(self.running_epoch, payload, index, digest, self.authorities)

    def _unwrap(self, raw: Entry) -> tuple[Entry, Certificate | None, bool]:
        """AUTO: the entry unwrapped, its witness, and whether it must take no effect, whatever it holds.

        Not whether it is critical: that depends on the state behind the entry before it, which stands elsewhere while
        several entries are decided in one go. Whoever applies the entry judges it (invariant 4 of
        `net.consensus.replica.core`).
        """
        try:
            entry, witness = unwrapped(raw)
        except RecordError:
            return raw, None, True
        if witness is None:
            return entry, None, False
        auto = self.auto
        # The epoch of a certificate is not signed, and goes along with the entry as its proof.
        if entry.kind not in _SINGLE or auto is None or witness.epoch != self.running_epoch.number:
            return entry, witness, True
        return entry, witness, not auto.use_witness(witness, entry)

    # -- checkpoints -----------------------------------------------------------------------------------------------

    def note_checkpoint(self, index: int, epoch: Epoch) -> None:
        """What a checkpoint at `index`, decided just now, says beside the state; `epoch` orders what follows."""
        floor, used = (0, ()) if self.auto is None or epoch is not self.running_epoch else self.auto.used_witnesses
        digest, term = self.history.digest, self.history.last_term
        self.noted[index] = Checkpoint(epoch, index, digest, term, floor, used, b"", self.warrant)

    def adopt(self, certified: CertifiedCheckpoint) -> None:
        """The log goes on behind a checkpoint of the running epoch: history and what AUTO has used."""
        checkpoint = certified.checkpoint
        self.history.restart(checkpoint.index, checkpoint.last_term, checkpoint.digest)
        if self.auto is not None:
            self.auto.restore_used(checkpoint.used_floor, checkpoint.used_witnesses)
        self.stable = certified
        self.warrant = checkpoint.warrant
        self.noted.clear()

    def restart_core(self, checkpoint: Checkpoint) -> None:
        """The core that orders the log, not started yet, stands behind `checkpoint`."""
        core = self.byzantine if self.raft is None else self.raft
        core.restore_snapshot(checkpoint.index, checkpoint.last_term, checkpoint.digest)

    def live_records(self) -> tuple[bytes, ...]:
        """The durable log that the stable checkpoint allows: it, what was decided above it, what the cores hold."""
        stable, epoch = self.stable, self.running_epoch
        if stable is None:
            raise RuntimeError(
                "the log can only be compacted up to a stable checkpoint, which enough nodes have signed"
            )
        warrant = stable.checkpoint.warrant
        records = [
            encode_record(IncarnationRecord(self.incarnation)),
            *(() if warrant is None else (encode_record(warrant),)),
            encode_record(CheckpointRecord(stable.data, stable.certificate)),
        ]
        # A Raft core keeps the entries of its epoch itself; a Byzantine one keeps none that are decided.
        last = self.commit_index if self.raft is None else epoch.base_index
        records.extend(
            encode_record(InstallRecord(committed.entry, committed.certificate))
            for committed in self.history.between(stable.index + 1, last)
        )
        if self.raft is not None:
            records.extend(self.raft.live_records(stable.index))
        if self.bft is not None:
            records.extend(self.bft.live_records())
        return tuple(records)
