"""Checks the market and tries the strategies before a session is created."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING

from core.commands.launch.readiness import Readiness, market_readiness
from core.commands.launch.required import check_required
from core.commands.launch.start import checked_market
from core.market.events import MarketData
from core.model.market.spec import Instruments
from core.session.settings import Settings
from core.strategy.trial.check import Trial, TrialResult, check_strategies
from core.strategy.trial.patience import Patience

if TYPE_CHECKING:
    from core.market.live.opening import OpenedMarket


def check_new_session(
    settings: Settings,
    patience: Patience,
    *,
    describe: Callable[[str], None] | None = None,
    with_dates: bool = False,
    toggle_keys: str = "",
) -> tuple[Instruments | OpenedMarket, Readiness]:
    """Return what a new session would trade, and what speaks against it. Call this outside any event loop.

    `describe` receives a description of the market and of the copied files. Raises ConfigError.
    """
    check_required(settings)
    if settings.strategy:
        # The child imports the strategies while this process loads a recording.
        with contextlib.closing(Trial(settings, patience, toggle_keys)) as trial:
            if settings.market:
                trial.await_import()
            market = checked_market(settings, say=describe, with_dates=with_dates)
            result = trial.finish(market)
    else:
        result = TrialResult(needs=check_strategies(settings, toggle_keys))
        market = checked_market(settings, say=describe, with_dates=with_dates)
    if describe is not None and result.copied and not result.refusals:
        describe(result.copied)
    traded = market.spec.traded if isinstance(market, MarketData) else market
    return traded, market_readiness(settings, traded, result.needs) + Readiness.of_trial(result)
