"""Raises a log of an earlier version to the newest one, as soon as a quorum of its voters supports that.

While the running epoch has an earlier version, each node repeatedly sends its peers a signed consent to the newest one.
Each voter that holds the consents of a quorum submits them as an `Upgrade`, so a Byzantine leader that ignores it loses
its view.

Until then, a node orders entries only together with the peers whose consent it holds. To a node of an earlier release
it looks as if it were down, and the reverse. Such a node takes an upgrade for an invalid entry and stays in the old
epoch, so it must neither lead the others nor count towards the quorum that commits the upgrade.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from net.consensus.effects import Send
from net.consensus.epoch import Upgrade, decode_change, encode_upgrade, is_consent, sign_consent, voter_quorum
from net.consensus.membership import MembershipError
from net.consensus.replica.log import ReplicaLog
from net.consensus.settings import ConsensusSettings
from net.messages import ConsensusMessage, EntryKind, Forward

CONSENT_INTERVALS: Final = 8
"""A consent lapses after this many resend intervals without a repetition: its node may have gone back a release."""


class _Consent(NamedTuple):
    signature: bytes
    received_at: float


class LogUpgrade:
    """Exchanges and collects the consents for the running epoch. It is idle once the log has the newest version."""

    def __init__(self, log: ReplicaLog, sign: Callable[[bytes], bytes], settings: ConsensusSettings) -> None:
        self._log = log
        self._sign = sign
        self._rules = settings.newest_rules
        self._interval_s = settings.resend_interval_s
        self._epoch = 0
        """The epoch to which the following fields refer."""
        self._own = b""
        self._consents: dict[int, _Consent] = {}
        self._is_submitted = False
        self._send_at = float("-inf")

    @property
    def is_due(self) -> bool:
        return self._log.running_epoch.rules < self._rules

    def next_deadline(self) -> float | None:
        return self._send_at if self.is_due else None

    def excludes(self, peer: int) -> bool:
        """Return whether this node must not order entries together with `peer`."""
        return self.is_due and (self._epoch != self._log.epoch or peer not in self._consents)

    def receive(self, sender: int, message: ConsensusMessage, now: float) -> None:
        """Store the consent of member `sender`, if `message` holds a valid one for the running epoch."""
        if not self.is_due or not isinstance(message, Forward) or message.kind is not EntryKind.MEMBERSHIP:
            return
        try:
            change = decode_change(message.payloads[0] if message.payloads else b"")
        except MembershipError:
            return
        if not isinstance(change, Upgrade):
            return
        self._follow_epoch()
        signature = dict(change.consents).get(sender)
        if signature is None or not is_consent(self._log.running_epoch, self._rules, sender, signature):
            return
        if sender not in self._consents:
            self._send_at = now  # The sender may have started after this node last sent its own consent.
        self._consents[sender] = _Consent(signature, now)

    def due_messages(self, now: float) -> list[Send]:
        """Forget the lapsed consents, and return the messages with this node's own if they are due."""
        self._follow_epoch()
        if now < self._send_at:
            return []
        self._send_at = now + self._interval_s
        oldest = now - CONSENT_INTERVALS * self._interval_s
        self._consents = {peer: each for peer, each in self._consents.items() if each.received_at >= oldest}
        payload = encode_upgrade(Upgrade(self._rules, ((self._log.node, self._own),)))
        message = Forward(self._epoch, EntryKind.MEMBERSHIP, (payload,))
        return [Send(peer, message) for peer in self._log.peers]

    def take_upgrade(self) -> bytes | None:
        """Return the payload for this voter to submit, once per epoch; None until a quorum has consented."""
        self._follow_epoch()
        log = self._log
        if self._is_submitted or not log.voting:
            return None
        signatures = {peer: each.signature for peer, each in self._consents.items()} | {log.node: self._own}
        consents = tuple((node, signatures[node]) for node in log.membership.voters if node in signatures)
        if len(consents) < voter_quorum(log.mode, len(log.membership.voters)):
            return None
        self._is_submitted = True
        return encode_upgrade(Upgrade(self._rules, consents))

    def _follow_epoch(self) -> None:
        if self._epoch == self._log.epoch:
            return
        self._epoch = self._log.epoch
        self._own = sign_consent(self._log.running_epoch, self._rules, self._sign)
        self._consents = {}
        self._is_submitted = False
        self._send_at = float("-inf")
