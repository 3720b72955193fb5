"""Routes the messages on `Channel.OPINION`, and delays each request until this node is ready to judge it."""

from __future__ import annotations

import time
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from functools import partial
from typing import Any

from core.model.records import Severity
from core.node.lockstep.log_progress import LogProgress
from core.node.opinions import ASK_AGAIN_S, OpinionKind, Opinions, bars_in, unwrapped
from core.node.optimistic.vote_gate import VoteGate
from core.node.prices import Prices
from core.node.rounds.sampler import RoundSampler
from core.strategy.trader import Trader
from core.tracing.cycle_trace import TraceBuffer, Work
from net.messages import Application

_ABOUT_BARS = (OpinionKind.BARS_WANTED, OpinionKind.BARS, OpinionKind.BARS_DIGEST)


@dataclass(frozen=True, slots=True, kw_only=True)
class Judge:
    """Responds to the leader's requests for opinions. A request that must wait gets a task, started with `spawn`."""

    trader: Trader
    prices: Prices
    opinions: Opinions
    progress: LogProgress
    trace: TraceBuffer
    rounds: RoundSampler
    has_strategy: bool
    spawn: Callable[[Coroutine[Any, Any, None]], None]
    event: Callable[[Severity, str], None]
    gate: VoteGate | None = None

    def deliver(self, sender: int, message: Application) -> None:
        if self.gate is not None and not self.gate.admits(sender, message):
            return
        if message.kind in _ABOUT_BARS:
            self.prices.deliver(sender, message)
        elif message.kind == OpinionKind.REQUEST_AFTER:
            index, request = unwrapped(message)
            if self.has_strategy or self.prices.is_live:
                self.spawn(self._catch_up_first(sender, request, index))
            else:
                self.progress.when_reached(index, ASK_AGAIN_S, partial(self._answer_or_report, sender, request))
        elif message.kind != OpinionKind.REQUEST:
            self.opinions.deliver(sender, message)
        elif self.trader.takes_time or self.prices.is_live:
            self.spawn(self._think_first(sender, message))
        else:
            self._answer(sender, message)

    def _answer(self, sender: int, request: Application) -> None:
        start_ns = time.perf_counter_ns()
        asked = bars_in(request)
        self.opinions.deliver(sender, request, None if asked is None else self.prices.bars_at_hand(asked, request.step))
        self._judged(start_ns, request)

    def _judged(self, start_ns: int, request: Application) -> None:
        self.rounds.checked(start_ns, request)
        if self.gate is not None:
            self.gate.judged()

    def _answer_or_report(self, sender: int, request: Application) -> None:
        """Judge a request, and log any error: this may run while a log entry is applied, which must not fail."""
        try:
            self._answer(sender, request)
        except Exception as error:
            self.event(Severity.ERROR, f"cannot judge the proposals of node {sender}: {error!r}")

    async def _catch_up_first(self, sender: int, request: Application, index: int) -> None:
        """Judge a request once log entry `index` is applied. After a timeout, send nothing; the leader retries."""
        if await self.progress.reached(index, ASK_AGAIN_S):
            await self._think_first(sender, request, always=not self.trader.needs_books)

    async def _think_first(self, sender: int, request: Application, *, always: bool = False) -> None:
        """Judge a request after waiting for live bars or a user's strategy, without blocking the log or heartbeats."""
        asked = bars_in(request)
        own = None if asked is None else await self.prices.own_bars(asked, request.step)
        if own is None and self.prices.is_live:
            return
        start_ns = time.perf_counter_ns()
        if (always or self.trader.takes_time) and not self.prices.is_too_far(request.step):
            await self.trader.foresee(request.step)
            self.trace.work.append((int(Work.JUDGING), start_ns, time.perf_counter_ns(), request.step))
        self.opinions.deliver(sender, request, own)
        self._judged(start_ns, request)
