"""The optional inputs that a strategy names in `needs`: pattern forecasts, news sentiment and order books."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.market.feed import Feed
from core.session.settings import ConfigError, Settings
from core.strategy.market_view import book_in_units, recorded_book
from core.strategy.news.headlines import SampleHeadlines, SentimentAggregator, news_symbols
from core.strategy.news.tone import score
from core.strategy.patterns.library import NEIGHBOURS, forecast_from_neighbours, hindsight, library_of
from kernels.dtw_sliding import start_sliding
from kernels.dtw_topk import library_topk, pack_library


class Extras:
    """Computes the optional inputs that a strategy asks for, such as patterns and news, at each step of a backtest."""

    def __init__(self, needs: Collection[str], settings: Settings, recorded: MarketData, traded: MarketData) -> None:
        """`recorded` is all of the market data, and `traded` is the backtest's period of it. Raises ConfigError."""
        self._needs = needs
        self._settings = settings
        self._feed = Feed(traded)
        self.warnings: list[str] = []
        if "patterns" in needs:
            try:
                library = library_of(settings, recorded)
                caption = hindsight(library, traded) if settings.patterns else ""
            except ValueError as error:
                raise ConfigError(f"--patterns: {error}") from None
            self.warnings += [f"the strategy sees {caption}"] if caption else []
            self._returns = library.forward_return
            self._library = pack_library(library.patterns, settings.band_steps)
        if "news" in needs:
            if settings.headlines != "sample":
                raise ConfigError(
                    "a backtest has no past headlines from an RSS feed; change the setting `headlines` to `sample`"
                )
            self.warnings.append("the strategy sees sample headlines, which are unrelated to these prices")
            self._headlines = SampleHeadlines(news_symbols(settings, traded))
            self._sentiment = SentimentAggregator(traded.spec.symbols)

    def at(self, step: int) -> dict[str, Any]:
        """Return the inputs at `step`, as keyword arguments of `Market`."""
        self._feed.advance_to(step)
        found: dict[str, Any] = {}
        if "patterns" in self._needs:
            found["patterns"] = self._forecast()
        if "news" in self._needs:
            headlines = self._headlines.fetch(step)
            found["news"] = self._sentiment.update(step, headlines, [score(each.text) for each in headlines], 1)
        if "book" in self._needs:
            found["book"] = partial(book_in_units, partial(recorded_book, self._feed), self._feed.data.spec)
        return found

    def _forecast(self) -> tuple[NDArray[np.float64], ...]:
        live = start_sliding(self._feed.windows(self._settings.window_steps), self._settings.band_steps)
        neighbours = min(NEIGHBOURS, len(self._returns))
        indices, distances = library_topk(live.windows, self._library, neighbours, live.band, live.hulls)
        forecast = forecast_from_neighbours(indices, distances, self._returns)
        return forecast.expected_return, forecast.deviation, forecast.confidence
