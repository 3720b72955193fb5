"""The leader's side of the single round in Byzantine mode.

Nodes abstain until they have judged a batch without a dispute (`core.node.optimistic.vote_gate`), and a batch without
a quorum costs the leader its view. So the leader takes two rounds whenever a dispute or a slow response is likely.
"""

from __future__ import annotations

import math
import time
from typing import Final

from core.model.proposals import Veto
from core.model.records import Severity
from core.model.state.entries import DecisionBatch
from core.model.toggles import Consensus, Toggles
from core.node.agreement import Agreement, Decided, progress_timeout_s
from core.node.context import NodeContext
from core.node.opinions import Opinions
from core.node.optimistic.notices import Notices
from core.node.optimistic.single_round import Agree, Prepare, SingleRound
from core.node.optimistic.veto_budget import VetoBudget
from core.node.optimistic.vote_gate import VoteGate, is_dispute
from core.timing.tracer import CycleTracer

RETRY_AFTER_S: Final = 60.0
"""How long a node takes two rounds after one of its single rounds has failed, and at most after a slow round."""
QUICK_CYCLES: Final = 10
"""Cycles without a slow round that end the fallback sooner. An overloaded swarm has a quick round now and then."""
_FAILED: Final = (
    f"the optimistic round did not finish; if this node leads in the next {RETRY_AFTER_S:g} s, it gathers the "
    "opinions first"
)
_SLOW: Final = "gathering the opinions first while the nodes respond slowly; if this recurs, check their load and links"


class ByzantineRound(SingleRound):
    """A `SingleRound` that also runs in Byzantine mode."""

    def __init__(
        self, context: NodeContext, opinions: Opinions, *, log: Agreement, tracer: CycleTracer, gate: VoteGate
    ) -> None:
        super().__init__(context.state, opinions, log=log, tracer=tracer)
        self._gate = gate
        self._consensus = log
        self._notices = Notices(context.events)
        self._timeout_s = progress_timeout_s(context.settings)
        self._retry_at_s = -math.inf
        self._failed_step = -1
        self._slow_until_s = -math.inf
        self._slow_until_cycle = 0
        self._slow_strategy_step = -1
        """The last step at which the strategy was slow on this node. Slow peers are then no sign of overload."""
        self.veto_budget = VetoBudget()
        """This node's own budget, updated by `LeaderWatch`. It is never reset, so it is spent before a follower's."""

    def _supports(self, consensus: Consensus) -> bool:
        return super()._supports(consensus) or self._gate.is_active

    def suits(self, batch: DecisionBatch, payload: bytes, toggles: Toggles, *, strategy_s: float) -> bool:
        if toggles.consensus is not Consensus.BFT:
            return super().suits(batch, payload, toggles, strategy_s=strategy_s)
        if strategy_s > self._timeout_s / 2:
            self._slow_strategy_step = batch.step
            return False
        now_s = time.monotonic()
        if now_s < self._retry_at_s:
            self._notices.report(Severity.WARNING, self._failed_step, _FAILED)
            return False
        if now_s < self._slow_until_s and self._state.cycles_done < self._slow_until_cycle:
            self._notices.report(Severity.INFO, batch.step, _SLOW)
            return False
        if self.veto_budget.is_spent and batch.proposals["side"].any():
            return False
        is_live = self._state.spec.is_live
        latest = self._opinions.latest
        if strategy_s + latest.wait_s > self._timeout_s / 2:
            return False
        if is_live and Veto.PRICE_BAND in batch.limit_vetoes:
            return False
        return not any(is_dispute(each.opinions, is_live=is_live) for each in latest.opinions)

    async def decide(
        self, batch: DecisionBatch, payloads: list[bytes], prepare: Prepare | None, agree: Agree | None = None
    ) -> list[Decided]:
        start_s = time.monotonic()
        epoch = self._consensus.place()[0]
        try:
            decided = await super().decide(batch, payloads, prepare, agree)
        except BaseException:  # losing the view cancels the task
            # A planned change, such as one of the members, starts a new epoch. That is no reason to fall back.
            if self._gate.is_active and self._consensus.place()[0] == epoch:
                self._retry_at_s = time.monotonic() + RETRY_AFTER_S
                self._failed_step = batch.step
                if not self._consensus.leads():  # Otherwise the node may be stopping, so `suits` reports it.
                    self._notices.report(Severity.WARNING, batch.step, _FAILED)
            raise
        self._note_duration(start_s, delays=3)
        return decided

    def decided_in_two_rounds(self, batch: DecisionBatch) -> None:
        super().decided_in_two_rounds(batch)
        if batch.step != self._slow_strategy_step:
            self._note_duration(self._opinions.latest.start_s, delays=5)

    def _note_duration(self, start_s: float, *, delays: int) -> None:
        """Fall back to two rounds if a batch that needed `delays` message delays was slow for another reason.

        A single round must fit both the judging and the votes into the progress timeout. It is too risky once the nodes
        use half of the time that its three message delays leave them.
        """
        delay_s = self._consensus.network_delay_s
        if delay_s is None or not self._gate.is_active:
            return
        now_s = time.monotonic()
        working_s = now_s - start_s - delays * delay_s
        available_s = self._timeout_s - 3 * delay_s
        if working_s > available_s / 2:
            self._slow_until_s = now_s + RETRY_AFTER_S
            self._slow_until_cycle = self._state.cycles_done + QUICK_CYCLES
