"""The keys of simulated nodes."""

from __future__ import annotations

from collections.abc import Callable

from nacl.signing import SigningKey

from net.consensus.epoch import first_epoch
from net.consensus.membership import Membership
from net.messages import Mode

_KEYS = [SigningKey(bytes([number]) * 32) for number in range(1, 17)]
OPERATOR = 1000
OPERATOR_KEY = 15
"""The index of the operator's key among the simulated keys; `OPERATOR` is its member id."""


def signer(node: int) -> Callable[[bytes], bytes]:

    def sign(message: bytes) -> bytes:
        return _KEYS[node].sign(message).signature

    return sign


def roster_of(n: int) -> dict[int, bytes]:
    return {node: bytes(_KEYS[node].verify_key) for node in range(n)}


AUTHORITIES = {OPERATOR: roster_of(OPERATOR_KEY + 1)[OPERATOR_KEY]}


def context_of(epoch: int, witness: bool = False) -> bytes:
    """Return the signing context of a simulated cluster's first Byzantine epoch, the only one that adversaries attack.

    With `witness`, return the context of the Byzantine votes in a cluster that starts in AUTO mode.
    """
    if epoch != 1:
        raise ValueError(f"adversaries know the context of epoch 1 only, not {epoch}")
    if witness:
        return first_epoch(Mode.AUTO, 0, Membership(())).witness_context
    return first_epoch(Mode.BFT, 0, Membership(())).context
