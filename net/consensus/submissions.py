"""What this node submitted and has not seen committed yet, in order."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from hashlib import blake2b

from net.messages import EntryKind

Content = tuple[EntryKind, bytes]


class TooManySubmissions(RuntimeError):
    """The bound on submitted, uncommitted payloads is reached: wait for commits, then submit again."""


class Submissions:
    """An ordered, bounded multiset of contents.

    They are handed to a leader once; when the leader, its term or the epoch changes, all that is still here is handed
    over again. So a submission is ordered at least once; where a leader died between append and commit it may be
    ordered twice, and the state machine above must know its own decisions again.

    A node that goes on from a checkpoint cannot know what of its own was decided behind the checkpoint. All of it at
    once might drive the log so far ahead that the node falls behind it and must go on from a checkpoint again, without
    end. So it begins slowly: the oldest alone, and twice as many whenever those are seen to be decided.
    """

    __slots__ = ("_count", "_counts", "_limit", "_slow", "_under_way", "hand_over_at", "handed_to", "owes_more")

    def __init__(self, limit: int) -> None:
        self._counts: OrderedDict[Content, int] = OrderedDict()
        self._count = 0
        self._limit = limit
        self.handed_to: tuple[int, int, int] | None = None
        """Epoch, term and leader that everything here was handed to; None: hand all of it over again."""
        self.hand_over_at: float | None = None
        """When what is under way is handed over again, as it may be lost; None while nothing is."""
        self.owes_more = False
        """Whether those that were under way are decided, and the next may be handed over."""
        self._slow: int | None = None
        self._under_way = 0

    def __len__(self) -> int:
        return self._count

    def add(self, contents: Iterable[Content]) -> None:
        """Append `contents`, all or none; raises `TooManySubmissions`."""
        fresh = list(contents)
        if self._count + len(fresh) > self._limit:
            raise TooManySubmissions(
                f"the consensus queue is full: {self._count} payloads wait to be committed, the limit is "
                f"{self._limit}; submit more later"
            )
        for content in fresh:
            self._counts[content] = self._counts.get(content, 0) + 1
        self._count += len(fresh)

    @property
    def oldest(self) -> Content | None:
        """What has waited longest: decided first, unless it was lost on its way."""
        return next(iter(self._counts), None)

    def settle(self, content: Content) -> bool:
        """Strike off a content that waits no longer; whether it was one of ours."""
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
        """Strike `content` off where it was one of ours."""
        oldest = next(iter(self._counts), None)
        # Whatever is submitted behind one that was lost must not put off that this one is handed over again.
        if self.settle(content) and content == oldest:
            self.hand_over_at = None

    def begin_slowly(self) -> None:
        """What became of everything here is not known: hand it over again, a little at a time."""
        self._slow = 1 if self._count else None
        self.handed_to = None

    @property
    def is_slow(self) -> bool:
        """Whether what is added now waits for what was there before."""
        return self._slow is not None

    def next(self) -> list[Content]:
        """What should be under way from now on: everything, or while it is slow the oldest few."""
        waiting = self.all()
        self.owes_more = False
        if self._slow is not None and self._slow >= len(waiting):
            self._slow = None
        self._under_way = len(waiting) if self._slow is None else self._slow
        return waiting[: self._under_way]

    def all(self) -> list[Content]:
        """Everything that waits, in the order of submission."""
        return [content for content, count in self._counts.items() for _ in range(count)]


# What an epoch's log has decided, so that a forward which comes late does not have it ordered once more.
#
# Payloads are opaque here. Of those of `core.state.entries` decisions are told apart by step and proposer, reports by
# their sequence number, changes of trading and limits by the signer's clock; but toggles that come back to what they
# were before are the same bytes again, and mean it. So equal bytes are not refused for good: who asks again after a
# while, as `Replica` does for what it submitted and has not seen decided, gets them ordered. A copy that is merely late
# is not said again, and one forward that is replayed or passed on in a circle brings at most one decision in that time.

DECIDED_KEPT = 32_768

ASKED_KEPT = 4_096
"""For each node that forwards, so that one that asks for everything takes nobody's place."""


class Decided:
    """The newest decided contents by their digest, and who asked for one of them again, and when."""

    __slots__ = ("_again_after_s", "_asked", "_digests")

    def __init__(self, again_after_s: float) -> None:
        self._again_after_s = again_after_s
        self._digests: OrderedDict[bytes, None] = OrderedDict()
        self._asked: dict[int, OrderedDict[bytes, float]] = {}

    def __contains__(self, content: Content) -> bool:
        return _digest(content) in self._digests

    def add(self, contents: Iterable[Content]) -> None:
        """These are decided."""
        for content in contents:
            digest = _digest(content)
            self._digests[digest] = None
            self._digests.move_to_end(digest)
        while len(self._digests) > DECIDED_KEPT:
            self._digests.popitem(last=False)

    def is_late(self, sender: int, content: Content, now: float) -> bool:
        """Whether `content`, forwarded by `sender`, is decided, and nothing says that it is meant once more."""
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
