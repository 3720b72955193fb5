"""A buffer for the effects that a protocol core produces during one call."""

from __future__ import annotations

from collections.abc import Iterable

from net.consensus.effects import Effect, Evidence, Persist, Send, Sync
from net.messages import ConsensusMessage
from net.storage.records import Record, encode_record


class Outbox:
    """Collects one core's effects in order. `peers` are the recipients of its broadcasts."""

    __slots__ = ("_effects", "_peers")

    def __init__(self, peers: tuple[int, ...]) -> None:
        self._peers = peers
        self._effects: list[Effect] = []

    def add(self, effect: Effect) -> None:
        self._effects.append(effect)

    def send(self, to: int, message: ConsensusMessage) -> None:
        self._effects.append(Send(to, message))

    def send_all(self, messages: Iterable[ConsensusMessage]) -> None:
        for message in messages:
            self._effects.extend([Send(peer, message) for peer in self._peers])

    def persist(self, record: Record, sync: bool = False) -> None:
        """Append `record` to the durable log. With `sync`, later effects wait until it is on disk."""
        self._effects.append(Persist(encode_record(record)))
        if sync:
            self._effects.append(Sync())

    def suspect(self, culprit: int, reason: str) -> None:
        """Report misbehaviour that this node observed but cannot prove to others."""
        self._effects.append(Evidence(culprit, reason, b""))

    def take(self) -> list[Effect]:
        effects, self._effects = self._effects, []
        return effects
