"""Has the members sample themselves at the same time, and gathers their samples and evidence."""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Iterable
from typing import Any, Final

import msgspec

from core.market.live.quiet_period import QUIET
from core.model.control_requests import SampleRequest, SampleStep
from core.model.toggles import from_dict
from core.observe.client.evidence import MemberEvidence
from core.observe.client.profile.gathered import Gathered, Unsampled
from core.observe.client.profile.timing import (
    next_cycle_s,
    patience_s,
    risk_of_expiry,
    until_cycle_is_near,
    usual_cycle,
)
from core.observe.client.pushes import SwarmNews
from core.observe.client.questions import Questions, obeyed
from core.session.store import SessionError
from core.timing.causes.evidence import VENUE_ID
from core.timing.causes.flight_recorder import WINDOWS_MAX
from core.timing.profile.messages import CYCLES_MAX, SampledCycle, SampleResponse

SECONDS_MAX: Final = 60.0
RENEW_S: Final = 0.5
TIMEOUT_S: Final = 2.5
"""A member that takes longer to respond counts as frozen. This must be well within its lease."""
COLLECT_TIMEOUT_S: Final = 6.0
AHEAD_S: Final = 1.0
"""Sampling begins this long before a cycle is due."""
CYCLES_WANTED: Final = 10
"""With fewer cycles, sampling takes up to twice the requested time."""
RETRY_S: Final = 15.0


class _LeaderLostError(SessionError):
    """The leader has not responded, or is busy with another profile, so a later attempt may succeed."""


async def gather(news: SwarmNews, questions: Questions, evidence: MemberEvidence, seconds: float) -> Gathered:
    """Wait until a cycle is due, and sample the swarm for `seconds` and at least one cycle. Raises SessionError."""
    if not 0 < seconds <= SECONDS_MAX:
        raise SessionError(f"cannot profile for {seconds} s: expected more than 0 and at most {SECONDS_MAX:g} s")
    if news.settings is not None and (risk := risk_of_expiry(news.snapshot(), news.settings)):
        raise SessionError(risk)
    await until_cycle_is_near(news, ahead_s=AHEAD_S)
    gathered = await _gather_now(news, questions, evidence, seconds)
    has_missed_cycle = not gathered.cycles and next_cycle_s(news.snapshot(), time.time_ns()) > AHEAD_S
    if has_missed_cycle:
        await until_cycle_is_near(news, ahead_s=AHEAD_S)
        return await _gather_now(news, questions, evidence, seconds)
    return gathered


async def _gather_now(news: SwarmNews, questions: Questions, evidence: MemberEvidence, seconds: float) -> Gathered:
    deadline_s = time.monotonic() + RETRY_S + seconds
    first_leader = news.snapshot().leader
    while True:
        try:
            gathered = await _Attempt(news, questions, evidence).run(seconds)
            if first_leader is None or first_leader == gathered.leader:
                return gathered
            return msgspec.structs.replace(gathered, former_leader=gathered.names.get(first_leader, "the first"))
        except _LeaderLostError:
            if time.monotonic() > deadline_s:
                raise
        except (ValueError, LookupError, TypeError) as error:
            raise SessionError(f"cannot profile, because a member's response is malformed: {error}") from None
        await asyncio.sleep(RENEW_S)


class _Attempt:
    """One attempt at a profile. The leader begins first and ends last, so no disturbed cycle enters the statistics."""

    def __init__(self, news: SwarmNews, questions: Questions, evidence: MemberEvidence) -> None:
        self._before = news.snapshot()
        if self._before.leader is None:
            raise _LeaderLostError("there is no leader at the moment; try again in a moment")
        self._news = news
        self._questions = questions
        self._evidence = evidence
        self._number = secrets.randbits(31)
        self._leader = self._before.leader
        self._gateway = news.gateway_id
        self._names = evidence.names(self._leader)
        self._linked = evidence.members(self._leader)
        self._sampling = set(self._linked)
        self._unsampled = dict.fromkeys(self._names.keys() - {*self._linked, VENUE_ID}, Unsampled.SILENT)

    async def run(self, seconds: float) -> Gathered:
        await self._step(SampleStep.SAMPLE, [self._leader])
        stopped = await self._sample(seconds)
        cycles = stopped.cycles[-CYCLES_MAX:]
        toggles = from_dict(stopped.toggles) if stopped.toggles else self._before.toggles
        excerpts = await self._excerpts(cycles)
        await QUIET.sleep(0.0)
        collected = await self._step(SampleStep.COLLECT, self._sampling - {self._leader})
        collected |= await self._step(SampleStep.COLLECT, self._sampling & {self._leader})
        samples = {member: response.samples for member, response in collected.items()}
        if self._gateway in collected and collected[self._gateway].venue:
            samples[VENUE_ID] = collected[self._gateway].venue
        elif any(VENUE_ID in each for each in excerpts):
            self._unsampled[VENUE_ID] = self._unsampled.get(self._gateway, Unsampled.SILENT)
        return Gathered(
            leader=self._leader,
            gateway=self._gateway,
            names=self._names,
            toggles=toggles.as_dict(),
            cycles=cycles,
            usual=usual_cycle(self._before, toggles),
            clocks=dict(self._evidence.clocks),
            excerpts=excerpts,
            samples=samples,
            unsampled=self._unsampled,
        )

    async def _sample(self, seconds: float) -> SampleResponse:
        """Keep all members sampling until the time is up and enough cycles have ended. Return the leader's cycles."""
        start_s = time.monotonic()
        longest_s = seconds + min(patience_s(self._before), SECONDS_MAX)
        while True:
            count = (await self._step(SampleStep.SAMPLE, self._sampling))[self._leader].cycle_count
            if not count and self._news.snapshot().leader not in (self._leader, None):
                raise _LeaderLostError("the leader changed during the profile; try again")
            if count >= CYCLES_WANTED:
                duration_s = seconds
            elif count:
                duration_s = min(2 * seconds, longest_s)
            else:
                duration_s = longest_s
            left_s = start_s + duration_s - time.monotonic()
            if left_s <= 0:
                return (await self._step(SampleStep.STOP, self._sampling))[self._leader]
            await asyncio.sleep(min(left_s, RENEW_S))

    async def _step(self, step: SampleStep, members: Iterable[int]) -> dict[int, SampleResponse]:
        """Have `members` take a step, and return their responses. A member that does not is asked no further."""
        asked = sorted(members)
        responses = await asyncio.gather(*(self._step_of(member, step) for member in asked))
        found = {}
        for member, response in zip(asked, responses, strict=True):
            if isinstance(response, Unsampled):
                self._sampling.discard(member)
                self._unsampled[member] = response
            else:
                found[member] = response
        return found

    async def _step_of(self, member: int, step: SampleStep) -> SampleResponse | Unsampled:
        is_leader = member == self._leader
        timeout_s = COLLECT_TIMEOUT_S if is_leader or step is SampleStep.COLLECT else TIMEOUT_S
        request = SampleRequest(step, self._number)
        reply = await self._questions.ask(member, request.kind, request.to_values(), timeout_s)
        if is_leader:
            reply = _from_leader(reply)
        if not isinstance(reply, dict):
            return Unsampled.SILENT
        if reply.get("refused"):
            return Unsampled.REFUSED
        return msgspec.convert(reply, SampleResponse)

    async def _excerpts(self, cycles: list[SampledCycle]) -> list[dict[int, bytes]]:
        """Return each cycle's packed excerpts, by process."""
        excerpts: list[dict[int, bytes]] = [{} for _ in cycles]
        windows = [(each.cycle, each.start_ns, each.end_ns) for each in cycles]

        async def fetch(member: int) -> None:
            for first in range(0, len(windows), WINDOWS_MAX):
                packed = await self._evidence.excerpts_of(member, self._leader, windows[first : first + WINDOWS_MAX])
                if not packed:
                    return
                for process, batch in packed.items():
                    for of_cycle, excerpt in zip(excerpts[first:], batch[:WINDOWS_MAX], strict=False):
                        if excerpt:
                            of_cycle[process] = excerpt

        if await self._evidence.ask(self._leader, {}):  # The windows need its clock.
            responsive = (each for each in self._linked if self._unsampled.get(each) is not Unsampled.SILENT)
            await asyncio.gather(*map(fetch, responsive))
        return excerpts


def _from_leader(reply: Any) -> dict[str, Any]:
    """Return the leader's successful response. Raises SessionError."""
    if not isinstance(reply, dict):
        raise _LeaderLostError(str(reply))
    if reply.get("again"):
        raise _LeaderLostError(str(reply["text"]))
    return obeyed(reply)
