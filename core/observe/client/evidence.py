"""Requests what the members have recorded in given time windows, for a trace, a slow cycle or a profile."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from core.model.messages import Control
from core.observe.client.pushes import SwarmNews
from core.observe.client.questions import Questions
from core.session.endpoints import peer_name
from core.session.store import GATEWAY_ID, SessionError, gateway_name
from core.timing.causes.evidence import NO_CYCLE, VENUE_ID, Window
from core.timing.clocks import MemberClocks, offset_from
from core.timing.cycle_trace import SwarmTrace, merged

TIMEOUT_S: Final = 2.5
MARGIN_NS: Final = 5_000_000
"""Time before and after a cycle that its excerpts also cover, in addition to the clocks' uncertainty."""
_TRACE: Final = msgspec.msgpack.Decoder(SwarmTrace)


class MemberEvidence:
    """Sends `Control.EVIDENCE`, and learns each member's clock from the responses."""

    def __init__(self, news: SwarmNews, questions: Questions) -> None:
        self._news = news
        self._questions = questions
        self.clocks = MemberClocks()
        self._turns: dict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        """A gateway ignores a monitor's request while it works on the previous one."""

    def members(self, leader: int) -> list[int]:
        """Return the connected nodes and the active gateway."""
        gateway = self._news.gateway_id
        return sorted({peer for peer in self._news.connected if peer < GATEWAY_ID or peer == gateway} | {leader})

    def names(self, leader: int) -> dict[int, str]:
        """Return the name of every process that can be on a cycle's path, by peer id."""
        gateway = self._news.gateway_id
        names = {node: f"node-{node}" for node in {*self.members(leader), *self._news.members()}}
        return names | {gateway: gateway_name(gateway), VENUE_ID: "venue"}

    async def ask(self, member: int, values: dict[str, Any]) -> dict[str, Any]:
        """Return a member's response, and note its clock. The result is empty if the member cannot be traced."""
        async with self._turns[member]:
            sent_ns = time.perf_counter_ns()
            response = await self._questions.ask(member, Control.EVIDENCE, values, TIMEOUT_S)
        if not isinstance(response, dict) or "now_ns" not in response:
            return {}
        self.clocks.measure(member, sent_ns, int(response["now_ns"]), time.perf_counter_ns())
        return response

    async def excerpts(self, leader: int, cycles: Sequence[Window]) -> dict[int, list[bytes]]:
        """Return each process's packed excerpts of at most `WINDOWS_MAX` cycles, timed on the leader's known clock."""
        responses = await asyncio.gather(*(self.excerpts_of(each, leader, cycles) for each in self.members(leader)))
        return {process: packed for response in responses for process, packed in response.items()}

    async def excerpts_of(self, member: int, leader: int, cycles: Sequence[Window]) -> dict[int, list[bytes]]:
        """Return one member's part of `excerpts`: a gateway adds those of its venue."""
        if not await self._knows_clock(member):
            return {}
        windows = []
        for cycle, start_ns, end_ns in cycles:
            shift_ns, error_ns = offset_from(self.clocks, member, leader, start_ns)
            margin_ns = MARGIN_NS + error_ns
            windows.append((cycle, start_ns + shift_ns - margin_ns, end_ns + shift_ns + margin_ns))
        return await self._request_windows(member, windows)

    async def trace_after(self, marks: dict[int, int]) -> SwarmTrace:
        """Return the reachable members' cycles and work, on this process's clock. Raises SessionError.

        `marks` holds the time, on each member's clock, up to which its trace was fetched. It is updated in place.
        """
        snapshot = self._news.snapshot()
        members = [node.node for node in snapshot.nodes if node.reachable]
        members += [self._news.gateway_id] if snapshot.gateway_connected else []
        return merged(await asyncio.gather(*(self._trace_of(member, marks) for member in members)))

    async def _trace_of(self, member: int, marks: dict[int, int]) -> SwarmTrace:
        if not await self._knows_clock(member):
            return SwarmTrace()
        clock = self.clocks[member]
        now_ns = time.perf_counter_ns()
        # The window must end in the member's past, or the next one would miss events.
        end_ns = now_ns + clock.ahead_ns - clock.error_at_ns(now_ns)
        packed = await self._request_windows(member, [(NO_CYCLE, marks.get(member, 0), end_ns)])
        if packed:
            marks[member] = end_ns
        try:
            trace = merged([_TRACE.decode(each[0]) for each in packed.values()])
        except (msgspec.MsgspecError, LookupError, TypeError) as error:
            name = peer_name(member)
            raise SessionError(f"cannot read the trace of {name}; check that it runs this release ({error})") from None
        return trace.placed(member if member < GATEWAY_ID else None, -self.clocks[member].ahead_ns)

    async def _knows_clock(self, member: int) -> bool:
        return member in self.clocks or bool(await self.ask(member, {}))

    async def _request_windows(self, member: int, windows: Sequence[Window]) -> dict[int, list[bytes]]:
        response = await self.ask(member, {"windows": windows})
        packed = {member: response.get("excerpts", []), VENUE_ID: response.get("venue", [])}
        return {process: each for process, each in packed.items() if each}
