"""Decides when a gateway process becomes the active gateway, and when it has been replaced. No I/O.

The gateway does not read the log, so it acts only on what f + 1 voters report, because at least one of them is honest.
That applies in Raft mode too, where a certificate is only one node's signature.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from core.model.rules import NEWEST_RULES
from core.model.state.generations import NONCE_BYTES, Candidacy, sign_candidacy
from core.model.state.handover import Handover, decode_handover, handover_bytes
from net.consensus.membership import Membership, includes_honest_voter
from net.identity import verify_signature

CONFIRMATION_S: Final = 2.0
"""How long an appointed gateway waits for the voters to sign its starting state, before it requests a new appointment.
The signatures may never come: a node that caught up through a snapshot cannot sign the state at an earlier entry."""


class Candidate:
    """Tracks whether this process is a standby or the active gateway, from the voters' reports of appointments."""

    def __init__(self, gateway: int, sign: Callable[[bytes], bytes], random_bytes: Callable[[int], bytes]) -> None:
        self._gateway = gateway
        self._sign = sign
        self._random_bytes = random_bytes
        self._nonce = random_bytes(NONCE_BYTES)
        self._told: dict[int, tuple[int, bytes]] = {}
        """By node, the number and nonce of the latest gateway appointment that the node has reported."""
        self._wanted: dict[int, int] = {}
        """By node, the number of the appointment that the node wants this gateway to replace."""
        self._signed: dict[int, bytes] = {}
        """By node, the encoded starting state (`Handover`) that the node signed for this process's current nonce."""
        self._appointed_s: float | None = None
        self.generation = 0
        """The number of the appointment under which this process is the active gateway; 0 while it is a standby."""

    def hear(self, node: int, number: int, nonce: bytes, *, wanted: bool) -> None:
        """Record a node's report of the current appointment. `wanted`: the node wants this gateway to be active."""
        self._told[node] = number, nonce
        self._wanted.pop(node, None)
        if wanted:
            self._wanted[node] = number

    def offer(self, members: Membership) -> Candidacy | None:
        """Return a signed offer to become the active gateway, or None until f + 1 voters have asked for one.

        Any node can put a signed offer into the log, so signing at one node's request would let it force failovers.
        """
        wanted = {node: number for node, number in self._wanted.items() if self._told[node][1] != self._nonce}
        for number in () if self.generation else sorted(set(wanted.values()), reverse=True):
            if includes_honest_voter([node for node, each in wanted.items() if each == number], members.voters):
                return sign_candidacy(self._gateway, self._nonce, number, self._sign)
        return None

    def confirm(self, node: int, data: bytes, signature: bytes, members: Membership) -> Handover | None:
        """Record a node's signature on the state that this process is to start from (`data`, an encoded `Handover`).

        Once f + 1 voters have signed the same state, return it; this process is then the active gateway. Raises
        ValueError if `data` is malformed.
        """
        key = members.voter_keys.get(node)
        if self.generation or key is None or not verify_signature(key, handover_bytes(data), signature):
            return None
        handover = decode_handover(data)
        if (handover.generation.gateway, handover.generation.nonce) != (self._gateway, self._nonce):
            return None
        if handover.rules != NEWEST_RULES:  # The gateway sends orders under no other log version.
            return None
        self._signed[node] = data
        signers = [each for each, signed in self._signed.items() if signed == data]
        if not includes_honest_voter(signers, members.voters):
            return None
        self.generation = handover.generation.number
        return handover

    def is_replaced(self, members: Membership) -> bool:
        """Return whether f + 1 voters report a later appointment than this process's."""
        later = {node for node, (number, _) in self._told.items() if number > self.generation}
        return bool(self.generation) and includes_honest_voter(later, members.voters)

    def is_overdue(self, members: Membership, now_s: float) -> bool:
        """Return whether this process was appointed `CONFIRMATION_S` ago, and still lacks its signed starting state."""
        appointed = {node for node, (_, nonce) in self._told.items() if nonce == self._nonce}
        if self.generation or not includes_honest_voter(appointed, members.voters):
            self._appointed_s = None
            return False
        if self._appointed_s is None:
            self._appointed_s = now_s
        return now_s - self._appointed_s >= CONFIRMATION_S

    def resign(self) -> None:
        """Become a standby again, with a new nonce, so that no earlier appointment can activate this process twice."""
        self._nonce = self._random_bytes(NONCE_BYTES)
        self._signed.clear()
        self._appointed_s = None
        self.generation = 0
