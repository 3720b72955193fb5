"""One trading cycle on the leader, from the market step to its orders. Each stage is timed as a span."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from core.model.records import CycleRecord
from core.model.rules import RULES_OF_LOGGED_CUTS, RULES_OF_PROCESSOR_TIME, RULES_OF_STRATEGY_STATE
from core.model.toggles import Consensus, Toggles
from core.node.agreement import Agreement, Decided, Traffic
from core.node.execution import Fence, OrderFlow
from core.node.faults import beyond_limits
from core.node.opinions import Opinions
from core.node.optimistic.single_round import SingleRound
from core.node.prices import Prices, RecordedPrices
from core.runtime.settings import Settings
from core.state.deadlines import Deadlines, deadlines_of
from core.state.entries import (
    DecisionBatch,
    OpenDecision,
    ReportBatch,
    SignedOpinions,
    encode_decisions,
    encode_reports,
)
from core.state.limits import reduces_only
from core.state.machine import SwarmState
from core.state.snapshot import is_proven
from core.strategy.trader import Trader
from core.tracing.coordination import with_steps_timed
from core.tracing.processor_time import ProcessorClock
from core.tracing.tracer import CycleTracer
from kernels.readiness import postponed
from net.consensus.batch import Batcher, BatchPolicy

ANSWER_INTERVAL_S = 0.01
"""After computing for this long, a cycle yields to the event loop between two stages."""


class Cycle:
    """Runs the leader's trading cycles, one at a time."""

    def __init__(
        self,
        node: int,
        settings: Settings,
        state: SwarmState,
        trader: Trader,
        opinions: Opinions,
        orders: OrderFlow,
        agreement: Agreement,
        tracer: CycleTracer,
        overlimit: Callable[[], bool],
        prices: Prices | None = None,
        single_round: SingleRound | None = None,
    ) -> None:
        """`overlimit()` returns whether to propose beyond the limits, as an injected fault (`core.node.faults`).
        `prices` defaults to the trader's recording."""
        self._prices = prices or RecordedPrices(state, trader, has_strategy=bool(settings.strategy))
        self._single_round = single_round
        # On a recording, peers run a user's strategy only on request. A slow strategy could outlast the orders'
        # deadline, which a single round cannot renew.
        self._may_take_one_round = single_round is not None and (
            not settings.strategy or 2 * settings.strategy_time_max_ms <= 1e3 * settings.order_lifetime_s
        )
        """Whether a batch may be committed while the peers are still judging it (`SingleRound`). On a live market a
        quorum must first confirm each step's bars."""
        self._after_index = 0
        """Index of a just-committed entry that peers must apply before they judge, or 0."""
        self._node = node
        self._settings = settings
        self._state = state
        self._trader = trader
        self._opinions = opinions
        self._orders = orders
        self._agreement = agreement
        self._tracer = tracer
        self._overlimit = overlimit
        self._cuts: dict[int, int] = {}
        """The rules that reduced the current step's orders, as a bit mask per instrument. They go into the log."""
        self._last_end_ns = 0
        self._processor = ProcessorClock()
        self._answered_s = 0.0
        self._numpy_kernels = 0
        self.record_activity: Callable[[tuple[int, int, int]], None] = lambda interval: None
        """Receives the intervals in which this node's own code runs during coordination."""
        self.settle: Callable[[int], Awaitable[None]] | None = None
        """If set, books the orders of earlier steps; it is awaited before the strategy is called."""

    def forget_last(self) -> None:
        """Mark a pause between two cycles, so that its time is attributed to neither."""
        self._last_end_ns = 0

    def learn(self) -> None:
        """Learn from closed trades between two live steps, so that the next orders do not wait for it."""
        self._trader.learn()

    def begins_lap(self, step: int) -> bool:
        return self._trader.begins_lap(step)

    async def run(self, step: int, toggles: Toggles) -> CycleRecord:
        """Run one cycle at market step `step` and return its record.

        Raises LeadershipLostError, RefusedError or GatewayAwayError, and on a live market also OtherBarsError or
        StepMissedError. Any work left unfinished can be completed from the log.
        """
        tracer, trader, prices = self._tracer, self._trader, self._prices
        if not self._last_end_ns:
            self._processor.lap()
        tracer.begin(self._last_end_ns or None)
        self._last_end_ns = 0  # if this cycle fails, its time is not attributed to the next one
        started_ns = time.time_ns()
        self._answered_s = time.perf_counter()
        self._numpy_kernels = len(postponed())
        before = self._agreement.traffic()
        epoch, term = self._agreement.place()
        if self._single_round is not None:
            self._single_round.take_vetoed()  # discard the count left by a failed cycle
        trader.ingest(step, tracer)
        await trader.match_patterns(toggles.dtw_kernel, tracer)
        trader.read_news(tracer)
        await self._answer_others()
        trader.query_memory(tracer)
        await self._answer_others()
        if self.settle is not None:
            await self._wait_for_books(self.settle, step)
        await trader.consult(tracer)
        if self.settle is not None and trader.weighs_by_memory:
            trader.query_memory(tracer)  # again, with the trades that closed during the wait
        trader.vote(tracer)
        trader.assess_risk(tracer)
        proposals = prices.held(trader.propose(tracer))
        self._cuts = prices.traded_cuts(step, trader.logged_cuts()) if self._state.rules >= RULES_OF_LOGGED_CUTS else {}
        await self._answer_others()
        proposals = proposals.compress(self._state.decided_step[proposals["instrument"]] < step)
        with tracer.coordination():
            if prices.is_live:
                is_wanted = self._single_round is not None and self._single_round.applies(toggles, self._new_deadline())
                self._may_take_one_round = is_wanted and await prices.is_confirmed(step)
            deciding = with_steps_timed(self._coordinate(step, proposals, toggles), self.record_activity)
            decided = await prices.in_time(step, self._deadlines.lifetime_ms / 1e3, deciding)
        accepted = [decision for _, applied in decided for decision in applied.accepted]
        if orders := accepted if self.settle is None else self._orders_of(step):
            with tracer.span("order_execution"):
                await self._execute(orders, toggles)
        return self._finish(step, toggles, started_ns, before, (epoch, term), decided, accepted)

    async def _wait_for_books(self, settle: Callable[[int], Awaitable[None]], step: int) -> None:
        """Wait until the previous step's fills are in the log.

        The cycle's earlier stages need no fills, so they run before this wait.
        """
        if self._state.open_decisions:
            with self._tracer.span("order_execution") as execution, self._tracer.span("order_confirmation") as wait:
                execution.count = wait.count = 0  # the calls were counted in the cycle that sent the orders
                await settle(step)
        if self._state.rules >= RULES_OF_STRATEGY_STATE:  # nodes of earlier releases would ignore such a request
            self._opinions.after_index = self._state.applied_index

    def _orders_of(self, step: int) -> list[OpenDecision]:
        """Return all open orders of a step, including those that a previous leader decided, sorted by instrument."""
        found = (each for each in self._state.open_decisions.values() if each.step == step)
        return sorted((each for each in found if is_proven(each.committed)), key=lambda each: each.instrument)

    def _take_reports(self) -> ReportBatch | None:
        return self._orders.take_reports(self._state.last_report)

    async def _answer_others(self) -> None:
        """Yield to the event loop every `ANSWER_INTERVAL_S`, so that long stages delay no heartbeat."""
        if time.perf_counter() - self._answered_s < ANSWER_INTERVAL_S:
            return
        for _ in range(2):  # the first iteration of the event loop reads messages, and the second handles them
            await asyncio.sleep(0)
        self._answered_s = time.perf_counter()

    async def _execute(self, accepted: list[OpenDecision], toggles: Toggles) -> None:
        epoch, term = self._agreement.place()
        await self._orders.execute(accepted, toggles, self._settings.orders_in_flight, Fence(epoch, term))

    async def _coordinate(self, step: int, proposals: NDArray[np.void], toggles: Toggles) -> list[Decided]:
        """Gather opinions on all proposals and commit them, either one at a time or in concurrent batches."""
        if not toggles.batching:
            rows = (proposals[row : row + 1] for row in range(proposals.size))
            return await self._decide_in_turn(step, rows, toggles, reports=True)
        critical = self._critical(proposals, toggles)
        lines = [[batch] for batch in await self._batches(proposals.compress(~critical))]
        if critical.any():
            # Critical batches run in sequence: whether a batch needs a Byzantine vote depends on the exposure added
            # before it.
            lines.append(await self._batches(proposals.compress(critical)))
        rounds = [self._decide_in_turn(step, line, toggles, reports=k == 0) for k, line in enumerate(lines)]
        if len(rounds) == 1:
            return await rounds[0]
        # If one round fails, wait for the others, so that they do not overlap the next cycle.
        timed = [with_steps_timed(each, self.record_activity) for each in rounds]
        ended = await asyncio.gather(*timed, return_exceptions=True)
        return [item for part in ended for item in _result(part)]

    async def _decide_in_turn(
        self, step: int, batches: Iterable[NDArray[np.void]], toggles: Toggles, *, reports: bool
    ) -> list[Decided]:
        """Decide the batches in sequence. If `reports`, commit the gateway's reports with the first batch."""
        decided = []
        for k, rows in enumerate(batches):
            decided += await self._decide(step, rows, toggles, reports=reports and k == 0)
        return decided

    def _critical(self, proposals: NDArray[np.void], toggles: Toggles) -> NDArray[np.bool_]:
        """Return a flag per proposal: whether it must go into a separate batch that gets a Byzantine vote.

        Only the consensus mode `auto` flags proposals. If any is critical, all orders that may add exposure are flagged
        too. Otherwise their ordinary batch could be just under the soft limit, and a price move could make it critical
        before it is applied. All its orders would then be denied for lack of a Byzantine certificate.
        """
        if toggles.consensus is not Consensus.AUTO:
            return np.zeros(proposals.size, np.bool_)
        critical = self._state.critical_rows(proposals, self._prices.question(proposals))
        if critical.any():
            critical |= (proposals["side"] != 0) & ~reduces_only(proposals, self._state.portfolio)
        return critical

    async def _batches(self, proposals: NDArray[np.void]) -> list[NDArray[np.void]]:
        settings = self._settings
        if settings.batch_policy == BatchPolicy.ADAPTIVE:  # all proposals are already here, so this policy never waits
            return [proposals[at : at + settings.batch_max] for at in range(0, proposals.size, settings.batch_max)]
        batcher: Batcher[int] = Batcher(settings.batch_policy, settings.batch_max, settings.batch_wait_ms / 1e3)
        now = time.monotonic()
        ready = [batch for row in range(proposals.size) for batch in batcher.add(row, now)]
        ready += batcher.pipe_idle(now)
        while (deadline := batcher.next_deadline()) is not None:
            # The timer policy waits for more proposals, which never come. The adaptive policy saves this wait.
            await asyncio.sleep(max(0.0, deadline - time.monotonic()))
            ready += batcher.poll(time.monotonic())
        return [proposals[list(batch.items)] for batch in ready]

    async def _decide(
        self, step: int, proposals: NDArray[np.void], toggles: Toggles, *, reports: bool
    ) -> list[Decided]:
        """Gather opinions on these proposals and commit them as one batch. If `reports`, add the gateway's reports."""
        prices, overlimit = self._prices, self._overlimit()
        if overlimit:
            proposals = prices.held(beyond_limits(proposals, self._state.limits))
        bars = prices.question(proposals)
        deadline_ms, single = self._new_deadline(), self._single_round
        if single is not None and self._may_take_one_round and single.applies(toggles, deadline_ms):
            batch = self._batch(step, proposals, bars, (), deadline_ms, overlimit)
            payload = encode_decisions(batch, toggles.serialization)
            if toggles.consensus is Consensus.RAFT or not self._state.payload_is_critical(payload):
                # On a recording the gateway is still busy with the last cycle, so preparing would only add work.
                prepare = self._orders.prepare if prices.is_live and proposals["side"].any() else None
                return await single.decide(batch, [*self._news(toggles, reports), payload], prepare)
        self._after_index = 0 if single is None else single.pause()
        opinions = await prices.ask(self._opinions, step, proposals, bars, deadline_ms, self._after_index, reports)
        if deadline_ms and not prices.is_live and self._deadlines.is_half_over(deadline_ms, prices.now_ms()):
            # Recorded prices do not age, so a wait for the quorum must not make the orders expire.
            deadline_ms = self._new_deadline()
            opinions = await prices.ask(self._opinions, step, proposals, bars, deadline_ms, self._after_index, reports)
        batch = self._batch(step, proposals, bars, opinions, deadline_ms, overlimit)
        payloads = [*self._news(toggles, reports), encode_decisions(batch, toggles.serialization)]
        prepare = self._orders.prepare if toggles.optimistic_execution else None
        with self._tracer.span("quic_consensus"):
            decided = await self._agreement.agree(payloads, prepare)
        if single is not None and single.is_on(toggles):
            single.decided_in_two_rounds(batch)
        return decided

    def _batch(
        self,
        step: int,
        proposals: NDArray[np.void],
        bars: NDArray[np.void] | None,
        opinions: tuple[SignedOpinions, ...],
        deadline_ms: int,
        overlimit: bool,
    ) -> DecisionBatch:
        index, vetoes = self._state.judge_limits(proposals, bars)
        masks = tuple([self._cuts.get(instrument, 0) for instrument in proposals["instrument"].tolist()])
        judged = index, b"" if overlimit else vetoes
        sending = self._state.generations.current.number if deadline_ms else 0, deadline_ms
        missed = self._prices.missed_extremes(step, proposals)
        cuts = masks if any(masks) else ()
        return DecisionBatch(step, self._node, proposals, opinions, *judged, bars, cuts, *sending, missed)

    def _news(self, toggles: Toggles, reports: bool) -> list[bytes]:
        """Return extra payloads for the next commit: opinions not yet logged and, if `reports`, execution reports."""
        payloads = [] if self._single_round is None else self._single_round.take_unlogged()
        if reports and (reported := self._take_reports()) is not None:
            payloads.append(encode_reports(reported, toggles.serialization))
        return payloads

    @cached_property
    def _deadlines(self) -> Deadlines:
        return deadlines_of(self._settings, len(self._state.spec.instruments))

    def _new_deadline(self) -> int:
        """Return the deadline for decisions proposed now, or 0 if the log has not appointed a gateway yet."""
        return self._deadlines.at(self._prices.now_ms()) if self._state.generations.current.number else 0

    def _finish(
        self,
        step: int,
        toggles: Toggles,
        started_ns: int,
        before: Traffic,
        place: tuple[int, int],
        decided: list[Decided],
        accepted: list[OpenDecision],
    ) -> CycleRecord:
        used = self._processor.lap()
        # Monitors of earlier releases reject unknown fields, and may be watching a session with an old log version.
        cpu_ms, run_queue_ms = used if self._state.rules >= RULES_OF_PROCESSOR_TIME else (None, None)
        self._last_end_ns, times = self._tracer.finish()
        after = self._agreement.traffic()
        committed = sum(len(applied.vetoes) for _, applied in decided)
        filled, unfilled = self._orders.take_closed()
        vetoed = 0 if self._single_round is None else self._single_round.take_vetoed()
        return CycleRecord(
            cycle=self._state.cycles_done,
            step=step,
            lap=self._trader.lap,
            leader=self._node,
            epoch=place[0],
            term=place[1],
            started_ns=started_ns,
            wall_ms=times.wall_ms,
            untimed_ms=times.untimed_ms,
            toggles=toggles,
            count=times.count,
            inclusive_ms=times.inclusive_ms,
            exclusive_ms=times.exclusive_ms,
            background_ms=times.background_ms,
            rounds=after.rounds - before.rounds,
            messages=after.messages - before.messages,
            datagrams=after.datagrams - before.datagrams,
            bytes_on_wire=after.bytes_on_wire - before.bytes_on_wire,
            decisions_committed=committed,
            decisions_denied=sum([applied.denied for _, applied in decided if applied.vetoes]) + vetoed,
            orders_sent=len(accepted) - vetoed,
            orders_filled=filled,
            orders_rejected=unfilled,
            numpy_kernels=self._numpy_kernels,
            own_spans=times.own_spans,
            cpu_ms=cpu_ms,
            run_queue_ms=run_queue_ms,
        )


def _result(ended: list[Decided] | BaseException) -> list[Decided]:
    if isinstance(ended, BaseException):
        raise ended
    return ended
