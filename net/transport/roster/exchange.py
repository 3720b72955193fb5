"""Spreads roster changes in single datagrams, outside any link. The only I/O here is on the chain's own files.

Links cannot carry the changes, because a link needs both ends to know each other, which an outdated roster prevents.
Each datagram states its sender's revision and may carry one change. The side that is ahead sends the change that the
other lacks. Changes are self-verifying (`net.transport.roster.chain`), so no sender is trusted. Datagrams are encrypted
with a key derived from the swarm's id, which every invitation provides. All have the same size, so a response is never
larger than its request.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import Annotated, Final

import msgspec
from nacl.exceptions import CryptoError
from nacl.secret import SecretBox

from net.identity import Identity, IdentityError
from net.transport.roster.chain import RosterChain, RosterChange, WitnessedChange, witness
from net.transport.udp import Address

DATAGRAM_BYTES: Final = 1_200
_TAG: Final = b"\x00roster"
"""The prefix of a roster datagram. None of our QUIC packets starts with it."""
_PLAIN_BYTES: Final = DATAGRAM_BYTES - len(_TAG) - SecretBox.NONCE_SIZE - SecretBox.MACBYTES


class _Note(msgspec.Struct, array_like=True):
    revision: Annotated[int, msgspec.Meta(ge=0)]
    witnessed: WitnessedChange | None


class RosterExchange:
    """Exchanges roster changes with other processes, and collects countersignatures on a committed change."""

    def __init__(
        self, chain: RosterChain, send: Callable[[bytes, Address], None], on_change: Callable[[RosterChange], None]
    ) -> None:
        self._chain = chain
        self._send = send
        self._on_change = on_change
        self._box = SecretBox(hashlib.sha256(b"tradetui roster exchange" + chain.swarm_id).digest())
        self._own: WitnessedChange | None = None
        """The newest change that this node's log has committed, with the countersignatures collected so far."""

    @property
    def is_collecting(self) -> bool:
        """Whether this node's log has committed a change that is not in the chain yet."""
        return self._own is not None and self._own.change.revision > self._chain.revision

    def decided(self, change: RosterChange, node: Identity) -> None:
        """Countersign a change that the log has committed, and start collecting the other nodes' countersignatures."""
        if self._own is None or change.revision > self._own.change.revision:
            self._own = witness(change, node)

    def tell(self, address: Address) -> None:
        """Send this process's roster revision to `address`, with any change that still needs countersignatures."""
        self._send_note(self._own if self.is_collecting else None, address)

    def receive(self, data: bytes, address: Address) -> bool:
        """Handle a datagram; return False if it is not a valid roster datagram of this swarm."""
        if len(data) != DATAGRAM_BYTES or not data.startswith(_TAG):
            return False
        try:
            plain = self._box.decrypt(data[len(_TAG) :])
            note = msgspec.msgpack.decode(plain[2 : 2 + int.from_bytes(plain[:2])], type=_Note)
            has_advanced = note.witnessed is not None and self._take(note.witnessed)
        except (CryptoError, msgspec.MsgspecError, IdentityError, UnicodeDecodeError):
            return False
        chain = self._chain
        if note.revision < chain.revision:
            self._send_note(chain.changes[note.revision], address)
        elif note.revision > chain.revision and (has_advanced or note.witnessed is None):
            self._send_note(None, address)  # never respond to a rejected change, or the exchange would loop forever
        return True

    def _take(self, heard: WitnessedChange) -> bool:
        chain, own = self._chain, self._own
        if own is not None and own.change == heard.change and chain.is_next(own.change):
            own.witnesses.update(chain.true_witnesses(own.change, heard.witnesses))
            heard = own
        if not chain.extend(heard):
            return False
        self._on_change(heard.change)
        return True

    def _send_note(self, witnessed: WitnessedChange | None, address: Address) -> None:
        note = msgspec.msgpack.encode(_Note(self._chain.revision, witnessed))
        plain = (len(note).to_bytes(2) + note).ljust(_PLAIN_BYTES, b"\0")
        self._send(_TAG + self._box.encrypt(plain), address)
