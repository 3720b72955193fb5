"""The Raft log of one epoch, in memory: entries above a base, and the hash chain over them."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from operator import attrgetter

from net.consensus.certificate import entry_digest
from net.messages import Entry

_ENTRY_BYTES = 64
_TERM = attrgetter("term")


class RaftLog:
    """The in-memory Raft log, holding entries `base_index + 1` to `last_index`.

    The base summarises all earlier entries by the index, term and hash chain of the last one. It is either the end of
    the previous epoch (term 0) or a checkpoint (§7).
    """

    __slots__ = ("_digests", "_entries", "base_digest", "base_index", "base_term")

    def __init__(self, base_index: int, base_digest: bytes) -> None:
        self.base_index = base_index
        self.base_digest = base_digest
        self.base_term = 0
        self._entries: list[Entry] = []
        self._digests: list[bytes] = []

    @property
    def last_index(self) -> int:
        return self.base_index + len(self._entries)

    @property
    def last_term(self) -> int:
        return self._entries[-1].term if self._entries else self.base_term

    def term_at(self, index: int) -> int | None:
        """Return the term of the entry at `index`, which may be the base; None if `index` is outside the log."""
        if index == self.base_index:
            return self.base_term
        offset = index - self.base_index - 1
        return self._entries[offset].term if 0 <= offset < len(self._entries) else None

    def entry_at(self, index: int) -> Entry:
        return self._entries[self._offset(index)]

    def digest_at(self, index: int) -> bytes:
        """Return the hash chain up to `index`, which may be the base; raise `IndexError` outside the log."""
        return self.base_digest if index == self.base_index else self._digests[self._offset(index)]

    def slice(self, first_index: int, limit: int, limit_bytes: int | None = None) -> tuple[Entry, ...]:
        """Return up to `limit` entries from `first_index` on, or none if the log does not hold that index.

        The entries total at most `limit_bytes`, except that the first entry is returned whatever its size.
        """
        offset = first_index - self.base_index - 1
        if not 0 <= offset < len(self._entries):
            return ()
        found = self._entries[offset : offset + limit]
        if limit_bytes is not None:
            size = 0
            for count, entry in enumerate(found):
                size += len(entry.payload) + _ENTRY_BYTES
                if size > limit_bytes and count:
                    return tuple(found[:count])
        return tuple(found)

    def first_index_of_term(self, index: int) -> int:
        """Return the first index whose entry has the same term as the entry at `index` (fast backtracking, §5.3).

        One term may span the whole log. Terms never decrease along a log, so a binary search is used.
        """
        offset = self._offset(index)
        return self.base_index + 1 + bisect_left(self._entries, self._entries[offset].term, 0, offset, key=_TERM)

    def put(self, first_index: int, entries: Sequence[Entry]) -> None:
        """Replace the log from `first_index` on with `entries`.

        Raises `IndexError` if that would leave a gap or reach below the base.
        """
        offset = first_index - self.base_index - 1
        if not 0 <= offset <= len(self._entries):
            raise IndexError(
                f"entries from index {first_index} do not fit the log: they must overlap or directly follow its "
                f"range {self.base_index + 1}..{self.last_index}"
            )
        if offset < len(self._entries):
            del self._entries[offset:]
            del self._digests[offset:]
        digest = self._digests[-1] if self._digests else self.base_digest
        for entry in entries:
            digest = entry_digest(digest, entry)
            self._entries.append(entry)
            self._digests.append(digest)

    def compact(self, index: int) -> None:
        """Drop the entries up to `index`, which becomes the base; raise `IndexError` if it is outside the log."""
        if index == self.base_index:
            return
        offset = self._offset(index)
        self.base_term, self.base_digest = self._entries[offset].term, self._digests[offset]
        self.base_index = index
        del self._entries[: offset + 1]
        del self._digests[: offset + 1]

    def restart(self, index: int, term: int, digest: bytes) -> None:
        """Make a peer's checkpoint at `index` the base. Later entries are kept if the log matches it (§7)."""
        held = self.base_index < index <= self.last_index
        if held and self.term_at(index) == term and self.digest_at(index) == digest:
            self.compact(index)
            return
        self.base_index, self.base_term, self.base_digest = index, term, digest
        self._entries.clear()
        self._digests.clear()

    def _offset(self, index: int) -> int:
        offset = index - self.base_index - 1
        if not 0 <= offset < len(self._entries):
            raise IndexError(f"index {index} is outside the log's range {self.base_index + 1}..{self.last_index}")
        return offset
