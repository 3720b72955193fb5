"""Requests the evidence for the cycles that the leaders have chosen, and explains them (`core.timing.causes`)."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Container, Sequence
from typing import Final

import msgspec

from core.market.live.quiet_period import QUIET
from core.model.records import EventRow, Severity
from core.model.traced_cycles import TracedCycle, compressed, worth_keeping
from core.observe.client.evidence import MemberEvidence
from core.observe.client.pushes import SwarmNews
from core.timing.causes.critical_path import CriticalPath, on_leaders_clock
from core.timing.causes.evidence import ChosenCycle, Excerpt
from core.timing.causes.flight_recorder import WINDOWS_MAX
from core.timing.causes.verdict import Explainer

INTERVAL_S: Final = 1.0
FINISH_S: Final = 1.0
ROUNDS_MAX: Final = 20
_EXCERPT: Final = msgspec.msgpack.Decoder(Excerpt)
_CHOSEN: Final = msgspec.msgpack.Decoder(ChosenCycle)
_MALFORMED: Final = (ValueError, LookupError, TypeError, msgspec.MsgspecError)


class SwarmTracer:
    """Keeps `SwarmNews.traced` up to date."""

    def __init__(self, news: SwarmNews, evidence: MemberEvidence) -> None:
        self._news = news
        self._evidence = evidence
        self._explainer = Explainer()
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

    def forget(self, cycles: Container[int]) -> None:
        """Free the traces of `cycles`, which the caller has stored."""
        self._news.traced = tuple(each for each in self._news.traced or () if each.cycle not in cycles)

    def _warn(self, text: str) -> None:
        if self._problem != text:
            self._problem = text
            self._news.add_events([EventRow(time.time_ns(), Severity.WARNING, "monitor", text)])

    async def _follow(self, leader: int, latest_cycle: int) -> None:
        for _ in range(ROUNDS_MAX):
            response = await self._evidence.ask(leader, {"after": self._chosen_until.get(leader, 0)})
            chosen = [_CHOSEN.decode(each) for each in response.get("chosen", ())[:WINDOWS_MAX]]
            if chosen:
                self._chosen_until[leader] = chosen[-1].cycle
                await self._explain(leader, chosen)
            if len(chosen) < WINDOWS_MAX:
                self._asked_until[leader] = latest_cycle if response else 0
                return

    async def _explain(self, leader: int, chosen: Sequence[ChosenCycle]) -> None:
        gateway = self._news.gateway_id
        names = self._evidence.names(leader)
        packed = await self._evidence.excerpts(leader, [(each.cycle, each.start_ns, each.end_ns) for each in chosen])
        for at, cycle in enumerate(chosen):
            excerpts = {process: _EXCERPT.decode(each[at]) for process, each in packed.items() if each[at]}
            if leader not in excerpts or cycle.end_ns <= cycle.start_ns:
                self._lost += cycle.choice.is_slow + cycle.choice.skipped
                continue
            records = on_leaders_clock(
                excerpts, clocks=self._evidence.clocks, names=names, leader=leader, gateway=gateway
            )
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
            self._news.traced = worth_keeping((*(self._news.traced or ()), compressed(traced)))
            await asyncio.sleep(0)  # Each cycle takes milliseconds, and a monitor must keep drawing.
