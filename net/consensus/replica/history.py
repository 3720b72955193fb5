"""The recent committed entries that lagging peers may request, and the choice of which peer to fetch from."""

from __future__ import annotations

from collections.abc import Iterable

from net.messages import Committed, CommittedEntries

ENTRY_BYTES = 512
"""Overhead counted per entry, in addition to its payload, when limiting the size of a response."""


class History:
    """The most recent committed entries, about `limit` at most, contiguous up to `last_index`.

    `digest` is the hash chain of all committed entries, including those that have been dropped.
    """

    __slots__ = ("_entries", "_limit", "digest", "first_index", "last_index", "last_term")

    def __init__(self, base_digest: bytes, limit: int) -> None:
        self.first_index = 1
        self.last_index = 0
        self.last_term = 0
        self.digest = base_digest
        self._entries: list[Committed] = []
        self._limit = limit

    def append(self, committed: Committed) -> None:
        """Append the next committed entry; raise `ValueError` if it does not extend the hash chain."""
        certificate = committed.certificate
        if committed.entry.index != self.last_index + 1 or certificate.parent != self.digest:
            raise ValueError(
                f"decided entry {committed.entry.index} does not follow entry {self.last_index} of this node's log"
            )
        self._entries.append(committed)
        self.last_index += 1
        self.last_term = committed.entry.term
        self.digest = certificate.digest
        # Trim in large steps, so that the list is shifted only once per many entries.
        if len(self._entries) >= self._limit + self._limit // 4 + 1:
            surplus = len(self._entries) - self._limit
            del self._entries[:surplus]
            self.first_index += surplus

    def trim(self, index: int) -> None:
        """Drop the entries up to `index`, which a checkpoint covers; all of them if `index` is beyond the last."""
        surplus = min(index, self.last_index) - self.first_index + 1
        if surplus > 0:
            del self._entries[:surplus]
            self.first_index += surplus

    def restart(self, index: int, term: int, digest: bytes) -> None:
        """Discard all entries and continue after a checkpoint whose last entry has this `index` and `term`."""
        self._entries.clear()
        self.first_index = index + 1
        self.last_index, self.last_term, self.digest = index, term, digest

    def between(self, first_index: int, last_index: int) -> tuple[Committed, ...]:
        """Return the retained entries from `first_index` to `last_index`, inclusive."""
        start = max(0, first_index - self.first_index)
        return tuple(self._entries[start : max(0, last_index - self.first_index + 1)])

    def slice(self, first_index: int, limit: int, limit_bytes: int) -> tuple[Committed, ...]:
        """Return up to `limit` entries and about `limit_bytes` from `first_index` on; none if that index is gone."""
        if not self.first_index <= first_index <= self.last_index:
            return ()
        found: list[Committed] = []
        size = 0
        offset = first_index - self.first_index
        for committed in self._entries[offset : offset + limit]:
            found.append(committed)
            size += len(committed.entry.payload) + ENTRY_BYTES
            if size >= limit_bytes:
                break
        return tuple(found)


# A lagging node sends one fetch request at a time, rotating among the peers that claim to be ahead.
# That claim cannot be verified. If the first claimant were always chosen, a Byzantine peer that claims often would get
# every request and deliver nothing. So only a full response is followed up at once; otherwise the next request goes to
# the least recently used peer. A peer must repeat its claim before it is chosen again, so a dead peer costs only one
# interval.

FETCH_BYTES = 1 << 20
"""Approximate limit on the payload bytes in one fetch response."""


class Fetches:
    """Chooses which peer to ask for missing entries, and limits these requests to one per `interval_s`.

    After a response of the maximum size, the next request may follow at once.
    """

    __slots__ = ("_ahead", "_asked", "_asked_at", "_interval_s", "_questions")

    def __init__(self, interval_s: float) -> None:
        self._interval_s = interval_s
        self._ahead: set[int] = set()
        self._asked: dict[int, int] = {}
        self._asked_at = float("-inf")
        self._questions = 0

    def says_it_is_ahead(self, peer: int, members: Iterable[int], now: float) -> int | None:
        """Record that `peer` claims to be ahead. Return the peer to fetch from now, or None if it is too early."""
        self._ahead.add(peer)
        if now < self._asked_at + self._interval_s:
            return None
        self._ahead.intersection_update((peer, *members))
        turn = min(self._ahead, key=lambda each: (self._asked.get(each, 0), each))
        self.ask(turn, now)
        return turn

    def ask(self, peer: int, now: float) -> None:
        self._ahead.discard(peer)
        self._questions += 1
        self._asked[peer] = self._questions
        self._asked_at = now


def is_full(answer: CommittedEntries, limit: int) -> bool:
    """Return whether the response `answer` holds as many entries as the limits allow, as an honest peer's would.

    Without this check, a Byzantine peer could tie up a lagging node by sending one entry at a time.
    """
    if not answer.entries:
        return False
    size = sum(len(each.entry.payload) + ENTRY_BYTES for each in answer.entries)
    return len(answer.entries) >= limit or size >= FETCH_BYTES or answer.entries[-1].entry.index >= answer.commit_index
