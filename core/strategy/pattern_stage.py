"""The cycle's stage of pattern matching, for the leader and for a follower that reproduces its plan."""

from __future__ import annotations

from collections.abc import Callable
from time import perf_counter_ns
from typing import NamedTuple

from core.model.records import Severity
from core.model.toggles import DtwKernel
from core.session.settings import Settings
from core.strategy.ensemble import Ensemble
from core.strategy.inputs import StepPrices
from core.strategy.patterns.library import PatternForecast, hindsight, library_of
from core.strategy.patterns.matcher import Neighbours, PatternMatcher
from core.strategy.step_feed import StepFeed
from core.timing.tracer import CycleTracer


class _Match(NamedTuple):
    prices: StepPrices
    kernel: DtwKernel
    forecast: PatternForecast | None


class PatternStage:
    """Matches the latest prices against the pattern library, if a strategy needs patterns."""

    def __init__(
        self, settings: Settings, steps: StepFeed, ensemble: Ensemble, *, event: Callable[[Severity, str], None]
    ) -> None:
        """Build the pattern library; its exceptions propagate."""
        self._steps = steps
        self._ensemble = ensemble
        self._window_steps = settings.window_steps
        self._matched: _Match | None = None
        self._library_captions: tuple[str, ...] = ()
        self.matcher: PatternMatcher | None = None
        # A live market whose symbols are all young has no patterns, and a strategy that needs them is never called.
        if steps.data.first_priced_row:
            return
        library = library_of(settings, steps.data)
        self.matcher = PatternMatcher(library, settings, instruments=len(steps.data.spec.symbols), event=event)
        if settings.patterns and (caption := hindsight(library, steps.data)):
            self._library_captions = (caption,)

    @property
    def captions(self) -> tuple[str, ...]:
        return self._library_captions + (self.matcher.captions if self.matcher and self.count else ())

    @property
    def count(self) -> int:
        """The number of patterns that each instrument is matched against at a step."""
        return self.matcher.pattern_count if self.matcher and self._ensemble.needs("patterns") else 0

    @property
    def neighbours(self) -> Neighbours | None:
        return self.matcher.latest if self.matcher else None

    async def match(self, prices: StepPrices, kernel: DtwKernel, tracer: CycleTracer) -> PatternForecast | None:
        if self.matcher is None or not self._ensemble.needs("patterns"):
            return None
        start_ns = perf_counter_ns()
        self._matched = None
        forecast = await self.matcher.forecast(prices.closes[:, -self._window_steps :].copy(), kernel, tracer)
        tracer.timed("pattern_matching_dtw", start_ns)
        return forecast

    async def match_once(self, kernel: DtwKernel) -> PatternForecast | None:
        """Match the current step with the leader's kernel. Another one may round differently, and choose others."""
        prices = self._steps.prices()
        matched = self._matched
        if matched is None or matched.prices is not prices or matched.kernel is not kernel:
            matched = _Match(prices, kernel, await self.match(prices, kernel, CycleTracer()))
            self._matched = matched
        return matched.forecast
