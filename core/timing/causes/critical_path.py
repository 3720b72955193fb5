"""Follows a cycle's critical path through the swarm's processes.

While the leader's task runs, the path is on the leader. Each of its waits is followed backwards: from a process to the
sender of the message that last woke it, and so on, until the beginning of the wait. A slow node whose message the
leader did not wait for woke nobody on this chain, so it is never on the path.

The time between sending and receiving a message belongs to the receiver if that was busy, queued or frozen, and to the
network if it was idle.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from operator import attrgetter
from typing import Final, NamedTuple

from msgspec.structs import replace

from core.model.traced_cycles import CycleCause, Segment
from core.timing.causes.evidence import VENUE_ID, Excerpt, Interval
from core.timing.causes.timeline import Label, Piece, ProcessTimelines
from core.timing.causes.verdict import segments_of
from core.timing.clocks import MemberClock, offset_from
from core.timing.events import EventKind
from core.timing.probe.agent.waits import Wait
from core.timing.probe.agent.watch import NOTABLE_NS

HOPS_MAX: Final = 1_000
BUSY_BEFORE_NS: Final = 3_000_000
"""A process that was busy for this long before a message was sent did not wait for that message."""
JOB_WAKE_NS: Final = 5_000_000
"""The longest time that the event loop needs to notice the end of a job: one switch interval."""
RECENT_NS: Final = 25_000_000
WAKERS_MAX: Final = 8
POLL_MIN_NS: Final = 20_000_000
POLLS_MAX: Final = 60
_UNEXPLAINED: Final = (CycleCause.LOCK_OR_SLEEP, CycleCause.UNKNOWN)
_IDLE: Final = (Wait.IDLE, Wait.NOT_SAMPLED)
_TIME: Final = attrgetter("time_ns")


class Receipt(NamedTuple):
    time_ns: int
    """When the process began to read. The message may have arrived during the read, until `handled_ns`."""
    handled_ns: int
    peer: int
    key: int | tuple[str, ...]
    """The message's checksum, or the id of the order that it is about."""


class _Route(NamedTuple):
    """Decides where the path goes on from a message whose receiver was already busy when it was sent.

    The receiver may have been doing the awaited work, or unrelated work while it waited for the sender.
    """

    senders_followed: int
    """The path goes to the sender of this many such messages, the last one first. After that it stays on receivers."""
    unread_min_ns: int = 0
    """A message that was read sooner than this always leads to its sender."""


_ROUTES: Final = (_Route(0, BUSY_BEFORE_NS), *map(_Route, (0, 1, 2, 3, HOPS_MAX)))
"""The most likely one comes first."""


class ProcessRecord:
    """One process's excerpt, converted to the leader's clock."""

    def __init__(self, name: str, excerpt: Excerpt, shift_ns: int, client: int = 0) -> None:
        """`shift_ns` is added to every time. For the venue, `client` is the id of the gateway."""
        self.name = name
        self.shift_ns = shift_ns
        self._thread = excerpt.thread
        readings, intervals = excerpt.readings, excerpt.intervals
        if shift_ns:
            readings = [replace(each, time_ns=each.time_ns + shift_ns) for each in readings]
            intervals = [replace(i, start_ns=i.start_ns + shift_ns, end_ns=i.end_ns + shift_ns) for i in intervals]
        self.timelines = ProcessTimelines(readings, intervals)
        self.receipts: list[Receipt] = []
        self.sends: dict[int | tuple[str, ...], list[tuple[int, int]]] = defaultdict(list)
        """By key, the start and end of each transmission of a message."""
        self.waits: list[tuple[int, int]] = []
        self.quorums: list[tuple[int, int]] = []
        """When each quorum was completed, and by which peer."""
        for event in excerpt.events:
            start_ns = event.start_ns + shift_ns
            end_ns = event.end_ns + shift_ns
            match event.kind:
                case EventKind.SENT:
                    self.sends[event.key].append((start_ns, end_ns))
                case EventKind.RECEIVED:
                    self.receipts.append(Receipt(start_ns, end_ns, event.peer, event.key))
                case EventKind.PLACE:
                    self.sends[event.orders].append((start_ns, start_ns))
                    self.receipts.append(Receipt(end_ns, end_ns, VENUE_ID, event.orders))
                case EventKind.MATCH:
                    self.receipts.append(Receipt(start_ns, start_ns, client, event.orders))
                    self.sends[event.orders].append((end_ns, end_ns))
                case EventKind.QUORUM:
                    self.quorums.append((end_ns, event.peer))
                case EventKind.SUSPENDED:
                    self.waits.append((start_ns, end_ns))
        self.receipts.sort(key=_TIME)

    def pieces(self, start_ns: int, end_ns: int) -> list[Piece]:
        return self.timelines.of_thread(self._thread, start_ns, end_ns)

    def waker(self, at_ns: int) -> Receipt | Interval | None:
        """Return the message or the finished job that the process last reacted to before `at_ns`."""
        at = bisect_right(self.receipts, at_ns - 1, key=_TIME)
        # Of the messages that were read together, the first one arrived first.
        receipt = self.receipts[bisect_left(self.receipts, self.receipts[at - 1].time_ns, key=_TIME)] if at else None
        ended = (each for each in self.timelines.jobs if each.end_ns <= at_ns and each.start_ns < at_ns)
        job = max(ended, key=attrgetter("end_ns"), default=None)
        is_job = job is not None and (receipt is None or job.end_ns >= min(receipt.time_ns, at_ns - JOB_WAKE_NS))
        return job if is_job else receipt

    def wakers(self, start_ns: int, end_ns: int, gateway: int) -> list[Receipt | Interval | None]:
        """Return what may have ended one of the leader's waits, the most likely first.

        If a quorum was completed during the wait, or before the next one, that is the message which completed it.
        Otherwise it is the last message from the `gateway`.
        """
        until_ns = next((start for start, _ in self.waits if start >= end_ns), end_ns + RECENT_NS)
        quorums = [(abs(at_ns - end_ns), peer) for at_ns, peer in self.quorums if start_ns < at_ns < until_ns]
        recent = [each for each in self.receipts[::-1] if max(start_ns, end_ns - RECENT_NS) < each.handled_ns < end_ns]
        # While a job runs, the leader wakes now and then only to check its time limit.
        running = (replace(job, end_ns=end_ns) for job in self.timelines.jobs if job.start_ns < end_ns < job.end_ns)
        latest = next(running, None) or self.waker(end_ns)
        if isinstance(latest, Interval):
            return [latest, *recent[:WAKERS_MAX]]
        awaited = min(quorums)[1] if quorums else gateway
        likely = [each for each in recent if each.peer == awaited]
        return [*likely[:1], latest, *recent[:WAKERS_MAX]]

    def sent_ns(self, receipt: Receipt) -> int | None:
        """Return when this process sent a message; None if that was before its excerpt begins."""
        sends = [end_ns for start_ns, end_ns in self.sends.get(receipt.key, ()) if start_ns <= receipt.handled_ns]
        return min(sends[-1], receipt.time_ns) if sends else None

    def was_busy_before(self, at_ns: int) -> bool:
        pieces = self.pieces(at_ns - BUSY_BEFORE_NS, at_ns)
        return sum(each.end_ns - each.start_ns for each in pieces if each.label.wait in _IDLE) < NOTABLE_NS // 2

    def busy_until_ns(self, start_ns: int, end_ns: int) -> int:
        """Return the first time from `start_ns` on at which the process was idle for long, or else `end_ns`."""
        idle = (each for each in self.pieces(start_ns, end_ns) if each.label.wait in _IDLE)
        return next((each.start_ns for each in idle if each.end_ns - each.start_ns > NOTABLE_NS), end_ns)


def on_leaders_clock(
    excerpts: Mapping[int, Excerpt],
    *,
    clocks: Mapping[int, MemberClock],
    names: Mapping[int, str],
    leader: int,
    gateway: int,
) -> dict[int, ProcessRecord]:
    """Return the record of each process that has an excerpt of one cycle. The leader must be among them."""
    leaders = excerpts[leader]
    records = {leader: ProcessRecord(names[leader], leaders, 0)}
    for member in sorted(excerpts.keys() - {leader, VENUE_ID}):
        own = excerpts[member]
        estimate = offset_from(clocks, member, leader, leaders.readings[0].time_ns)
        narrowed = estimate.narrowed(_transits_ns(leaders, leader, own), _transits_ns(own, member, leaders))
        # The error grows if a receipt was taken for that of an equal message.
        offset = min(narrowed, estimate, key=attrgetter("error_ns"))
        records[member] = ProcessRecord(names[member], own, -offset.ahead_ns)
    if VENUE_ID in excerpts and gateway in records:  # The embedded venue runs on its gateway's machine.
        records[VENUE_ID] = ProcessRecord(names[VENUE_ID], excerpts[VENUE_ID], records[gateway].shift_ns, gateway)
    return records


def _transits_ns(sender: Excerpt, sender_id: int, receiver: Excerpt) -> Iterator[int]:
    """Yield the time from each message's first sending until its receipt, each on its own process's clock."""
    sent_ns = {each.key: each.start_ns for each in reversed(sender.events) if each.kind is EventKind.SENT}
    for each in receiver.events:
        if each.kind is EventKind.RECEIVED and each.peer == sender_id and each.key in sent_ns:
            yield each.end_ns - sent_ns[each.key]


def _timers_ns(path: Sequence[Segment]) -> int:
    return sum(each.end_ns - each.start_ns for each in path if each.cause in _UNEXPLAINED and not each.where)


def _is_timer(path: Sequence[Segment], length_ns: int) -> bool:
    """Return whether much of a path is idle time that no message explains."""
    return 4 * _timers_ns(path) > length_ns and _timers_ns(path) >= BUSY_BEFORE_NS


class CriticalPath:
    """The critical path of one cycle. Arguments are on the leader's clock; segments count from the cycle's start."""

    def __init__(
        self, records: Mapping[int, ProcessRecord], names: Mapping[int, str], leader: int, gateway: int, start_ns: int
    ) -> None:
        """`records` and `names` are keyed by peer id. A process without a record was not reachable."""
        self._records = records
        self._names = names
        self._leader = leader
        self._start_ns = start_ns
        self._gateway = gateway

    def until(self, end_ns: int) -> list[Segment]:
        """Return the path from the cycle's start to `end_ns`, in order and without gaps."""
        leader, at_ns = self._records[self._leader], self._start_ns
        path: list[Segment] = []
        waits = [each for each in leader.waits if each[1] <= end_ns]
        for at, (wait_start_ns, wait_end_ns) in enumerate(waits):
            if at_ns < wait_end_ns:
                start_ns = max(at_ns, wait_start_ns)
                through = self._through_wait(start_ns, wait_end_ns)
                if wait_end_ns - start_ns >= POLL_MIN_NS and _is_timer(through, wait_end_ns - start_ns):
                    through = self._through_polls(start_ns, waits[at + 1 : at + 1 + POLLS_MAX]) or through
                path += self._local(leader, at_ns, start_ns) + through
                at_ns = self._start_ns + through[-1].end_ns if through else wait_end_ns
        return path + self._local(leader, at_ns, end_ns)

    def others(self, path: list[Segment], end_ns: int) -> list[Segment]:
        """Return what each process did while the path was elsewhere, without its idle time."""
        found: list[Segment] = []
        for record in self._records.values():
            own = [each for each in path if each.process == record.name and each.cause is not CycleCause.NETWORK]
            edges = [0, *(ns for each in own for ns in (each.start_ns, each.end_ns)), end_ns - self._start_ns]
            for start_ns, stop_ns in zip(edges[::2], edges[1::2], strict=True):
                pieces = (
                    record.pieces(self._start_ns + start_ns, self._start_ns + stop_ns) if start_ns < stop_ns else []
                )
                active = (each for each in pieces if each.label.cause is not CycleCause.UNKNOWN)
                found += segments_of(active, record.name, self._start_ns)
        return found

    def _through_wait(self, start_ns: int, end_ns: int) -> list[Segment]:
        """Return the path through one wait of the leader.

        A heartbeat or a brief task may coincide with the awaited message, and the path through either ends at a timer.
        If the most likely path does so, the others are tried too.
        """
        tried: list[list[Segment]] = []
        wakers = self._records[self._leader].wakers(start_ns, end_ns, self._gateway)
        for waker, route in product(wakers, _ROUTES):
            parts = list(self._backwards(start_ns, end_ns, waker, route))
            path = [segment for part in reversed(parts) for segment in part]
            if not _is_timer(path, end_ns - start_ns):
                return path
            tried.append(path)
        return min(tried, key=_timers_ns)

    def _through_polls(self, start_ns: int, later_waits: Sequence[tuple[int, int]]) -> list[Segment]:
        """Return the path from `start_ns` to the first report of the gateway that explains the time since; else none.

        While the leader waits for orders to close, it polls the gateway. Those waits end at a timer, not at the cause.
        """
        receipts = [each for each in self._records[self._leader].receipts if each.peer == self._gateway]
        for wait_start_ns, end_ns in later_waits:
            for receipt in [each for each in receipts if wait_start_ns < each.handled_ns < end_ns][-WAKERS_MAX:]:
                parts = list(self._backwards(start_ns, end_ns, receipt, _ROUTES[0]))
                path = [segment for part in reversed(parts) for segment in part]
                if not _is_timer(path, end_ns - start_ns):
                    return path
        return []

    def _backwards(
        self, first_ns: int, at_ns: int, waker: Receipt | Interval | None, route: _Route
    ) -> Iterator[list[Segment]]:
        """Yield the parts of the path through a wait that `waker` ended, the last part first."""
        process = self._leader
        busy_receivers = 0
        for hop in range(HOPS_MAX):
            record = self._records[process]
            waker = record.waker(at_ns) if hop else waker
            if at_ns <= first_ns or waker is None:
                break
            woken_ns = max(first_ns, waker.time_ns if isinstance(waker, Receipt) else waker.end_ns)
            yield self._local(record, woken_ns, at_ns)
            at_ns = woken_ns
            if at_ns <= first_ns:
                return
            if isinstance(waker, Interval):
                began_ns = max(first_ns, waker.start_ns)
                yield segments_of(record.timelines.of_job(waker, began_ns, at_ns), record.name, self._start_ns)
                at_ns = began_ns
                continue
            sent_ns = self._sent_ns(record, waker)
            sent_ns = first_ns if sent_ns is None else max(first_ns, sent_ns)
            yield self._in_flight(process, waker.peer, sent_ns, at_ns)
            was_busy = at_ns - sent_ns >= route.unread_min_ns and record.was_busy_before(sent_ns)
            busy_receivers += was_busy
            stays = was_busy and busy_receivers > route.senders_followed
            if waker.peer in self._records and not stays:
                process = waker.peer
            at_ns = sent_ns
        yield self._local(self._records[process], first_ns, at_ns)

    def _sent_ns(self, receiver: ProcessRecord, receipt: Receipt) -> int | None:
        """Return when a message was sent. If the venue has no record, return when the gateway sent it the request."""
        sender = self._records.get(receipt.peer, receiver if receipt.peer == VENUE_ID else None)
        sent_ns = None if sender is None else sender.sent_ns(receipt)
        if sender is None or sender is receiver or sent_ns is None:
            return sent_ns
        if receipt.peer == VENUE_ID or receiver is self._records.get(VENUE_ID):
            # Orders and responses are recorded when they are queued, and leave only when the event loop gets to them.
            return sender.busy_until_ns(sent_ns, receipt.time_ns)
        return sent_ns

    def _local(self, record: ProcessRecord, start_ns: int, end_ns: int) -> list[Segment]:
        """Return a process's part of the path. If it is idle although no message is under way, it awaits a timer."""

        def label(piece: Piece) -> Label:
            if piece.label.wait not in _IDLE:
                return piece.label
            if piece.end_ns - piece.start_ns < NOTABLE_NS:  # Readings are too far apart to place so short an idle time.
                return Label(CycleCause.COMPUTING)
            # A gateway may also be waiting for a fill, which is not recorded.
            is_timer = piece.label.wait is Wait.IDLE and record is not self._records.get(self._gateway)
            return Label(CycleCause.LOCK_OR_SLEEP if is_timer else CycleCause.UNKNOWN)

        pieces = (each._replace(label=label(each)) for each in record.pieces(start_ns, end_ns))
        return segments_of(pieces, record.name, self._start_ns)

    def _in_flight(self, receiver: int, sender: int, sent_ns: int, received_ns: int) -> list[Segment]:
        record = self._records[receiver]
        far_end = sender if receiver == self._leader or sender == VENUE_ID else receiver
        is_known = sender in self._records or sender == VENUE_ID
        name = self._names.get(far_end if is_known else sender, record.name)
        idle = Label(CycleCause.NETWORK if is_known else CycleCause.UNKNOWN)
        found: list[Segment] = []
        for piece in record.pieces(sent_ns, received_ns):
            is_idle = piece.label.wait in _IDLE
            found += segments_of(
                [piece._replace(label=idle) if is_idle else piece], name if is_idle else record.name, self._start_ns
            )
        return found
