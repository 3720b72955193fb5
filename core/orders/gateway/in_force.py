"""The trading state, limits, membership and link toggles in force at the gateway; all survive a restart.

A stricter trading state applies as soon as the gateway receives the signed change. A less strict one needs the
certificate of its log entry, or f + 1 voters that applied it, and must be newer than every change applied before.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

import msgpack

from core.model.messages import pack, unpack
from core.model.state.entries import PayloadError, decode
from core.model.state.limits import Limits
from core.model.state.signed_changes import (
    STRICTNESS,
    LimitsChange,
    TradingChange,
    TradingState,
    decode_limits,
    decode_trading,
    encode_change,
)
from core.model.toggles import Links, LinkToggles
from core.session.store import is_gateway
from net.consensus.certificate import FIRST_RULES
from net.consensus.membership import (
    Membership,
    MembershipError,
    decode_membership,
    encode_membership,
    includes_honest_voter,
)
from net.consensus.payload_batch import PayloadBatchError, payloads_of
from net.consensus.replica.warrant import Warrants, as_entry
from net.messages import Committed, Mode
from net.storage.compressed import DamagedFileError
from net.storage.files import read_checked, replace_file, with_checksum
from net.storage.records import RecordError, WarrantRecord, decode_record


class TradingGate:
    """The trading state that the gateway enforces, kept in a file across restarts."""

    def __init__(self, keys: Mapping[int, bytes], gateway_id: int, file: Path) -> None:
        """Restore the trading state from `file`, which stores the last applied change. If it is damaged, start HALTED.

        `keys` are the public keys that may sign a change.
        """
        self._keys = keys
        self._gateway_id = gateway_id
        self._file = file
        self.state = TradingState.ACTIVE
        self.reason = ""
        self.cancels_stops = False
        self.pressed_ns = 0
        """Timestamp of the newest applied change."""
        self.uncommitted: TradingChange | None = None
        """The change that was applied here ahead of its commit; None once it, or a later change, is committed."""
        self.overtaken_ns = 0
        """Timestamp of the latest `flatten` that the log applied while this gate held an older, uncommitted halt."""
        self._before_own_halt: TradingChange | None = None
        """The state to restore if this gateway withdraws its own uncommitted restriction, as an unsigned change."""
        self._uncommitted_before: TradingChange | None = None
        self._read()

    def hear(self, change: TradingChange) -> bool:
        """Apply a signed, uncommitted change if it is stricter. Return whether the state changed.

        The timestamp is ignored, because the signer's clock may be slow. A replayed change would therefore apply again,
        so call this only for a change that came over its signer's own connection. Raises ValueError if the signer is
        not authorised, and OSError if the change cannot be stored (it still applies).
        """
        if not change.is_signed(self._keys):
            raise ValueError(f"refused a change of the trading state by {change.signer}, who may not make such changes")
        is_own = change.signer == self._gateway_id
        if self._before_own_halt is not None and not is_own and change.state is not TradingState.ACTIVE:
            # The operator's change must outlast this gateway's own halt, should that be withdrawn.
            if STRICTNESS[change.state] >= STRICTNESS[self.state]:
                self._before_own_halt = None
                self.uncommitted = change
                self._obey(change)
                self._keep(change)
            elif self._before_own_halt.state is TradingState.ACTIVE:
                self._before_own_halt = self._uncommitted_before = change
        if STRICTNESS[change.state] <= STRICTNESS[self.state]:
            if not is_own and change.state is self.state is not TradingState.ACTIVE:
                self._renew(change)
            return False
        if is_own and self._before_own_halt is None:
            self._before_own_halt = TradingChange(
                self.state, self.pressed_ns, change.signer, self.reason, change.signature
            )
            self._uncommitted_before = self.uncommitted
        self.uncommitted = change
        self._obey(change)
        self._keep(change)
        return True

    def _renew(self, change: TradingChange) -> None:
        """Record a repeated halt, so that a resume that was signed earlier but arrives later cannot end it."""
        is_stricter = change.cancels_stops and not self.cancels_stops
        if change.pressed_ns > self.pressed_ns or is_stricter:
            self.uncommitted = change
            self._obey(change)
            self._keep(change)

    def withdraw_own_halt(self) -> bool:
        """Undo this gateway's own halt or `reduce`, if it is not committed yet. Call this after a failover.

        The swarm ignores the halt of a replaced gateway. Return whether the state changed. Raises OSError if the state
        cannot be stored.
        """
        before, self._before_own_halt = self._before_own_halt, None
        if before is None:
            return False
        self.state, self.reason, self.pressed_ns = before.state, before.reason, before.pressed_ns
        self.cancels_stops = before.cancels_stops
        self.uncommitted = self._uncommitted_before
        self._keep(self.uncommitted or before)
        return True

    def committed(self, committed: Committed) -> bool:
        """Apply the changes in a verified entry, unless newer ones were applied. Return whether the state changed.

        Raises ValueError if the entry holds no change, or if a signer is not authorised (the other changes still
        apply). Raises OSError if the state cannot be stored.
        """
        try:
            values = [decode(payload) for payload in payloads_of(committed.entry)]
        except (PayloadError, PayloadBatchError) as error:
            raise ValueError(f"entry {committed.entry.index}: {error}") from error
        changes = [value for value in values if isinstance(value, TradingChange)]
        if not changes:
            raise ValueError(
                f"the gateway cannot change the trading state: log entry {committed.entry.index} holds no change of "
                "the trading state"
            )
        return self._decided([each for each in changes if not self._may_have_been_refused(each)])

    def _may_have_been_refused(self, change: TradingChange) -> bool:
        """Return whether a committed change may have had no effect because of a halt. If it had, `agreed` follows."""
        return change.is_automatic_reduce or (bool(change.closing) and self.state is TradingState.HALTED)

    def agreed(self, change: TradingChange) -> bool:
        """Apply a change that f + 1 voters have applied, and return whether the state changed."""
        if change.closing and self.uncommitted is not None and self.uncommitted.state is TradingState.HALTED:
            if change.pressed_ns > self.pressed_ns:
                # This gate may have missed a resume, after which stops were placed that nobody has withdrawn.
                self.cancels_stops = False
                self.overtaken_ns = change.pressed_ns
            return False  # a flatten does not lift a halt that is still on its way to the log
        return self._decided([change])

    def _decided(self, changes: Sequence[TradingChange]) -> bool:
        before, obeyed, strangers = self.state, None, []
        for change in changes:
            # An applied automatic reduce proves an operator's resume at its timestamp, which this gate may have missed.
            loosens = STRICTNESS[change.state] < STRICTNESS[self.state] and not change.is_automatic_reduce
            if not change.is_signed(self._keys) or (loosens and is_gateway(change.signer)):
                strangers.append(change.signer)
                continue
            if self.uncommitted is not None and change.rank >= self.uncommitted.rank:
                self.uncommitted = self._before_own_halt = None
            if self._before_own_halt is not None and change.rank > self._before_own_halt.rank:
                self._before_own_halt, self._uncommitted_before = change, None
            if change.rank > (self.pressed_ns, self.state is not TradingState.ACTIVE):
                self._obey(change)
                obeyed = change
        if obeyed is not None:
            self._keep(obeyed)
        if strangers:
            raise ValueError(
                f"refused a change of the trading state by {', '.join(map(str, strangers))}, who may not make "
                "such changes"
            )
        return self.state is not before

    def _obey(self, change: TradingChange) -> None:
        self.state, self.reason = change.state, change.reason
        self.cancels_stops = change.cancels_stops
        # The timestamp never decreases; otherwise older committed changes would apply again.
        self.pressed_ns = max(change.pressed_ns, self.pressed_ns)

    def _keep(self, change: TradingChange) -> None:
        """Write `change` to the file, with its timestamp replaced by that of the newest applied change.

        If the two timestamps differ, the stored signature is not valid.
        """
        data = encode_change(replace(change, pressed_ns=self.pressed_ns))
        replace_file(self._file, with_checksum(data))

    def _read(self) -> None:
        try:
            change = decode_trading(read_checked(self._file))
        except FileNotFoundError:
            return
        except ValueError:
            self.state, self.reason = TradingState.HALTED, f"{self._file.name} is damaged"
            return
        self._obey(change)
        if change.state is not TradingState.ACTIVE and change.is_signed(self._keys):
            self.uncommitted = change  # until the nodes report that the log has it


class LimitsGate:
    """The limits that the gateway enforces. A signed change applies once the swarm has committed it."""

    def __init__(self, operators: Mapping[int, bytes], first: Limits, file: Path) -> None:
        """Load the last applied change of the limits from `file`; use the limits `first` if the file does not exist.

        `operators` holds the public keys that may sign a change. Raises ValueError if the file is damaged, because the
        stored limits may have been tighter.
        """
        self._operators = operators
        self._file = file
        self.limits = first
        self._signed_ns = 0
        if file.exists():
            try:
                change = decode_limits(read_checked(file))
            except ValueError as error:
                raise DamagedFileError(
                    f"{file} is damaged ({error}); remove it and set the limits again with `tradetui limits`"
                ) from error
            self.limits, self._signed_ns = change.limits, change.signed_ns

    def confirmed(self, limits: Limits) -> None:
        """Use the `limits` that the voters signed instead of those configured on this host.

        Do nothing if an operator's change of the limits has already been applied.
        """
        if not self._signed_ns:
            self.limits = limits

    def committed(self, change: LimitsChange) -> bool:
        """Apply a committed change if it is the newest, and return whether it was applied.

        The caller has checked its certificate, or that f + 1 voters applied it. Raises ValueError if the signer is not
        authorised, and OSError if the change cannot be stored (it then does not apply).
        """
        if not change.is_signed(self._operators):
            raise ValueError(f"refused a change of the limits by {change.signer}, who may not make such changes")
        if change.signed_ns <= self._signed_ns:
            return False
        replace_file(self._file, with_checksum(encode_change(change)))
        self.limits, self._signed_ns = change.limits, change.signed_ns
        return True


EPOCHS_KEPT: Final = 256


class GatewayMembers:
    """The voters whose signatures the gateway accepts, with the consensus mode and log version of each epoch.

    The gateway does not read the log. It adopts a change when f + 1 known voters report it over their authenticated
    links, because at least one of them is honest. The result survives a restart. Voters who joined while the gateway
    was down also count if an operator's signed list of members names them (`net.consensus.replica.warrant`).
    """

    def __init__(
        self,
        first: Membership,
        mode: Mode,
        file: Path,
        rules: int = FIRST_RULES,
        warrants: Warrants | None = None,
    ) -> None:
        """Load the last adopted membership from `file`, or else start at epoch 1 with `first`, `mode` and `rules`.

        `rules` is the log version. A damaged file is ignored, because the nodes report the membership again.
        """
        self._file = file
        self.membership, self.modes, self.rules = self._read() or (first, {1: mode}, {1: rules})
        """The current membership, and the mode and log version of each known epoch."""
        self._said: dict[int, tuple[int, Mode, bytes, int]] = {}
        self._warrants = warrants or Warrants({}, fast_path=False)

    @property
    def epoch(self) -> int:
        return max(self.modes)

    def take_warrant(self, sender: int, record: bytes) -> None:
        """Record an operator's signed list of members, which node `sender` presents. Invalid records are ignored."""
        with suppress(RecordError):
            warrant = decode_record(record)
            if isinstance(warrant, WarrantRecord):
                self._warrants.take(sender, (as_entry(warrant),), self.epoch)

    def heard(self, sender: int, epoch: int, mode: Mode, data: bytes, rules: int = FIRST_RULES) -> bool:
        """Record a node's report of an epoch, and return whether the gateway has now adopted that epoch.

        `data` is the encoded membership and `rules` the log version. Raises MembershipError if `data` is invalid, and
        OSError if the epoch cannot be stored.
        """
        known = (self.membership, self._warrants.members(sender, self.epoch))
        electorates = [each.voters for each in known if each is not None and sender in each.voters]
        if epoch <= self.epoch or not electorates:
            return False
        membership = decode_membership(data)
        said = self._said[sender] = (epoch, mode, data, rules)
        agreeing = [node for node, each in self._said.items() if each == said]
        if not any(includes_honest_voter(agreeing, voters) for voters in electorates):
            return False
        modes, by_epoch = {**self.modes, epoch: mode}, {**self.rules, epoch: rules}
        while len(modes) > EPOCHS_KEPT:
            oldest = min(modes)
            del modes[oldest], by_epoch[oldest]
        self._write(membership, modes, by_epoch)
        self.membership, self.modes, self.rules = membership, modes, by_epoch
        self._said.clear()
        return True

    def _read(self) -> tuple[Membership, dict[int, Mode], dict[int, int]] | None:
        try:
            data, rows = msgpack.unpackb(read_checked(self._file))
            modes = {int(epoch): Mode(mode) for epoch, mode, *_ in rows} or {1: Mode.BFT}
            rules = {int(epoch): int(later[0]) if later else FIRST_RULES for epoch, _, *later in rows}
            return decode_membership(data), modes, rules or {1: FIRST_RULES}
        except (FileNotFoundError, MembershipError, ValueError, TypeError, msgpack.UnpackException):
            return None

    def _write(self, membership: Membership, modes: dict[int, Mode], rules: dict[int, int]) -> None:
        rows = [(epoch, int(mode), rules[epoch]) for epoch, mode in sorted(modes.items())]
        replace_file(self._file, with_checksum(msgpack.packb((encode_membership(membership), rows))))


class GatewayToggles:
    """Applies the swarm's transport toggles once f + 1 voters report them. The gateway does not read the log."""

    def __init__(self, links: Links, first: LinkToggles, file: Path) -> None:
        """`file` keeps the toggles across a restart: the 0-RTT setting is needed before any node has connected.

        If the file is missing or damaged, `first` applies until the nodes report their toggles.
        """
        self._links, self._file = links, file
        self._reported: dict[int, LinkToggles] = {}
        self._current = first
        with suppress(OSError, KeyError, TypeError, ValueError):
            self._current = LinkToggles.from_dict(unpack(file.read_bytes()))
        self._current.apply(links)

    def hear(self, node: int, toggles: LinkToggles, voters: Collection[int]) -> None:
        """Record a node's toggles. Raises OSError if a change cannot be stored; it applies nevertheless."""
        self._reported[node] = toggles
        agreeing = [voter for voter in voters if self._reported.get(voter) == toggles]
        if toggles != self._current and node in voters and includes_honest_voter(agreeing, voters):
            self._current = toggles
            toggles.apply(self._links)
            replace_file(self._file, pack(toggles.to_dict()), durable=False)

    def forget(self, node: int) -> None:
        """Drop the report of a disconnected node, which may be outdated by the time it returns."""
        self._reported.pop(node, None)
