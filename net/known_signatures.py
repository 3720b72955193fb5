"""Remembers the signatures that this process has made or verified, so that it verifies none of them again."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha256
from typing import Final

GENERATION_SIZE: Final = 1_024
"""At least this many of the latest signatures are remembered, and at most twice as many."""


class KnownSignatures:
    """A bounded set of valid signatures, each with its key and data. Threads may share it: a race only forgets some.

    It is empty outside `remembering`, which only a swarm's processes enter. Simulated nodes share one process, and must
    not accept a signature because another of them made it.
    """

    def __init__(self) -> None:
        self._is_on = False
        self._newer: set[tuple[bytes, bytes, bytes]] = set()
        self._older: set[tuple[bytes, bytes, bytes]] = set()

    @contextmanager
    def remembering(self) -> Iterator[None]:
        self._is_on = True
        try:
            yield
        finally:
            self._is_on = False
            self._newer = set()
            self._older = set()

    def add(self, public_key: bytes, data: bytes, signature: bytes) -> None:
        """Remember a signature that is certain to be valid."""
        if not self._is_on:
            return
        if len(self._newer) >= GENERATION_SIZE:
            self._older = self._newer
            self._newer = set()
        self._newer.add((public_key, sha256(data).digest(), signature))

    def has(self, public_key: bytes, data: bytes, signature: bytes) -> bool:
        if not self._is_on:
            return False
        signed = (public_key, sha256(data).digest(), signature)
        return signed in self._newer or signed in self._older


KNOWN_SIGNATURES: Final = KnownSignatures()
