"""A replica's log across epochs: the committed entries, and the protocol cores that order the next ones.

See `net.consensus.replica.core` for the invariants.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from random import Random

from net.consensus.certificate import GENESIS_DIGEST, Verifier, unwrapped
from net.consensus.epoch import Epoch, SwitchError, first_epoch, next_epoch, switched_epoch, with_fast_path
from net.consensus.membership import Membership, MembershipError
from net.consensus.payload_batch import contents_of
from net.consensus.raft.core import RaftCore
from net.consensus.replica.auto_queue import AutoQueue
from net.consensus.replica.checkpoint import Checkpoint
from net.consensus.replica.history import History
from net.consensus.replica.snapshot_transfer import CertifiedCheckpoint
from net.consensus.replica.warrant import warrant_for
from net.consensus.settings import ConsensusSettings
from net.consensus.simplex.core import BftCore
from net.consensus.simplex.fast_epoch import FAST_PATH_VOTERS, FastEpochCore
from net.consensus.simplex.route import VoteRoute
from net.consensus.simplex.state import MayFollow, follows_anything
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

Validate = Callable[[EntryKind, bytes, Membership, int | None], bool | None]
"""Checks whether an honest leader may propose an entry. Arguments: kind, payload, members, and index if known.

None means that this node cannot tell yet: it abstains, and checks again at its next tick.
"""


class ReplicaLog:
    """The committed prefix of the log, the running epoch and that epoch's protocol cores.

    This class only holds state and sends nothing; `net.consensus.replica.epoch_cores` runs the cores.
    """

    running_epoch: Epoch
    """The current epoch, for which a membership change or mode switch must be signed."""
    raft: RaftCore | None
    """The core that orders the log in RAFT and AUTO epochs; None in a Byzantine epoch."""
    bft: BftCore | None
    """The Byzantine core. It orders the log in BFT mode, certifies critical entries in AUTO, and is None in RAFT."""
    auto: AutoQueue | None
    voting: bool
    """Whether this node, with its current disk, may vote in the running epoch."""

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
        authorities: Mapping[int, bytes],
        matters: Callable[[bytes], bool],
        *,
        may_follow: MayFollow = follows_anything,
    ) -> None:
        self.node = node
        self.incarnation = b""
        """The identifier of this node's disk; empty for the original disk of an initial member."""
        self.history = History(GENESIS_DIGEST, settings.history_entries)
        self._sign = sign
        self._random = random
        self._settings = settings
        self._validate = validate
        self._critical = critical
        self._matters = matters
        self._may_follow = may_follow
        self._first_authorities = dict(authorities)
        self.vouchers = dict(authorities)
        """Keys of the operators whose signed member lists are trusted. They may be newer than this node's log."""
        self.stable: CertifiedCheckpoint | None = None
        """The newest stable checkpoint, with which the durable log begins."""
        self.noted: dict[int, Checkpoint] = {}
        """Checkpoints whose state has been requested, by index; they do not contain the state yet."""
        self.warrant: WarrantRecord | None = None
        """The operator-signed list of the current members; None while they are the session's initial members."""
        self.nodes: tuple[int, ...] = ()
        self.removed = False
        self.route = VoteRoute()
        self.enter_epoch(first_epoch(mode, leader_hint, membership, settings.first_rules))

    @property
    def mode(self) -> Mode:
        return self.running_epoch.mode

    @property
    def epoch(self) -> int:
        return self.running_epoch.number

    @property
    def membership(self) -> Membership:
        return self.running_epoch.membership

    @property
    def authorities(self) -> Mapping[int, bytes]:
        return self.membership.authorities(self._first_authorities)

    @property
    def byzantine_context(self) -> bytes:
        """The digest included in every signed Byzantine vote, which makes the vote valid only in this epoch."""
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
        """Whether this node is the leader and knows every entry that was committed before its term or view."""
        if self.raft is not None:
            return self.raft.is_settled_leader
        return self.byzantine.leader == self.node and self.settled

    @property
    def settled(self) -> bool:
        """Whether an entry of the current term or view is committed, so that the fate of all earlier ones is known."""
        if self.raft is not None and self.raft.role == "leader":
            return self.raft.is_settled_leader
        if self.raft is None and self.byzantine.state.in_first_view:
            return True
        return self.history.last_index > self.running_epoch.base_index and self.history.last_term == self.term

    @property
    def stable_index(self) -> int:
        return 0 if self.stable is None else self.stable.index

    @property
    def byzantine(self) -> BftCore:
        if self.bft is None:
            raise RuntimeError(f"Byzantine consensus is not running in epoch {self.epoch} (mode {self.mode.name})")
        return self.bft

    @property
    def cores(self) -> tuple[RaftCore | BftCore, ...]:
        return tuple(core for core in (self.raft, self.bft) if core is not None)

    # -- epochs ----------------------------------------------------------------------------------------------------

    def enter_epoch(self, epoch: Epoch) -> None:
        """Make `epoch` the running epoch and create its cores, without starting them."""
        self.running_epoch = epoch = with_fast_path(epoch) if self._settings.began_with_fast_path else epoch
        members = epoch.membership
        self.removed = self.node not in members.nodes and (self.removed or self.node in self.nodes)
        self.nodes = members.nodes
        self.peers = tuple(peer for peer in members.nodes if peer != self.node)
        self.verifier = Verifier(members.voter_keys)
        self.voting = members.entitles(self.node, self.incarnation)
        self.raft = self.bft = self.auto = None
        if epoch.mode is not Mode.BFT:
            self.raft = RaftCore(self.node, epoch, self._random, self._settings, self.voting)
        if epoch.mode is not Mode.RAFT:
            witness = epoch.mode is Mode.AUTO
            core = FastEpochCore if epoch.fast_path and len(members.voters) in FAST_PATH_VOTERS else BftCore
            self.bft = core(
                self.node,
                epoch,
                witness,
                self._sign,
                self.verifier,
                self._settings,
                self._verdict,
                self.voting,
                # `matters` does not apply to witnesses: AUTO's log is blocked until one arrives, even for a stale
                # payload.
                *(() if witness else (self._matters,)),
                may_follow=self._verdict_in_chain,
            )
            self.bft.set_broadcasting(self.route.broadcasts)
            if witness:
                self.auto = AutoQueue(epoch.witness_context, self.verifier, self._settings, self.may_pass)

    def may_pass(self, kind: EntryKind, payload: bytes) -> bool:
        """AUTO mode: return False if `payload` needs a Byzantine certificate but this node would not vote for it."""
        return not self.needs_witness(kind, payload) or self.byzantine.state.accepts(kind, payload)

    def needs_witness(self, kind: EntryKind, payload: bytes) -> bool:
        """AUTO mode: return whether `payload` is critical in the current state, and so needs a Byzantine certificate.

        A membership change needs none: it has an authorised signature, and the Byzantine log ends with the epoch.
        """
        return kind is not EntryKind.MEMBERSHIP and self._critical(payload)

    def judges(self, kind: EntryKind, payload: bytes, index: int | None = None) -> bool:
        """Return whether this node may cast a Byzantine vote for the payload."""
        return bool(self._verdict(kind, payload, index))

    def _verdict(self, kind: EntryKind, payload: bytes, index: int | None) -> bool | None:
        """Check a payload, with the result of `Validate`.

        Entries that end the epoch are checked here, all others by the application's `validate`. That function is passed
        the epoch's members, because the application may not have applied the entry that began the epoch yet.
        """
        if kind in ENDS_EPOCH:
            return self._epoch_after(kind, payload, self.running_epoch.base_index + 1, GENESIS_DIGEST) is not None
        return self._validate(kind, payload, self.running_epoch.membership, index)

    def _verdict_in_chain(self, entry: Entry, ancestors: Iterator[Entry]) -> bool | None:
        """Apply `MayFollow`, except where blocks are not the log's entries."""
        if self.mode is Mode.AUTO:
            return True
        return self._may_follow(entry, ancestors)

    # -- deciding --------------------------------------------------------------------------------------------------

    def decide(self, committed: Committed) -> tuple[Committed, bool, Epoch | None]:
        """Append a committed entry, and return (entry, denied, next epoch).

        In AUTO mode, the returned entry is separated from its Byzantine certificate. A denied entry must have no
        effect. The next epoch is None unless the entry starts one.
        """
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
        """Return the epoch that a SWITCH or MEMBERSHIP entry at `index` starts, or None if the entry is invalid.

        Validity depends only on the running epoch and the payload.
        """
        try:
            return self._begun_by(kind, payload, index, digest)
        except (SwitchError, MembershipError):
            return None

    def epoch_begun_by(self, kind: EntryKind, payload: bytes) -> Epoch:
        """Return the epoch that a SWITCH or MEMBERSHIP entry would start if it were committed next.

        Raises `SwitchError` or `MembershipError` if the entry is invalid.
        """
        return self._begun_by(kind, payload, self.commit_index + 1, self.history.digest)

    def _begun_by(self, kind: EntryKind, payload: bytes, index: int, digest: bytes) -> Epoch:
        begun = switched_epoch if kind is EntryKind.SWITCH else next_epoch
        return begun(self.running_epoch, payload, index, digest, self.authorities)

    def _unwrap(self, raw: Entry) -> tuple[Entry, Certificate | None, bool]:
        """AUTO mode: split a log entry into (inner entry, its Byzantine certificate or None, denied).

        An entry with an invalid certificate is denied: it must have no effect. Whether a certificate is required
        depends on the state after the previous entry, which is not available when several entries commit at once. The
        state machine therefore checks that (invariant 4 of `net.consensus.replica.core`).
        """
        try:
            entry, witness = unwrapped(raw)
        except RecordError:
            return raw, None, True
        if witness is None:
            return entry, None, False
        auto = self.auto
        # Check the certificate's epoch field: it is not signed, but is passed on as part of the entry's proof.
        if entry.kind not in _SINGLE or auto is None or witness.epoch != self.running_epoch.number:
            return entry, witness, True
        return entry, witness, not auto.use_witness(witness, entry)

    # -- checkpoints -----------------------------------------------------------------------------------------------

    def note_checkpoint(self, index: int, epoch: Epoch) -> None:
        """Begin a checkpoint at the newly committed `index`. The application's state is added to it later.

        `epoch` is the epoch of entry `index + 1`.
        """
        floor, used = (0, ()) if self.auto is None or epoch is not self.running_epoch else self.auto.used_witnesses
        digest, term = self.history.digest, self.history.last_term
        self.noted[index] = Checkpoint(epoch, index, digest, term, floor, used, b"", self.warrant)

    def adopt(self, certified: CertifiedCheckpoint) -> None:
        """Continue from a certified checkpoint of the running epoch.

        This restores the log position, the record of used Byzantine certificates, and the operator-signed member list.
        """
        checkpoint = certified.checkpoint
        self.history.restart(checkpoint.index, checkpoint.last_term, checkpoint.digest)
        if self.auto is not None:
            self.auto.restore_used(checkpoint.used_floor, checkpoint.used_witnesses)
        self.stable = certified
        self.warrant = checkpoint.warrant
        self.noted.clear()

    def restart_core(self, checkpoint: Checkpoint) -> None:
        """Make the core that orders the log continue from `checkpoint`. Call this before the core is started."""
        core = self.byzantine if self.raft is None else self.raft
        core.state.restore_snapshot(checkpoint.index, checkpoint.last_term, checkpoint.digest)

    def live_records(self) -> tuple[bytes, ...]:
        """Return the records of the compacted log: the stable checkpoint, later commits and the cores' state."""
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
        # A Raft core stores its epoch's entries itself; a Byzantine core stores no committed ones.
        last = self.commit_index if self.raft is None else epoch.base_index
        records.extend(
            encode_record(InstallRecord(committed.entry, committed.certificate))
            for committed in self.history.between(stable.index + 1, last)
        )
        if self.raft is not None:
            records.extend(self.raft.state.live_records(stable.index))
        if self.bft is not None:
            records.extend(self.bft.state.live_records())
        return tuple(records)
