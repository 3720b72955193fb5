"""Tracks this node's uncommitted submissions, and recently committed contents for detecting late duplicates."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from hashlib import blake2b

from net.messages import EntryKind

Content = tuple[EntryKind, bytes]


class TooManySubmissions(RuntimeError):
    """The limit on submitted but uncommitted payloads is reached. Wait for commits, then submit again."""


class Submissions:
    """An ordered, bounded multiset of the (kind, payload) pairs, or "contents", that this node wants committed.

    Contents are sent to the leader once, and again when the leader, its term or the epoch changes. So a submission is
    committed at least once. It may be committed twice if a leader dies between append and commit, so the state machine
    must recognise duplicates.

    A node that restores a checkpoint cannot know which of its submissions the checkpoint covers. Resending them all at
    once could advance the log so far that the node needs another checkpoint, in an endless loop. It therefore uses a
    slow start: it sends only the oldest, and doubles the number each time those are committed.
    """

    __slots__ = ("_count", "_counts", "_limit", "_slow", "_under_way", "hand_over_at", "handed_to", "owes_more")

    def __init__(self, limit: int) -> None:
        self._counts: OrderedDict[Content, int] = OrderedDict()
        self._count = 0
        self._limit = limit
        self.handed_to: tuple[int, int, int] | None = None
        """The (epoch, term, leader) to which the contents were sent; None if they must all be sent again."""
        self.hand_over_at: float | None = None
        """When to resend the contents in flight, in case they were lost; None if there are none."""
        self.owes_more = False
        """While resending gradually: whether all contents sent so far are committed, so that more may be sent."""
        self._slow: int | None = None
        self._under_way = 0

    def __len__(self) -> int:
        return self._count

    def add(self, contents: Iterable[Content]) -> None:
        """Append all of `contents`, or none of them and raise `TooManySubmissions`."""
        fresh = list(contents)
        if self._count + len(fresh) > self._limit:
            raise TooManySubmissions(
                f"the consensus queue is full: {self._count} payloads wait to be committed, the limit is "
                f"{self._limit}; submit more later"
            )
        for content in fresh:
            self._counts[content] = self._counts.get(content, 0) + 1
        self._count += len(fresh)

    def settle(self, content: Content) -> bool:
        count = self._counts.get(content)
        if count is None:
            return False
        if count == 1:
            del self._counts[content]
        else:
            self._counts[content] = count - 1
        self._count -= 1
        if self._slow is not None:
            self._under_way -= 1
            if self._under_way == 0:
                self._slow *= 2
                self.owes_more = True
        if not self._count:
            self._slow = None
        return True

    def decided(self, content: Content) -> None:
        """Remove `content`, which has been committed, if this node submitted it."""
        oldest = next(iter(self._counts), None)
        # Only the oldest content resets the resend timer: later commits must not delay resending a lost one.
        if self.settle(content) and content == oldest:
            self.hand_over_at = None

    def begin_slowly(self) -> None:
        """Begin a slow start: resend the contents a few at a time, because some may already be committed."""
        self._slow = 1 if self._count else None
        self.handed_to = None

    @property
    def is_slow(self) -> bool:
        """Whether contents are being resent a few at a time. New contents must then wait for the older ones."""
        return self._slow is not None

    def next(self) -> list[Content]:
        """Return the contents to send now: all of them, or only the oldest few after `begin_slowly`."""
        waiting = self.all()
        self.owes_more = False
        if self._slow is not None and self._slow >= len(waiting):
            self._slow = None
        self._under_way = len(waiting) if self._slow is None else self._slow
        return waiting[: self._under_way]

    def all(self) -> list[Content]:
        """Return all pending contents in order of submission."""
        return [content for content, count in self._counts.items() for _ in range(count)]


# Recently committed contents of an epoch, so that a late forward does not commit a content twice.
# Payloads are opaque here. Most of those in `core.model.state.entries` are unique: decisions by step and proposer,
# reports by sequence number, changes of trading and limits by the signer's clock. But toggles that return to an earlier
# value repeat the same bytes on purpose, so equal bytes are not refused permanently. They are ordered if the sender
# repeats them after a delay, as `Replica` does for uncommitted submissions. A copy that is merely late is not repeated,
# and a forward that is replayed or circulates in a loop causes at most one commit per delay.

DECIDED_KEPT = 32_768

ASKED_KEPT = 4_096
"""Limit on the duplicate forwards remembered per sender, so that one sender cannot displace another's."""


class Decided:
    """Remembers recently committed submissions by digest, to detect duplicates that peers forward too late."""

    __slots__ = ("_again_after_s", "_asked", "_digests")

    def __init__(self, again_after_s: float) -> None:
        self._again_after_s = again_after_s
        self._digests: OrderedDict[bytes, None] = OrderedDict()
        self._asked: dict[int, OrderedDict[bytes, float]] = {}

    def __contains__(self, content: Content) -> bool:
        return _digest(content) in self._digests

    def add(self, contents: Iterable[Content]) -> None:
        for content in contents:
            digest = _digest(content)
            self._digests[digest] = None
            self._digests.move_to_end(digest)
        while len(self._digests) > DECIDED_KEPT:
            self._digests.popitem(last=False)

    def is_late(self, sender: int, content: Content, now: float) -> bool:
        """Return whether `content`, forwarded by `sender`, is a duplicate of a committed submission. If `sender`
        forwards it again between 1 and 4 times `again_after_s` later, that counts as a new submission."""
        digest = _digest(content)
        if digest not in self._digests:
            return False
        asked = self._asked.setdefault(sender, OrderedDict())
        since = asked.pop(digest, now)
        if self._again_after_s <= now - since <= 4 * self._again_after_s:
            return False
        asked[digest] = since if now - since < self._again_after_s else now
        if len(asked) > ASKED_KEPT:
            asked.popitem(last=False)
        return True


def _digest(content: Content) -> bytes:
    kind, payload = content
    return blake2b(payload, digest_size=16, salt=bytes([kind])).digest()
