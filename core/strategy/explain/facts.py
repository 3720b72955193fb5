"""The intermediate results of one step of the leader, kept by reference, so that the cycle computes nothing more."""

from __future__ import annotations

from dataclasses import dataclass

from core.state.limits import Limits
from core.strategy.decide import Combined, DecisionConfig
from core.strategy.ensemble import Said, Voices
from core.strategy.inputs import StepPrices
from core.strategy.memory import Trajectories
from core.strategy.news.headlines import Sentiment
from core.strategy.patterns.matcher import Neighbours
from core.strategy.planner import Wishes
from core.strategy.sizing import Sizing
from core.strategy.step.books import Books, books_at
from core.strategy.step.orders import Plan
from core.strategy.trader import Trader


@dataclass(slots=True, kw_only=True)
class StepFacts:
    """What a step's plan was made from. Later steps change none of it, so another thread may read it.

    A part that the strategy does not use is None.
    """

    plan: Plan
    books: Books
    prices: StepPrices
    limits: Limits
    day_equity_quanta: int
    config: DecisionConfig
    said: Said
    voices: Voices
    intent: Wishes | tuple[Combined, Sizing]
    """The combined signals and sizes of a user's strategy, or those of the built-in agents."""
    neighbours: Neighbours | None
    sentiment: Sentiment | None
    trajectories: Trajectories | None


class ExplainingTrader(Trader):
    """A trader that hands out the intermediate results of its stages."""

    def step_facts(self) -> StepFacts:
        """Return the facts of the step just planned. Call it right after `propose`, before more fills are booked."""
        assert self._planned is not None
        intent: Wishes | tuple[Combined, Sizing]
        if self._wishes is not None:
            intent = self._wishes
            books = self._opening_books()
        else:
            assert self._combined is not None
            assert self._sizing is not None
            intent = (self._combined, self._sizing)
            books = books_at(self.step, self._planned.closes, self._state.portfolio, with_history=False)
        return StepFacts(
            plan=self._planned,
            books=books,
            prices=self._steps.prices(),
            limits=self._state.limits,
            day_equity_quanta=self._planner.risk.day_equity_quanta,
            config=self._decision,
            said=self._view(leads=True),
            voices=self._ensemble.voices(),
            intent=intent,
            neighbours=self._matcher.latest if self._matcher else None,
            sentiment=self._sentiment.latest,
            trajectories=self._trajectories if self._uses_memory else None,
        )
