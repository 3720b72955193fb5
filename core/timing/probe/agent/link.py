"""The probe's connection to `tradetui profile`, and the messages on it.

The probe sends frames: two little-endian uint32 lengths, a JSON object, and an array of native int64. Bytes that do
not fit into the socket at exit go to the file `unsent-PID` in the probe's folder. The object's `type` is one of:

    hello     version, pid, argv, python
    span      id, name, role, state, file, line, reason, never_imported, known (names to suggest), first_cycle, base
    nodes     nodes: [parent node, span] for each new position in the call tree; node 0 is the cycle
    switches  names: switch i is bit i of a mask
    cycles    total, skipped, dropped, clock_ns (Unix time minus the probe's clock),
              probe_thread (the native id of the probe's thread).
              The array has for each cycle: number, span, start, end, switches, cpu_ns, run_queue_ns (-1: unknown),
              failed, n, m, lane, k; then k links (see `lanes`); then n times (call, start, end), where a call is a
              node with a lane and flags (see `spans.LANE_UNIT`), or -1 for a pause that `--try` caused; then
              m times (node, count, ns) for the calls beyond INTERVALS_MAX
    progress  open: [span, ns so far]; background: [span, count, ns]
    samples   frames: [name, file, line, origin, timeable, shared] for each new frame; ns; count;
              stacks: [inside a cycle, frames from the outermost, count, seen_ns, weight_ns];
              spots: [ns, innermost timed frame, its line or 0, the frame that it calls, if any]
    run       run_ns, start_up_ns, cycles_ns, rows, sampled_ns: see `core.observe.program.messages.Run`
    candidates  rows, sampled_ns, has_marks: see `core.observe.program.messages.Candidates`
    evidence  cycles, readings, intervals, clock_ns: see `core.observe.program.messages.Evidence`
    sightings  rows, thread: see `core.observe.program.messages.Sightings`
    try       index, report
    notice    text
    exit      left_fork (optional): the process has forked, and ends without waiting for a child

The probe receives one JSON object per line, whose `type` is `switches` (mask), `sample` (seconds, extend),
`time` (names seen in samples), `untime` (names, reason), `cycle` (a candidate's name or "", is_only) or,
if it is attached, `leave`.
"""

from __future__ import annotations

import _socket
import json
import os
import sys
from _struct import pack

from . import marks
from .lanes import LINK_FIELDS
from .recording import Recorder
from .sampler import Sampler
from .spans import OUTSIDE, Cycle, Role, Span, now_ns, time_ns
from .system.descriptors import move_to_high_number
from .watch import available_evidence

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections import deque
    from typing import Any

VERSION = 2
UNSENT_BYTES_MAX = 16 << 20
RUN_INTERVAL_NS = 500_000_000
_SPAN_FIELDS = ("name", "role", "state", "file", "line", "reason", "never_imported", "known", "first_cycle", "base")


class Link:
    """A connection to `tradetui profile` that never blocks."""

    def __init__(self, path: str) -> None:
        # `json.dumps` and `json.loads` may become stages of the program, to which the probe's calls must not add.
        self.dumps = json.JSONEncoder(ensure_ascii=False).encode
        self.loads = json.JSONDecoder().decode
        self.flags = getattr(_socket, "MSG_NOSIGNAL", 0)  # The program may have restored SIGPIPE's default.
        self.unsent = bytearray()
        self.received = b""
        descriptor = move_to_high_number(_socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM).detach())
        self.socket = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM, 0, descriptor)
        self.inode = os.fstat(self.socket.fileno()).st_ino
        try:  # noqa: SIM105
            self.socket.setsockopt(_socket.SOL_SOCKET, _socket.SO_SNDBUF, 1 << 20)
        except OSError:  # With a smaller buffer, more data waits in `unsent`.
            pass
        try:
            self.socket.setblocking(False)
            self.socket.connect(path)
        except OSError:
            self.close()
            raise
        self.put("hello", version=VERSION, pid=os.getpid(), argv=sys.argv, python=sys.version.split()[0])
        try:  # noqa: SIM105
            # The collector needs the process id even if the program freezes before the probe's thread first sends.
            del self.unsent[: self.socket.send(self.unsent, self.flags)]
        except OSError:  # `exchange` tries again, and reports the failure.
            pass

    def put(self, kind: str, numbers: list[int] | None = None, **fields: Any) -> None:
        # Undecodable file names contain lone surrogates, which strict JSON readers refuse.
        head = self.dumps({"type": kind, **fields}).encode("utf-8", "replace")
        body = pack(f"{len(numbers)}q", *numbers) if numbers else b""
        self.unsent += len(head).to_bytes(4, "little") + len(body).to_bytes(4, "little") + head + body

    def is_ours(self) -> bool:
        """Return whether the descriptor is still our socket; the program may have closed it and reused the number."""
        try:
            return os.fstat(self.socket.fileno()).st_ino == self.inode
        except OSError:
            return False

    def exchange(self) -> list[Any]:
        """Send as much queued data as the socket accepts, and return the commands that have arrived.

        Raises OSError if the listener is gone.
        """
        if not self.is_ours():
            raise ConnectionError
        try:
            while self.unsent:
                del self.unsent[: self.socket.send(self.unsent, self.flags)]
        except BlockingIOError:
            pass
        try:
            data = self.socket.recv(1 << 16)
        except BlockingIOError:
            return []
        if not data:
            raise ConnectionError
        *lines, self.received = (self.received + data).split(b"\n")
        return [self.loads(line.decode()) for line in lines]

    def close(self) -> None:
        if self.is_ours():
            self.socket.close()
        else:
            self.socket.detach()


def _drained(rows: deque[Any]) -> list[Any]:
    return [rows.popleft() for _ in range(len(rows))]


class Reporter:
    """Queues new recordings and samples on `link`, and remembers what has already been sent on that connection."""

    def __init__(self, link: Link, recorder: Recorder, sampler: Sampler) -> None:
        self.link = link
        self._recorder = recorder
        self._sampler = sampler
        self._spans: dict[int, tuple[Any, ...]] = {}
        self._available: dict[str, bool] = {}
        self._nodes = 1
        self._frames = 0
        self._switches = 0
        self._totals: tuple[int, ...] = ()
        self._was_open = False
        self._run_due_ns = self._candidates_due_ns = 0

    def report(self, last: bool = False) -> None:
        """Queue everything that has not been sent yet.

        Cycles and calls are read before spans and nodes, so that every span and node that they refer to is included.
        """
        link, recorder, sampler = self.link, self._recorder, self._sampler
        watched = _drained(recorder.watched.rows)
        cycles = _drained(recorder.finished)
        if len(link.unsent) > UNSENT_BYTES_MAX:  # The listener is stopped or slow.
            recorder.dropped += len(cycles)
            cycles = []
            sampler.stacks, sampler.spots = {}, {}
            sampler.count = sampler.ns = 0
            if not last:
                return
        now, running = now_ns(), list(recorder.open)
        opened = [[each.span.index, now - each.start] for each in running if each.start]
        calls = [call for each in (*running, OUTSIDE.cycle) for call in list(each.running)[:50]]
        opened += [[node.span.index, now - start] for call in calls for node, start in call.unfinished()]
        nodes = recorder.nodes[self._nodes :]
        spans = [span for span in list(recorder.spans.values()) if span.role is not Role.INTERNAL]
        self._put_spans(spans)
        if nodes:
            self._nodes += len(nodes)
            link.put("nodes", nodes=[[node.parent.index, node.span.index] for node in nodes])
        if len(recorder.switch_names) > self._switches:
            self._switches = len(recorder.switch_names)
            link.put("switches", names=recorder.switch_names[: self._switches])
        self._put_cycles(cycles)
        self._put_progress(opened, spans)
        recorder.watch.take_collections()
        readings, intervals = _drained(recorder.watch.readings), _drained(recorder.watch.intervals)
        if watched or readings:
            if not self._available:  # Not at the start: a program loses access to /proc if it drops its privileges.
                self._available = available_evidence()
            rows = {"cycles": watched, "readings": readings, "intervals": intervals}
            link.put("evidence", None, clock_ns=time_ns() - now_ns(), **rows, **self._available)
        if sampler.stacks:
            stacks = [[inside, stack, *totals] for (inside, stack), totals in sampler.stacks.items()]
            frames, spots = sampler.rows[self._frames :], [[ns, *spot] for spot, ns in sampler.spots.items()]
            link.put("samples", frames=frames, stacks=stacks, spots=spots, count=sampler.count, ns=sampler.ns)
            sampler.spots = {}
            self._frames, sampler.stacks, sampler.count, sampler.ns = len(sampler.rows), {}, 0, 0
        if recorder.clock.first_cycle_ns and (last or now > self._run_due_ns):
            self._put_run()
        if sampler.candidates and (not recorder.begun or now > self._candidates_due_ns):
            link.put("candidates", None, has_marks=bool(marks.imported), **sampler.candidates.report())
            self._candidates_due_ns = now + RUN_INTERVAL_NS
        for index, trial in enumerate(recorder.trials):
            for report in trial.poll():
                link.put("try", index=index, report=report)
        for text in [text for text, sent in list(recorder.notices.items()) if not sent]:
            recorder.notices[text] = True
            link.put("notice", text=text)

    def _put_run(self) -> None:
        recorder, clock, now = self._recorder, self._recorder.clock, now_ns()
        cycles_ns = clock.covered_ns + recorder.skipped_ns + (now - clock.opened_ns if recorder.open else 0)
        times = {"run_ns": now - clock.started_ns, "start_up_ns": clock.first_cycle_ns - clock.started_ns}
        self.link.put("run", None, cycles_ns=max(cycles_ns, 0), **times, **self._sampler.outside.report())
        self._run_due_ns = now + RUN_INTERVAL_NS

    def _put_spans(self, spans: list[Span]) -> None:
        for span in spans:
            facts = (span.state, span.role, span.line, span.reason, span.base)
            if self._spans.get(span.index) != facts:
                self._spans[span.index] = facts
                self.link.put("span", None, id=span.index, **{name: getattr(span, name) for name in _SPAN_FIELDS})

    def _put_cycles(self, cycles: list[Cycle]) -> None:
        recorder = self._recorder
        numbers: list[int] = []
        for cycle in cycles:
            intervals, folded = cycle.intervals[:], list(cycle.folded.items())
            links = recorder.lanes.links_of(cycle)
            numbers += (cycle.number, cycle.span.index, cycle.start, cycle.end, cycle.switches, cycle.cpu_ns)
            numbers += (cycle.run_queue_ns, cycle.failed, len(intervals) // 3, len(folded))
            numbers += (cycle.lane, len(links) // LINK_FIELDS)
            numbers += links
            numbers += intervals
            for node, (count, ns) in folded:
                numbers += (node.index, count, ns)
        totals = (recorder.timed, recorder.skipped, recorder.dropped)
        if cycles or (totals != self._totals and any(totals)):
            self._totals = totals
            counts = {"skipped": recorder.skipped, "dropped": recorder.dropped}
            total = recorder.timed - len(recorder.finished) + counts["skipped"]
            self.link.put(
                "cycles",
                numbers,
                probe_thread=recorder.watched.probe_thread,
                total=total,
                clock_ns=time_ns() - now_ns(),
                **counts,
            )

    def _put_progress(self, opened: list[list[int]], spans: list[Span]) -> None:
        background = []
        for span in spans:
            count, ns, (sent_count, sent_ns) = span.background_count, span.background_ns, span.sent_background
            if ns > sent_ns:
                background.append([span.index, count - sent_count, ns - sent_ns])
                span.sent_background = count, ns
        if opened or background or self._was_open:
            self._was_open = bool(opened)
            self.link.put("progress", open=opened[:200], background=background)
