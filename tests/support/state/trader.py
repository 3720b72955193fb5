"""The state and tracer that a node's trader needs for one cycle."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import numpy as np

from core.market.load import load_market
from core.model.rules import NEWEST_RULES
from core.model.state.generations import Generations
from core.model.state.limits import limits_for_equity
from core.model.state.portfolio import Portfolio
from core.model.state.position_tracks import PositionTracks
from core.model.state.remembered import RememberedValues
from core.model.state.shortfalls import Shortfalls
from core.model.state.signed_changes import TradingState
from core.model.state.stops import StopOrders
from core.model.state.venue_rules import VenueRules
from core.model.toggles import BASELINE, DtwKernel
from core.session.settings import Settings
from core.strategy.trader import Trader
from core.timing.tracer import CycleTracer

DATA = load_market("us-stocks")
CASH = 10**12


def state_of(instruments: int) -> Any:
    """Return the parts of a flat account that a trader reads."""
    portfolio, limits = Portfolio(instruments, CASH), limits_for_equity(CASH)
    return SimpleNamespace(
        portfolio=portfolio,
        entry_prices=portfolio.average_prices,
        limits=limits,
        toggles=BASELINE,
        parameters={},
        remembered=RememberedValues(),
        rules=NEWEST_RULES,
        trading=TradingState.ACTIVE,
        trading_change=None,
        resumed_ns=0,
        late_fills={},
        tracks=PositionTracks(instruments),
        last_exits={},
        shortfalls=Shortfalls(),
        stops=StopOrders(),
        has_stops_within_bar=False,
        logs_stops=True,
        open_decisions={},
        spec=DATA.spec,
        applied_index=0,
        decided_step=np.full(instruments, -1),
        generations=Generations({}),
        venue_rules=VenueRules(DATA.spec),
    )


def tracer_of_a_cycle() -> CycleTracer:
    tracer = CycleTracer()
    tracer.begin()
    return tracer


def trader_in(folder, said=None, **settings):
    """Return a trader of the shipped stocks without positions. Its events are appended to `said`."""
    events = [] if said is None else said
    state = state_of(len(DATA.spec.symbols))
    return Trader(Settings(**settings), DATA, state, folder, lambda severity, text: events.append(text))


async def plan_step(trader, step, kernel=DtwKernel.BATCH, tracer=None):
    """Run a leader's stages in the order of `CycleRunner.run`, and return the proposals. Without a `kernel`, no
    patterns are matched and no news is read."""
    tracer = tracer or tracer_of_a_cycle()
    prices = trader.ingest(step, tracer)
    patterns = await trader.match_patterns(prices, kernel, tracer) if kernel else None
    news = trader.read_news(tracer) if kernel else np.zeros(len(prices.closes))
    memory = trader.query_memory(tracer)
    signals = await trader.consult(patterns, news, tracer)
    return trader.propose(trader.assess_risk(trader.vote(signals, memory, tracer), tracer), tracer)


async def consult_at(trader, step, *, held=False):
    """Return the strategies' signals at `step`, without patterns and news."""
    tracer = tracer_of_a_cycle()
    prices = trader.ingest(step, tracer)
    return await trader.consult(None, np.zeros(len(prices.closes)), tracer, held=held)
