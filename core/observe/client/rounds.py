"""Requests the nodes' samples of rounds, and assembles the latest ones (`core.timing.rounds`)."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Container, Iterable
from typing import Final

import msgspec

from core.model.messages import Control
from core.observe.client.pushes import SwarmNews
from core.observe.client.questions import Questions
from core.session.store import GATEWAY_ID
from core.timing.clocks import MemberClocks, offset_from
from core.timing.rounds.assembly import assemble
from core.timing.rounds.evidence import (
    BatchId,
    Header,
    RefusalId,
    RoundSample,
    RoundsRequest,
    RoundsResponse,
    SampleId,
)
from core.timing.rounds.model import Absence, LaneState, MeasuredRounds, Procedure, Round

TIMEOUT_S: Final = 1.5
AGE_MIN_NS: Final = 250_000_000
"""A younger round is not requested, because its slowest messages may still be under way."""
STALLED_NS: Final = 2_000_000_000
"""A round that has not ended is shown from this age on. One that has ended is then no longer requested again."""
_RESPONSE: Final = msgspec.msgpack.Decoder(RoundsResponse)


def _newer(found: Round | None, known: Round | None, responding: Container[int]) -> Round | None:
    """Choose between two rounds. When a leader is lost, a former leader's old round must not replace the known one."""
    if found is None or known is None:
        return found or known
    is_outdated = known.leader not in responding and found.started_unix_ns < known.started_unix_ns
    return known if is_outdated else found


class RoundReader:
    """Sends nothing except during `read`."""

    def __init__(self, news: SwarmNews, questions: Questions, clocks: MemberClocks) -> None:
        self._news = news
        self._questions = questions
        self._clocks = clocks
        self._absent: dict[int, LaneState] = {}
        """The nodes that have failed to respond during the current `read`, which does not wait for them again."""
        self._settled: dict[SampleId, Round] = {}
        self._last = MeasuredRounds()
        self._lock = asyncio.Lock()

    async def read(self) -> MeasuredRounds:
        """Return the latest rounds. If the nodes no longer have one, the round that was read before stays."""
        async with self._lock:
            self._absent = {}
            responses = await self._ask_all(None)
            headers = [each for node, found in responses.items() for each in found.headers if each.id.leader == node]
            self._settled = {each.id: self._settled[each.id] for each in headers if each.id in self._settled}
            headers.sort(key=self._started_ns, reverse=True)
            trading = [each for each in headers if isinstance(each.id, BatchId)]
            last = self._last
            latest = _newer(await self._first_ready(trading), last.latest, responses)
            previous = None
            veto = last.veto
            if latest is not None:
                if latest.leader in responses:
                    veto = responses[latest.leader].veto
                procedure = Procedure.of(latest.toggles)
                others = [each for each in trading if Procedure.of(each.toggles) != procedure]
                previous = await self._first_ready(each for each in others if each.unix_ns < latest.started_unix_ns)
                known = (each for each in (last.latest, last.previous) if each is not None)
                previous = previous or next((each for each in known if Procedure.of(each.toggles) != procedure), None)
            election = await self._first_ready(each for each in headers if each.batch is None)
            election = _newer(election, last.election, responses)
            refused = await self._first_ready(each for each in headers if isinstance(each.id, RefusalId))
            if refused is None or not refused.is_refused:  # One faulty follower can refuse any plan.
                refused = last.refused
            absence = Absence.NOT_YET if responses else Absence.UNREACHABLE
            if LaneState.UNKNOWN in self._absent.values():
                absence = Absence.UNKNOWN
            self._last = MeasuredRounds(
                latest=latest, previous=previous, election=election, absence=absence, veto=veto, refused=refused
            )
            return self._last

    def _started_ns(self, header: Header) -> int:
        """Return when a sample began, on this process's clock."""
        return header.at_ns - self._clocks[header.id.leader].ahead_ns

    async def _first_ready(self, headers: Iterable[Header]) -> Round | None:
        """Return the first of these rounds that has ended or stalled."""
        for header in headers:
            if header.id in self._settled:
                return self._settled[header.id]
            age_ns = time.perf_counter_ns() - self._started_ns(header)
            if age_ns < AGE_MIN_NS or header.id.leader in self._absent:
                continue
            found = await self._fetch(header)
            if found is None:
                continue
            is_over = found.length_ns is not None or found.is_cut
            is_complete = is_over and LaneState.UNREACHABLE not in self._absent.values()
            if is_complete and age_ns >= (found.length_ns or 0) + STALLED_NS:
                self._settled[header.id] = found
            if is_over or age_ns >= STALLED_NS:
                return found
        return None

    async def _fetch(self, header: Header) -> Round | None:
        responses = await self._ask_all(header.id)
        records: dict[int, RoundSample | LaneState] = {**self._absent}
        for node, response in responses.items():
            records[node] = LaneState.NO_RECORD if response.sample is None else response.sample
        if not isinstance(records.get(header.id.leader), RoundSample):
            return None
        offsets = {node: offset_from(self._clocks, node, header.id.leader, header.at_ns) for node in responses}
        try:
            return assemble(header, records, offsets)
        except (LookupError, ValueError):
            self._absent[header.id.leader] = LaneState.UNKNOWN
            return None

    async def _ask_all(self, sample: SampleId | None) -> dict[int, RoundsResponse]:
        nodes = sorted(peer for peer in self._news.connected if peer < GATEWAY_ID and peer not in self._absent)
        request = RoundsRequest(sample)
        responses = await asyncio.gather(*(self._ask(node, request) for node in nodes))
        return {node: each for node, each in zip(nodes, responses, strict=True) if each is not None}

    async def _ask(self, node: int, request: RoundsRequest) -> RoundsResponse | None:
        """Return a node's response and note its clock, or note why there is no response."""
        sent_ns = time.perf_counter_ns()
        reply = await self._questions.ask(node, Control.ROUNDS, msgspec.to_builtins(request), TIMEOUT_S)
        received_ns = time.perf_counter_ns()
        if not isinstance(reply, dict):
            self._absent[node] = LaneState.UNREACHABLE
            return None
        try:
            response = _RESPONSE.decode(reply["rounds"])
        except (KeyError, TypeError, ValueError, msgspec.MsgspecError):
            self._absent[node] = LaneState.UNKNOWN
            return None
        self._clocks.measure(node, sent_ns, response.now_ns, received_ns)
        return response
