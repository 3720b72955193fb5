"""The leader's side of the single round in Byzantine mode.

Nodes abstain until they have judged a batch without a dispute (`core.node.optimistic.vote_gate`), and a batch without
a quorum costs the leader its view. So the leader takes two rounds whenever a dispute or a slow response is likely.
"""

from __future__ import annotations

import math
import time
from typing import Final

from core.model.proposals import Veto
from core.model.toggles import Consensus, Toggles
from core.node.agreement import Decided, progress_timeout_s
from core.node.opinions import Opinions
from core.node.optimistic.single_round import Log, Prepare, SingleRound
from core.node.optimistic.veto_budget import VetoBudget
from core.node.optimistic.vote_gate import VoteGate, is_dispute
from core.runtime.settings import Settings
from core.state.entries import DecisionBatch
from core.state.machine import SwarmState
from core.tracing.tracer import CycleTracer

RETRY_AFTER_S: Final = 60.0
"""How long a node takes two rounds after one of its single rounds has failed."""


class ByzantineRound(SingleRound):
    """A `SingleRound` that also runs in Byzantine mode."""

    def __init__(
        self,
        state: SwarmState,
        opinions: Opinions,
        *,
        log: Log,
        tracer: CycleTracer,
        gate: VoteGate,
        settings: Settings,
    ) -> None:
        super().__init__(state, opinions, log=log, tracer=tracer)
        self._gate = gate
        self._judging_max_s = progress_timeout_s(settings) / 2
        self._retry_at_s = -math.inf
        self.veto_budget = VetoBudget()
        """This node's own budget, updated by `LeaderWatch`. It is never reset, so it is spent before a follower's."""

    def _supports(self, consensus: Consensus) -> bool:
        return super()._supports(consensus) or self._gate.is_active

    def suits(self, batch: DecisionBatch, payload: bytes, toggles: Toggles, *, strategy_s: float) -> bool:
        if toggles.consensus is not Consensus.BFT:
            return super().suits(batch, payload, toggles, strategy_s=strategy_s)
        if self.veto_budget.is_spent:
            return False
        is_live = self._state.spec.is_live
        latest = self._opinions.latest
        if time.monotonic() < self._retry_at_s or strategy_s + latest.wait_s > self._judging_max_s:
            return False
        if is_live and Veto.PRICE_BAND in batch.limit_vetoes:
            return False
        return not any(is_dispute(each.opinions, is_live=is_live) for each in latest.opinions)

    async def decide(self, batch: DecisionBatch, payloads: list[bytes], prepare: Prepare | None) -> list[Decided]:
        try:
            return await super().decide(batch, payloads, prepare)
        except BaseException:  # losing the view cancels the task
            if self._gate.is_active:
                self._retry_at_s = time.monotonic() + RETRY_AFTER_S
            raise
