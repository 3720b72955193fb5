"""Requests the evidence for the cycles that the leaders have chosen, and explains them (`core.tracing.causes`)."""

from __future__ import annotations

import asyncio
import contextlib
import struct
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from core.client.pushes import SwarmNews
from core.client.questions import Questions
from core.market.live.quiet_period import QUIET
from core.model.messages import Control
from core.model.records import EventRow, Severity
from core.model.traced_cycles import TracedCycle, worth_keeping
from core.runtime.session import GATEWAY_ID, gateway_name
from core.tracing.causes.critical_path import CriticalPath, ProcessRecord, refined_shift_ns
from core.tracing.causes.evidence import VENUE_ID, ChosenCycle, Excerpt
from core.tracing.causes.flight_recorder import WINDOWS_MAX
from core.tracing.causes.verdict import Explainer

INTERVAL_S: Final = 1.0
TIMEOUT_S: Final = 2.5
FINISH_S: Final = 1.0
MARGIN_NS: Final = 5_000_000
"""Time before and after a cycle that its excerpts also cover, in addition to the clocks' uncertainty."""
DRIFT: Final = 1e-4
"""How fast the clocks of two machines are assumed to drift apart."""
ROUNDS_MAX: Final = 20
_EXCERPT: Final = msgspec.msgpack.Decoder(Excerpt)
_CHOSEN: Final = msgspec.msgpack.Decoder(ChosenCycle)
_MALFORMED: Final = (ValueError, LookupError, TypeError, struct.error, msgspec.MsgspecError)


@dataclass(frozen=True, slots=True)
class MemberClock:
    """How far a member's monotonic clock is ahead of ours, give or take `error_ns`, as measured at `at_ns`."""

    ahead_ns: int
    error_ns: int
    at_ns: int

    @classmethod
    def measured(cls, sent_ns: int, their_ns: int, received_ns: int) -> MemberClock:
        """Estimate from one request. A reading between its sending and its response is taken for our own clock's."""
        if sent_ns <= their_ns <= received_ns:
            return cls(0, 0, received_ns)
        return cls(their_ns - (sent_ns + received_ns) // 2, (received_ns - sent_ns) // 2 + 1, received_ns)

    def better(self, newer: MemberClock) -> MemberClock:
        """Return the more exact estimate; the newer one if they contradict each other, as after a reboot."""
        error_ns = self.error_ns + int(DRIFT * (newer.at_ns - self.at_ns))
        agrees = abs(self.ahead_ns - newer.ahead_ns) <= error_ns + newer.error_ns
        return self if agrees and error_ns < newer.error_ns else newer


class SwarmTracer:
    """Keeps `SwarmNews.traced` up to date."""

    def __init__(self, news: SwarmNews, questions: Questions) -> None:
        self._news = news
        self._questions = questions
        self._explainer = Explainer()
        self._clocks: dict[int, MemberClock] = {}
        self._chosen_until: dict[int, int] = {}
        """By leader, the last chosen cycle that has been received."""
        self._asked_until: dict[int, int] = {}
        """By leader, its latest cycle at the time of the last complete request."""
        self._lost = 0
        self._problem = ""
        self._lock = asyncio.Lock()

    async def run(self) -> None:
        while True:
            await QUIET.sleep(INTERVAL_S)
            await self.catch_up()

    async def finish(self) -> None:
        """Explain the last cycles, but give up after `FINISH_S`, so that a frozen member does not delay a stop."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self.catch_up(), FINISH_S)

    async def catch_up(self) -> None:
        """Explain the chosen cycles among those whose records have arrived."""
        async with self._lock:
            for leader, cycle in {record.leader: record.cycle for record in self._news.cycles}.items():
                if leader in self._news.connected and cycle > self._asked_until.get(leader, 0):
                    try:
                        await self._follow(leader, cycle)
                    except _MALFORMED as error:
                        self._warn(f"a slow cycle cannot be explained, because a member's trace is malformed: {error}")

    def _warn(self, text: str) -> None:
        if self._problem != text:
            self._problem = text
            self._news.add_events([EventRow(time.time_ns(), Severity.WARNING, "monitor", text)])

    async def _follow(self, leader: int, latest_cycle: int) -> None:
        for _ in range(ROUNDS_MAX):
            response = await self._ask(leader, {"after": self._chosen_until.get(leader, 0)})
            chosen = [_CHOSEN.decode(each) for each in response.get("chosen", ())[:WINDOWS_MAX]]
            if chosen:
                self._chosen_until[leader] = chosen[-1].cycle
                await self._explain(leader, chosen)
            if len(chosen) < WINDOWS_MAX:
                self._asked_until[leader] = latest_cycle if response else 0
                return

    async def _ask(self, member: int, values: dict[str, Any]) -> dict[str, Any]:
        """Return a member's response, and note its clock. The result is empty if the member cannot be traced."""
        sent_ns = time.perf_counter_ns()
        response = await self._questions.ask(member, Control.EVIDENCE, values, TIMEOUT_S)
        if not isinstance(response, dict) or "now_ns" not in response:  # An earlier release does not know the request.
            return {}
        clock = MemberClock.measured(sent_ns, int(response["now_ns"]), time.perf_counter_ns())
        self._clocks[member] = self._clocks.get(member, clock).better(clock)
        return response

    async def _excerpts(self, member: int, leader: int, chosen: Sequence[ChosenCycle]) -> dict[int, list[bytes]]:
        """Return a member's packed excerpts for the cycles, by process: a gateway adds those of its venue."""
        if member not in self._clocks and not await self._ask(member, {}):
            return {}
        own, leaders = self._clocks[member], self._clocks[leader]
        shift_ns, margin_ns = own.ahead_ns - leaders.ahead_ns, MARGIN_NS + own.error_ns + leaders.error_ns
        windows = [(c.cycle, c.start_ns + shift_ns - margin_ns, c.end_ns + shift_ns + margin_ns) for c in chosen]
        response = await self._ask(member, {"windows": windows})
        return {member: response.get("excerpts", []), VENUE_ID: response.get("venue", [])}

    async def _explain(self, leader: int, chosen: Sequence[ChosenCycle]) -> None:
        gateway = self._news.gateway_id
        members = {peer for peer in self._news.connected if peer < GATEWAY_ID or peer == gateway} | {leader}
        responses = await asyncio.gather(*(self._excerpts(member, leader, chosen) for member in sorted(members)))
        packed = {process: each for response in responses for process, each in response.items() if each}
        names = {node: f"node-{node}" for node in {*members, *self._news.members()}}
        names |= {gateway: gateway_name(gateway), VENUE_ID: "venue"}
        for at, cycle in enumerate(chosen):
            excerpts = {process: _EXCERPT.decode(each[at]) for process, each in packed.items() if each[at]}
            if leader not in excerpts or cycle.end_ns <= cycle.start_ns:
                self._lost += cycle.choice.is_slow + cycle.choice.skipped
                continue
            records = self._on_leaders_clock(excerpts, names, leader, gateway)
            finder = CriticalPath(records, names, leader, gateway, cycle.start_ns)
            path, wall_ms = finder.until(cycle.end_ns), (cycle.end_ns - cycle.start_ns) / 1e6
            choice, self._lost = cycle.choice._replace(skipped=cycle.choice.skipped + self._lost), 0
            bare = TracedCycle(cycle.cycle, cycle.started_ns, wall_ms, choice.usual_ms, names[leader], {}, ())
            bare = msgspec.structs.replace(
                bare,
                stages=cycle.stages,
                without_schedstat=tuple(names[process] for process, each in excerpts.items() if not each.has_schedstat),
                without_syscall=tuple(names[process] for process, each in excerpts.items() if not each.has_syscall),
            )
            traced = self._explainer.explain(bare, choice, path, finder.others(path, cycle.end_ns))
            self._news.traced = worth_keeping((*(self._news.traced or ()), traced))
            await asyncio.sleep(0)  # Each cycle takes milliseconds, and a monitor must keep drawing.

    def _on_leaders_clock(
        self, excerpts: dict[int, Excerpt], names: dict[int, str], leader: int, gateway: int
    ) -> dict[int, ProcessRecord]:
        leaders, records = self._clocks[leader], {leader: ProcessRecord(names[leader], excerpts[leader], 0)}
        shifts_ns: dict[int, int] = {}
        for member in sorted(excerpts.keys() - {leader, VENUE_ID}):
            clock, name = self._clocks[member], names[member]
            shifts_ns[member] = leaders.ahead_ns - clock.ahead_ns
            records[member] = ProcessRecord(name, excerpts[member], shifts_ns[member])
            if error_ns := clock.error_ns + leaders.error_ns:
                correction_ns = refined_shift_ns(records[leader], records[member], (leader, member))
                shifts_ns[member] += max(-error_ns, min(correction_ns, error_ns))
                records[member] = ProcessRecord(name, excerpts[member], shifts_ns[member])
        if VENUE_ID in excerpts and gateway in shifts_ns:  # The embedded venue runs on its gateway's machine.
            records[VENUE_ID] = ProcessRecord(names[VENUE_ID], excerpts[VENUE_ID], shifts_ns[gateway], gateway)
        return records
