"""Requests the members' evidence of given cycles, for a slow cycle's explanation or a profile."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Final

from core.model.messages import Control
from core.observe.client.pushes import SwarmNews
from core.observe.client.questions import Questions
from core.session.store import GATEWAY_ID, gateway_name
from core.timing.causes.clocks import MemberClock
from core.timing.causes.evidence import VENUE_ID

TIMEOUT_S: Final = 2.5
MARGIN_NS: Final = 5_000_000
"""Time before and after a cycle that its excerpts also cover, in addition to the clocks' uncertainty."""

Window = tuple[int, int, int]
"""A cycle's number, and its start and end on its leader's clock."""


class MemberEvidence:
    """Sends `Control.EVIDENCE`, and learns each member's clock from the responses."""

    def __init__(self, news: SwarmNews, questions: Questions) -> None:
        self._news = news
        self._questions = questions
        self.clocks: dict[int, MemberClock] = {}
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
        clock = MemberClock.measured(sent_ns, int(response["now_ns"]), time.perf_counter_ns())
        self.clocks[member] = self.clocks.get(member, clock).better(clock)
        return response

    async def excerpts(self, leader: int, cycles: Sequence[Window]) -> dict[int, list[bytes]]:
        """Return each process's packed excerpts of at most `WINDOWS_MAX` cycles. The leader's clock must be known."""
        responses = await asyncio.gather(*(self.excerpts_of(each, leader, cycles) for each in self.members(leader)))
        return {process: packed for response in responses for process, packed in response.items()}

    async def excerpts_of(self, member: int, leader: int, cycles: Sequence[Window]) -> dict[int, list[bytes]]:
        """Return one member's part of `excerpts`: a gateway adds those of its venue."""
        if member not in self.clocks and not await self.ask(member, {}):
            return {}
        own = self.clocks[member]
        leaders = self.clocks[leader]
        shift_ns = own.ahead_ns - leaders.ahead_ns
        margin_ns = MARGIN_NS + own.error_ns + leaders.error_ns
        windows = [(cycle, start + shift_ns - margin_ns, end + shift_ns + margin_ns) for cycle, start, end in cycles]
        response = await self.ask(member, {"windows": windows})
        packed = {member: response.get("excerpts", []), VENUE_ID: response.get("venue", [])}
        return {process: each for process, each in packed.items() if each}
