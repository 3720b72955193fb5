"""Collects a swarm's hangs: those that its leaders report, and that of a leader which is too stuck to report."""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Final

from core.model.hangs import Hang, HangState
from core.model.messages import NodeReport
from core.model.node_status import Duty
from core.model.records import EventRow, Severity
from core.model.traced_cycles import CycleCause
from core.observe.client.hangs.description import hang_text
from core.observe.client.hangs.frozen import SilentProcess, printable_places
from core.session.store import is_alive
from core.timing.hangs.leader import HANGS_SENT
from core.timing.hangs.log import HANGS_KEPT, PLACES_KEPT

EARLY_LOOK_S: Final = 0.4
"""A freeze takes two looks to confirm, so the first one precedes the moment at which a node counts as silent."""
OWN_STALL_S: Final = 3.0
KNOWN_MAX: Final = 200
_EVENT_LOOP_FILES: Final = ("asyncio/runners.py", "uvloop/__init__.py")


class _Node:
    """A node's last status, and what is known about its silence since."""

    def __init__(self, report: NodeReport, heard_s: float) -> None:
        self.pid = report.status.pid
        self.is_leading = report.status.duty is Duty.LEADING
        self.heard_s = heard_s
        self.heard_ns = time.time_ns()
        self.open = next((each for each in report.hangs[-1:] if each.state is HangState.OPEN), None)
        self.open_ms = self.open.ms if self.open else 0.0
        """The age of the open hang in that status."""
        self.silent: SilentProcess | None = None


class SwarmHangs:
    def __init__(self, add_events: Callable[[list[EventRow]], None]) -> None:
        self._add_events = add_events
        self._nodes: dict[int, _Node] = {}
        self._kept: dict[tuple[str, int], Hang] = {}
        self._logged: deque[tuple[str, int, HangState]] = deque(maxlen=KNOWN_MAX)
        self._looked_s = math.inf
        self._woke_s = -math.inf
        """When this process last continued after a stall of its own, during which it could hear nobody."""

    @property
    def hangs(self) -> tuple[Hang, ...]:
        return tuple(sorted(self._kept.values(), key=lambda each: each.started_ns))

    def hear(self, sender: int, report: NodeReport, now_s: float) -> None:
        previous = self._nodes.get(sender)
        self._nodes[sender] = _Node(report, now_s)
        hangs = report.hangs[-HANGS_SENT:]
        for hang in hangs:
            self._keep(sender, hang)
        if previous is None or previous.open is None:
            return
        if any(each.started_ns == previous.open.started_ns for each in hangs):
            return
        if previous.pid != report.status.pid:
            self._close(sender, previous, HangState.UNFINISHED)
        elif previous.open.cycle is None:
            self._close(sender, previous, HangState.ENDED)
        else:  # The leader has withdrawn a long first cycle, which may be usual.
            self._kept.pop((f"node-{sender}", previous.open.started_ns), None)

    def look(self, now_s: float, stale_after_s: float, directory: str, faulty: Collection[int]) -> None:
        """Inspect each leader that has fallen silent, unless it is `faulty` on purpose.

        `directory` is the session's, by which its processes are recognised; if it is empty, none is inspected.
        """
        if now_s - self._looked_s > OWN_STALL_S:
            self._woke_s = now_s
        self._looked_s = now_s
        for number, node in self._nodes.items():
            silent_s = now_s - max(node.heard_s, self._woke_s)
            if not (node.is_leading or node.open) or silent_s < stale_after_s - EARLY_LOOK_S:
                continue
            if directory and number not in faulty and is_alive(node.pid, directory):
                self._inspect(number, node, now_s, is_stale=silent_s >= stale_after_s)
            elif silent_s >= stale_after_s:
                node.is_leading = False
                self._close(number, node, HangState.UNFINISHED)

    def _inspect(self, number: int, node: _Node, now_s: float, *, is_stale: bool) -> None:
        node.silent = node.silent or SilentProcess(node.pid)
        freeze = node.silent.look(node.pid)
        if freeze is None or not is_stale:
            return
        is_idle = bool(freeze.frames) and freeze.frames[0].file.endswith(_EVENT_LOOP_FILES)
        if is_idle and freeze.cause is not CycleCause.STOPPED:
            return
        # The strategy runs in a thread of its own, but to the user it is part of the cycle.
        cause = CycleCause.COMPUTING if freeze.cause is CycleCause.GIL else freeze.cause
        hang = node.open or Hang(f"node-{number}", None, node.heard_ns, 0.0, cause)
        stack = () if is_idle else freeze.places({})
        node.open = replace(hang, ms=node.open_ms + 1e3 * (now_s - node.heard_s), cause=cause, stack=stack)
        self._keep(number, node.open)

    def _close(self, number: int, node: _Node, state: HangState) -> None:
        if node.open is not None:
            self._keep(number, replace(node.open, state=state))
            node.open = None

    def _keep(self, number: int, hang: Hang) -> None:
        process = f"node-{number}"  # A node speaks only for itself.
        is_new = (process, hang.started_ns, hang.state) not in self._logged
        is_plausible = all(0 <= ms < math.inf for ms in (hang.ms, hang.usual_ms or 0.0))
        is_repeat = not is_new and hang.state in (HangState.ENDED, HangState.FAILED)
        if is_repeat or not is_plausible:
            return
        hang = replace(hang, process=process, stack=printable_places(hang.stack[:PLACES_KEPT]))
        if hang.cause is CycleCause.UNKNOWN and self._was_stopped_during(hang):
            hang = replace(hang, cause=CycleCause.STOPPED)  # A node cannot see that it was stopped itself.
        self._kept.pop((process, hang.started_ns), None)
        if len(self._kept) >= HANGS_KEPT:
            del self._kept[min(self._kept, key=lambda key: self._kept[key].ms)]
        self._kept[process, hang.started_ns] = hang
        if is_new:
            self._logged.append((process, hang.started_ns, hang.state))
            # Nodes repeat past hangs. With the hang's own time, a restarted recorder recognises the event.
            age_ns = round(min(1e6 * hang.ms, time.time_ns() - hang.started_ns))
            self._add_events([EventRow(hang.started_ns + age_ns, Severity.INFO, "monitor", hang_text(hang))])

    def _was_stopped_during(self, hang: Hang) -> bool:
        """Return whether the hang's process was seen stopped for most of the hang."""
        for known in self._kept.values():
            if known.process == hang.process and known.cause is CycleCause.STOPPED:
                offset_ms = (known.started_ns - hang.started_ns) / 1e6
                shared_ms = min(hang.ms, offset_ms + known.ms) - max(0.0, offset_ms)
                if shared_ms > hang.ms / 2:
                    return True
        return False
