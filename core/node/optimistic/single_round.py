"""The leader's side of single-round execution (toggle `o`); docs/internals/consensus.md explains the protocol.

The entry holds no opinions. They go to the gateway with the certificate, and into the log with the next entry. The
gateway decides each order once: it sends it, or reports it as vetoed, which closes the decision in the log.

If the leader dies after the commit, each node repeats its opinion for the successor. A node that has forgotten it
vetoes, or judges a user's strategy on a recording again. Except in Byzantine mode, a silent node counts as joining any
veto. The deadline is set before the round, so an order expires if the quorum is lost for longer than its lifetime.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from typing import Final, NamedTuple, Protocol

from core.model.proposals import Veto, tally
from core.model.state.entries import DecisionBatch, LateOpinions, OpenDecision, encode_late_opinions
from core.model.state.late_opinions import late_vetoes
from core.model.state.machine import SwarmState
from core.model.state.open_orders import oldest_open_order, orders_under_way
from core.model.toggles import Consensus, Toggles
from core.node.agreement import Decided
from core.node.opinions import ASK_AGAIN_S, Opinions
from core.timing.tracer import CycleTracer
from net.consensus.certificate import Verifier
from net.consensus.membership import Membership
from net.consensus.payload_batch import payloads_of
from net.messages import Mode

KEPT_MAX: Final = 4_096
"""Maximum number of batches whose opinions are kept. Dropped opinions are gathered again when needed."""
UNLOGGED_MAX: Final = 1_024
"""Maximum number of batches whose opinions wait for the log. One commit must be able to take them all."""
RECALLED_TOGETHER: Final = 64
"""Batches whose opinions are requested again at once. A faulty leader can leave hundreds behind."""
CLOCK_JUMP_MS: Final = 1_000
"""If the leader's clock moves ahead by more than this, its deadlines must pass the peers' check again."""

Prepare = Callable[[int, int, bytes], None]
Agree = Callable[[list[bytes], Prepare | None], Awaitable[list[Decided]]]


class Log(Protocol):
    async def agree(self, payloads: list[bytes], prepare: Prepare | None) -> list[Decided]: ...

    def set_pipelined(self, is_on: bool) -> None: ...


class _Gathered(NamedTuple):
    payload: bytes
    """The encoded `LateOpinions`."""
    members: Membership
    """The members at the time of the request."""


class SingleRound:
    """Commits batches while the peers are still judging them, and keeps the opinions for the gateway and the log."""

    def __init__(self, state: SwarmState, opinions: Opinions, log: Log, tracer: CycleTracer) -> None:
        self._state = state
        self._opinions = opinions
        self._log = log
        self._tracer = tracer
        self._is_optimistic = False
        """Whether the peers have judged a batch since the last change of leader or fault.
        On a recording, the batch must have orders."""
        self._expects_vetoes = False
        self._approved_ms = -math.inf
        """The last order deadline that the peers accepted, minus the monotonic time of their acceptance, in
        milliseconds."""
        self._is_pipelined = False
        self._gathered: dict[tuple[int, int], _Gathered] = {}
        """The opinions by log index and part, oldest first."""
        self._unlogged: deque[bytes] = deque(maxlen=UNLOGGED_MAX)
        self._vetoed = 0

    def applies(self, toggles: Toggles, deadline_ms: int, *, has_orders: bool = True) -> bool:
        """Return whether the next batch may take a single round, provided that it `suits` one."""
        if not self._is_optimistic or not self.is_on(toggles):
            return False
        if self._state.spec.is_live and not has_orders:
            return True  # It reserves nothing, and its deadline has no effect.
        return not self._expects_vetoes and self.is_approved(deadline_ms)

    @property
    def link_delay_s(self) -> float:
        """An upper estimate of the one-way delay to a quorum, from the last request for opinions."""
        return self._opinions.latest.wait_s / 2

    def is_approved(self, deadline_ms: int) -> bool:
        """Return whether a deadline lies no further in the future than the last deadline that the peers accepted.

        In a single round, a veto of the deadline would come too late. If the gateway failed before the veto, the order
        would block its instrument until that deadline.
        """
        return deadline_ms - time.monotonic() * 1e3 <= self._approved_ms + CLOCK_JUMP_MS

    def approve(self, deadline_ms: int) -> None:
        """Record that the peers have just accepted this deadline, or that their clocks would."""
        self._approved_ms = deadline_ms - time.monotonic() * 1e3

    def is_on(self, toggles: Toggles) -> bool:
        """Return whether single-round execution is enabled: the toggles allow it, and a gateway is appointed."""
        has_generation = self._state.generations.current.number > 0
        return toggles.optimistic_execution and self._supports(toggles.consensus) and has_generation

    def _supports(self, consensus: Consensus) -> bool:
        return consensus is not Consensus.BFT

    def suits(self, batch: DecisionBatch, payload: bytes, toggles: Toggles, *, strategy_s: float) -> bool:
        """Return whether `batch`, encoded as `payload`, can be committed without opinions.

        `strategy_s` is how long this node's strategy took for the step; the peers may need as long.
        """
        return toggles.consensus is Consensus.RAFT or not self._state.payload_is_critical(payload)

    async def decide(
        self, batch: DecisionBatch, payloads: list[bytes], prepare: Prepare | None, agree: Agree | None = None
    ) -> list[Decided]:
        """Commit `payloads`, the last of which encodes `batch`, while the peers judge it.

        Raises like `Log.agree`, which an early round replaces with `agree`.
        """
        if not self._is_pipelined:
            self._is_pipelined = True
            self._log.set_pipelined(True)
        members = self._state.membership
        # This entry tells the peers that the previous one is committed; they judge after applying that one.
        request = self._opinions.begin(batch.step, batch.proposals, batch.bars, batch.deadline_ms, batch.judged_index)
        try:
            with self._tracer.span("quic_consensus"):
                decided = await (agree or self._log.agree)(payloads, prepare)
            opinions = await request.done
        finally:
            self._opinions.end(request)
        committed, applied = decided[-1]
        if any(batch.proposals["side"].tolist()):
            part = payloads_of(committed.entry).index(payloads[-1])
            self._keep(LateOpinions(committed.entry.index, part, opinions), members)
            voters = len(self._state.membership.voters)
            vetoes = tally(batch.proposals, {each.peer: each.opinions for each in opinions}, voters).tolist()
            late = [vetoes[each.position] for each in applied.accepted]
            self._vetoed += len(late) - late.count(0)
            self._learn(late)
        return decided

    def decided_in_two_rounds(self, batch: DecisionBatch) -> None:
        """Learn from the opinions in a committed batch whether vetoes are likely."""
        voters = len(self._state.membership.voters)
        vetoes = tally(batch.proposals, {each.peer: each.opinions for each in batch.opinions}, voters)
        on_orders = vetoes[batch.proposals["side"] != 0].tolist()
        self._learn(on_orders)
        if 0 in on_orders:
            self.approve(batch.deadline_ms)

    def _learn(self, vetoes: list[int]) -> None:
        """Decide from a batch's veto codes whether to fall back to two rounds, because vetoes are likely to repeat.

        Vetoes cost more in a single round: a vetoed order reserves its exposure for a cycle or two. Also, single-round
        entries record no vetoes, so the other nodes cannot see that the leader should resign.
        """
        if vetoes:
            self._expects_vetoes = 0 not in vetoes or not set(vetoes) <= {0, Veto.MEMORY.value}
        if vetoes or self._state.spec.is_live:
            self._is_optimistic = True

    def pause(self) -> int:
        """Send the commit index to the peers now, because no further entry will carry it soon.

        Return the index of the last entry if the peers may not have applied it yet, and otherwise 0.
        """
        if not self._is_pipelined:
            return 0
        self._is_pipelined = False
        self._log.set_pipelined(False)
        return self._state.applied_index

    async def start_over(self) -> None:
        """Return to two rounds after a change of leader or a fault, and gather open decisions' missing opinions."""
        self.pause()
        self._is_optimistic = False
        generation = self._state.generations.current.number
        sendable = [each for each in orders_under_way(self._state) if each.generation == generation]
        for place, decision in _by_place(sendable).items():
            self._drop_if_invalid(place, decision)  # a peer's signature may be wrong
        await self.complete(sendable)

    async def complete(self, decisions: Iterable[OpenDecision]) -> None:
        """Request the peers' opinions again for those `decisions` that have none which the gateway would accept."""
        lacking: list[tuple[tuple[int, int], DecisionBatch]] = []
        for place, decision in _by_place(decisions).items():
            members = self._state.membership
            if place in self._gathered and self._gathered[place].members is not members:
                self._drop_if_invalid(place, decision)  # the new voters may need a larger quorum
            if place in self._gathered:
                continue
            batch = decision.batch()
            if batch.needs_opinions and not batch.opinions:
                lacking.append((place, batch))
        for at in range(0, len(lacking), RECALLED_TOGETHER):
            group = lacking[at : at + RECALLED_TOGETHER]
            await asyncio.gather(*(self._recall(place, batch) for place, batch in group))

    async def _recall(self, place: tuple[int, int], batch: DecisionBatch) -> None:
        """Gather the opinions on a batch, unless its orders end first. Peers then no longer judge it."""
        members = self._state.membership
        verifier = Verifier(members.voter_keys)
        request = asyncio.create_task(self._opinions.recall(batch, verifier, self._state.applied_index))
        try:
            while not request.done():
                await asyncio.wait({request}, timeout=ASK_AGAIN_S)
                if not request.done() and place not in _by_place(orders_under_way(self._state)):
                    return
        finally:
            request.cancel()
        self._keep(LateOpinions(*place, request.result(), is_recalled=True), members)

    def _drop_if_invalid(self, place: tuple[int, int], decision: OpenDecision) -> None:
        """Forget the opinions on a batch unless a quorum of the current voters signed them."""
        if (payload := self.opinions_on(*place)) is not None:
            electorates = [Verifier(self._state.membership.voter_keys)]
            is_byzantine = decision.committed.certificate.mode is Mode.BFT
            try:
                late_vetoes(decision.batch(), payload, electorates, is_byzantine=is_byzantine)
            except ValueError:
                del self._gathered[place]

    def opinions_on(self, index: int, part: int) -> bytes | None:
        """Return the encoded opinions on payload `part` of entry `index`; None if the entry itself contains them."""
        gathered = self._gathered.get((index, part))
        return None if gathered is None else gathered.payload

    def take_unlogged(self) -> list[bytes]:
        """Return the opinions that the next entry should record, as payloads."""
        payloads = list(self._unlogged)
        self._unlogged.clear()
        return payloads

    def take_vetoed(self) -> int:
        """Return how many accepted orders were vetoed since the last call."""
        vetoed, self._vetoed = self._vetoed, 0
        return vetoed

    def _keep(self, late: LateOpinions, members: Membership) -> None:
        gathered = self._gathered
        order = oldest_open_order(self._state)
        oldest = late.index if order is None else order.committed.entry.index
        while gathered and ((first := next(iter(gathered)))[0] < oldest or len(gathered) >= KEPT_MAX):
            del gathered[first]
        payload = encode_late_opinions(late, self._state.toggles.serialization)
        gathered[late.index, late.part] = _Gathered(payload, members)
        self._unlogged.append(payload)


def _by_place(decisions: Iterable[OpenDecision]) -> dict[tuple[int, int], OpenDecision]:
    """Return one decision per batch, keyed by log index and payload number.

    Decisions of gateway generation 0 are skipped, because their log entries always contain the opinions.
    """
    return {(each.committed.entry.index, each.part): each for each in decisions if each.generation}
