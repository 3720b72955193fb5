"""Decides when a gateway process starts and stops acting as a generation. No I/O.

The gateway does not read the log, so it relies on f + 1 voters, of which one is honest. That holds in Raft mode too,
where a certificate is only one node's signature.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from core.state.generations import NONCE_BYTES, Candidacy, sign_candidacy
from core.state.handover import Handover, decode_handover, handover_bytes
from net.consensus.membership import Membership, byzantine_faults
from net.identity import verify_signature

CONFIRMATION_S: Final = 2.0
"""How long an appointed gateway waits for its handover before it asks for a new appointment. A node that caught up by
a snapshot cannot sign the handover of an earlier entry."""


class Candidate:
    """A gateway process's role: a candidate until confirmed, then a generation until it is replaced or resigns."""

    def __init__(self, gateway: int, sign: Callable[[bytes], bytes], random_bytes: Callable[[int], bytes]) -> None:
        self._gateway = gateway
        self._sign = sign
        self._random_bytes = random_bytes
        self._nonce = random_bytes(NONCE_BYTES)
        self._told: dict[int, tuple[int, bytes]] = {}
        """Number and nonce of the appointed generation, as each node last reported them."""
        self._wanted: dict[int, int] = {}
        """The generation that each node wants this gateway to succeed."""
        self._signed: dict[int, bytes] = {}
        """The handover that each node signed for this nonce."""
        self._appointed_s: float | None = None
        self.generation = 0
        """The number of the generation that this process acts as; 0 while it is a candidate."""

    def hear(self, node: int, number: int, nonce: bytes, *, wanted: bool) -> None:
        """Record which generation a node reports as appointed, and whether it wants this gateway to succeed it."""
        self._told[node] = number, nonce
        self._wanted.pop(node, None)
        if wanted:
            self._wanted[node] = number

    def offer(self, members: Membership) -> Candidacy | None:
        """Return the candidacy to send to the nodes, once f + 1 voters want one.

        Any node can put a signed candidacy into the log, so signing on request would let one liar force takeovers.
        """
        wanted = {node: number for node, number in self._wanted.items() if self._told[node][1] != self._nonce}
        for number in () if self.generation else sorted(set(wanted.values()), reverse=True):
            if _is_believed(members, [node for node, each in wanted.items() if each == number]):
                return sign_candidacy(self._gateway, self._nonce, number, self._sign)
        return None

    def confirm(self, node: int, data: bytes, signature: bytes, members: Membership) -> Handover | None:
        """Record a node's signed handover, and return it once f + 1 voters have signed the same one for this process.

        The process then acts as that generation. Raises ValueError if `data` is not a valid handover.
        """
        key = members.voter_keys.get(node)
        if self.generation or key is None or not verify_signature(key, handover_bytes(data), signature):
            return None
        handover = decode_handover(data)
        if (handover.generation.gateway, handover.generation.nonce) != (self._gateway, self._nonce):
            return None
        self._signed[node] = data
        if not _is_believed(members, [node for node, signed in self._signed.items() if signed == data]):
            return None
        self.generation = handover.generation.number
        return handover

    def is_replaced(self, members: Membership) -> bool:
        """Return whether f + 1 voters report a later generation than this one."""
        later = {node for node, (number, _) in self._told.items() if number > self.generation}
        return bool(self.generation) and _is_believed(members, later)

    def is_overdue(self, members: Membership, now_s: float) -> bool:
        """Return whether f + 1 voters have reported this process as appointed for too long without confirming it."""
        appointed = {node for node, (_, nonce) in self._told.items() if nonce == self._nonce}
        if self.generation or not _is_believed(members, appointed):
            self._appointed_s = None
            return False
        if self._appointed_s is None:
            self._appointed_s = now_s
        return now_s - self._appointed_s >= CONFIRMATION_S

    def resign(self) -> None:
        """Become a candidate again. The new nonce means that no earlier appointment can be confirmed a second time."""
        self._nonce = self._random_bytes(NONCE_BYTES)
        self._signed.clear()
        self._appointed_s = None
        self.generation = 0


def _is_believed(members: Membership, nodes: Iterable[int]) -> bool:
    return len(set(nodes).intersection(members.voters)) > byzantine_faults(len(members.voters))
