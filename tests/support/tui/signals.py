"""Invented signals for tests of screen 7. Nothing here is a measurement."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence

from core.model.cuts import Cut
from core.model.instrument_state import Cause
from core.model.proposals import Veto
from core.model.signals import (
    Breaches,
    Contribution,
    Gauge,
    GaugeKind,
    InstrumentSignal,
    Memory,
    Missing,
    News,
    Outcome,
    PatternMatch,
    Seek,
    SignalDetail,
    StepSignals,
    Trade,
)
from core.model.signals.reasons import Code, End, Exit, Idle, why

DAY_NS = 86_400 * 10**9
SHARES = {"pattern": 0.4, "momentum": 0.6, "mean_reversion": -0.2, "breakout": 0.0, "volatility": 0.3, "news": -0.1}
GAUGES = (
    Gauge(GaugeKind.TARGET_VALUE_AT_RISK, 0.017, 0.03),
    Gauge(GaugeKind.VALUE_AT_RISK, 0.016, 0.1),
    Gauge(GaugeKind.EXPOSURE, 1_215_000.0, 1_500_000.0),
    Gauge(GaugeKind.LARGEST_POSITION, 112_000.0, 250_000.0, "PEP"),
    Gauge(GaugeKind.DAILY_LOSS, 0.004, 0.25),
)
MATCH = PatternMatch(
    window=tuple(math.sin(at / 4) for at in range(32)),
    pattern=tuple(math.sin(max(0, at - 3) / 4) for at in range(32)),
    alignment=tuple((max(0, at - 3), min(31, at)) for at in range(35)),
    distance=0.83,
    source_symbol="PEP",
    source_ns=9_930 * DAY_NS,
    followed=tuple(0.002 + 0.01 * math.sin(at) * math.cos(3 * at) for at in range(32)),
    expected_return=0.0021,
    deviation=0.005,
)


def trade(outcome: Outcome, *codes: Code, ordered: float = 0.0, filled: float = 0.0) -> Trade:
    return Trade(outcome=outcome, ordered=ordered, filled=filled, reasons=tuple(map(why, codes)))


_CASES = (
    (9_400, 7_100, trade(Outcome.FILLED, Cut.ORDER_LIMIT, Cut.BAND, ordered=1_200, filled=1_200)),
    (-2_100, -2_000, trade(Outcome.NO_ORDER, Cut.BAND)),
    (3_000, 0, trade(Outcome.VETOED, Veto.MEMORY, ordered=3_000)),
    (0, 500, trade(Outcome.FILLED, Exit.STOP_LOSS, ordered=-500, filled=-500)),
    (400, 400, trade(Outcome.NO_ORDER, Cause.HALT)),
    (-6_000, -5_100, trade(Outcome.PARTLY_FILLED, End.EXPIRED, ordered=-900, filled=-250)),
    (0, 0, trade(Outcome.NO_ORDER, Idle.NO_SIGNAL)),
)
"""A target, a position and a trade."""


def instrument(symbol: str, case: int = 0) -> InstrumentSignal:
    target, held, traded = _CASES[case % len(_CASES)]
    pending = -40.0 if case == 1 else 0.0
    return InstrumentSignal(
        symbol=symbol, signal=target / 15_000, wanted=target, target=target, held=held, pending=pending, trade=traded
    )


class FakeSignals:
    """A `SignalSource` that keeps every `stride`-th step up to `last_step()`, and counts the requests."""

    def __init__(self, symbols: Sequence[str], last_step: Callable[[], int]) -> None:
        self.symbols = list(symbols)
        self.stride = 1
        self.requests = 0
        self.match: PatternMatch | Missing | None = MATCH
        self.news: News | None = News(-0.3, "Supplier warns of weaker demand", 2)
        self.memory: Memory | None = Memory(8, 5, 0.02)
        self.shares = SHARES
        self._last_step = last_step

    async def step(self, step: int | None = None, seek: Seek = Seek.AT_OR_BEFORE) -> StepSignals | Missing:
        self.requests += 1
        kept = range(self.stride, self._last_step() + 1, self.stride)
        if not kept:
            return Missing.NOT_YET
        if step is None:
            found = kept[-1]
        elif seek is Seek.AT_OR_BEFORE:
            found = max((each for each in kept if each <= step), default=kept[0])
        else:
            found = min((each for each in kept if each >= step), default=kept[-1])
        return StepSignals(
            step=found,
            market_ns=(13_000 + found) * DAY_NS,
            first_step=kept[0],
            last_step=kept[-1],
            sample_interval_s=0.0 if self.stride == 1 else 1.0,
            instruments=tuple(instrument(symbol, at) for at, symbol in enumerate(self.symbols)),
            gauges=GAUGES,
            breaches=Breaches(19, 680, 0.975),
        )

    async def detail(self, step: int, symbol: str) -> SignalDetail | Missing:
        self.requests += 1
        signal = instrument(symbol, self.symbols.index(symbol)).signal or 0.0
        contributions = tuple(
            Contribution(agent=agent, vote=2 * share * signal, share=share * signal, memory_factor=1.1)
            for agent, share in self.shares.items()
        )
        return SignalDetail(
            step=step, symbol=symbol, contributions=contributions, match=self.match, news=self.news, memory=self.memory
        )
