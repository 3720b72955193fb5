"""AUTO mode: payloads the Raft leader holds until they have a Byzantine witness, and the witnesses already used."""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Iterable

from net.consensus.certificate import CertificateError, Verifier, verify_witness
from net.consensus.settings import ConsensusSettings
from net.consensus.submissions import Content
from net.messages import Certificate, Committed, Entry, EntryKind
from net.storage.records import encode_witness

_WITNESSES_KEPT = 8192


class AutoQueue:
    """The Raft leader's queue in AUTO mode, where a critical payload waits for its witness, a Byzantine certificate.

    Items ("contents") are (kind, payload) pairs. The queue also records which witnesses the epoch has used.
    """

    def __init__(
        self,
        context: bytes,
        verifier: Verifier,
        settings: ConsensusSettings,
        may_pass: Callable[[EntryKind, bytes], bool] = lambda kind, payload: True,
    ) -> None:
        """`may_pass(kind, payload)` is False for a payload that needs a Byzantine certificate but cannot get one."""
        self._context = context
        self._may_pass = may_pass
        self._verifier = verifier
        self._limit = settings.pending_limit * 2
        self._queue: deque[Content] = deque()
        self._requested: dict[Content, int] = {}
        self._witnesses: OrderedDict[int, tuple[Content, Certificate]] = OrderedDict()
        self._by_content: dict[Content, list[int]] = {}
        self._used: set[int] = set()
        self._used_floor = 0

    def __len__(self) -> int:
        return len(self._queue)

    def contents(self) -> set[Content]:
        return set(self._queue)

    def add(self, contents: Iterable[Content]) -> list[Content]:
        """Queue `contents`, and return those refused because they need a Byzantine certificate but cannot get one.

        Such contents would block the queue for as long as this node leads. Contents beyond the queue's limit are
        dropped silently; their submitters resend them.
        """
        refused = []
        for content in contents:
            if len(self._queue) >= self._limit:
                break
            if self._may_pass(*content):
                self._queue.append(content)
            else:
                refused.append(content)
        return refused

    def sift(self) -> list[Content]:
        """Remove and return the queued contents that currently need a Byzantine certificate but cannot get one."""
        refused = {content for content in self._queue if not self._may_pass(*content)}
        dropped = [content for content in self._queue if content in refused]
        self._queue = deque(content for content in self._queue if content not in refused)
        return dropped

    def clear(self) -> None:
        """Empty the queue. Call this when the leader changes, before the pending submissions are resent."""
        self._queue.clear()
        self._requested.clear()

    def request_again(self) -> None:
        """Forget which Byzantine certificates were requested, so that all missing ones are requested again."""
        self._requested.clear()

    def unrequested(self, needs_witness: Callable[[EntryKind, bytes], bool]) -> list[Content]:
        """Return the queued contents for which a Byzantine certificate must be requested; mark them as requested."""
        if not self._queue:
            return []
        wanted: list[Content] = []
        needed: dict[Content, int] = {}
        for content in self._queue:
            needed[content] = needed.get(content, 0) + 1
            have = self._requested.get(content, 0) + len(self._by_content.get(content, ()))
            # Call `needs_witness` last: it reads the whole payload, and this loop runs for every message.
            if needed[content] > have and needs_witness(*content):
                self._requested[content] = self._requested.get(content, 0) + 1
                wanted.append(content)
        return wanted

    def ready(self, needs_witness: Callable[[EntryKind, bytes], bool]) -> list[Content]:
        """Pop the contents at the front that can be proposed, attaching a Byzantine certificate where one is needed."""
        ready: list[Content] = []
        while self._queue:
            content = self._queue[0]
            if needs_witness(*content):
                heights = self._by_content.get(content)
                if not heights:
                    break
                height = heights.pop(0)
                if not heights:
                    del self._by_content[content]
                _, witness = self._witnesses.pop(height)
                ready.append((EntryKind.WITNESSED, encode_witness(witness, *content)))
            else:
                ready.append(content)
            self._queue.popleft()
        return ready

    def add_witnesses(self, entries: Iterable[Committed]) -> None:
        """Store the certificates of newly finalized Byzantine blocks, for attaching to the matching queued contents."""
        for committed in entries:
            entry = committed.entry
            if entry.kind not in (EntryKind.DATA, EntryKind.SWITCH) or entry.index in self._used:
                continue
            content = (entry.kind, entry.payload)
            asked = self._requested.get(content, 0)
            if asked > 1:
                self._requested[content] = asked - 1
            elif asked == 1:
                del self._requested[content]
            self._witnesses[entry.index] = (content, committed.certificate)
            self._by_content.setdefault(content, []).append(entry.index)
            while len(self._witnesses) > _WITNESSES_KEPT:
                self._forget(next(iter(self._witnesses)))

    def settle(self, content: Content) -> None:
        """Discard the stored Byzantine certificate for `content`, which has been committed.

        This applies only if the queue is empty, as it is on a follower.
        """
        if not self._queue:
            heights = self._by_content.get(content)
            if heights:
                self._forget(heights[0])

    def use_witness(self, witness: Certificate, entry: Entry) -> bool:
        """Return whether the certificate `witness` is valid for `entry` and not yet used; if so, mark it as used."""
        if witness.context != self._context or witness.index in self._used or witness.index <= self._used_floor:
            return False
        try:
            verify_witness(witness, entry, self._verifier)
        except CertificateError:
            return False
        self._used.add(witness.index)
        if len(self._used) > 2 * _WITNESSES_KEPT:
            # Every node prunes at the same entry, so all accept the same witnesses.
            kept = sorted(self._used)[_WITNESSES_KEPT:]
            self._used_floor = kept[0] - 1
            self._used = set(kept)
        return True

    @property
    def used_witnesses(self) -> tuple[int, tuple[int, ...]]:
        """The Byzantine certificates that have been used, identified by block height, as (floor, heights).

        All up to `floor` count as used, as do those at `heights`. All nodes have the same value after the same entry.
        """
        return self._used_floor, tuple(sorted(self._used))

    def restore_used(self, floor: int, heights: Iterable[int]) -> None:
        """Restore `used_witnesses` from a checkpoint, and discard the stored certificates that count as used."""
        self._used_floor, self._used = floor, set(heights)
        for height in [each for each in self._witnesses if each in self._used or each <= floor]:
            self._forget(height)

    def _forget(self, height: int) -> None:
        content, _ = self._witnesses.pop(height)
        heights = self._by_content[content]
        heights.remove(height)
        if not heights:
            del self._by_content[content]
