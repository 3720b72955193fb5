"""How many past bars a strategy needs on a live market, and what a young symbol or a fresh testnet lacks."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from core.market.events import MarketData
from core.market.layout import HISTORY
from core.market.live.live_market import HISTORY_LEAST

BARS_MIN: Final = 3
"""Past bars that every symbol needs, whatever the strategy: fewer give too few returns for a value at risk."""


@dataclass(frozen=True, slots=True)
class HistoryNeed:
    """The history without which a strategy must not be called."""

    declared: int
    """`Strategy.history`, which includes the current bar; 0 if the strategy declares none."""
    has_patterns: bool
    fit_bars: int = 0
    """The number of bars that each fit gets; 0 if the strategy is not fitted."""
    refit_every: int = 0
    """`Strategy.refit_every`; 0 if the strategy is fitted at most once."""

    @property
    def past_bars(self) -> int:
        """The number of bars that each symbol needs before the current one."""
        if self.has_patterns or not self.declared:
            return max(self.declared, HISTORY) - 1
        return self.declared - 1

    def first_step(self, data: MarketData) -> float:
        """Return the first step at which no needed bar is from before a live symbol's listing.

        It is infinite if the strategy lacks its pattern library, which is built only at the session's start.
        """
        if data.first_rows is None:
            return 0
        if self.has_patterns and data.first_priced_row:
            return math.inf
        return max(0, int(data.first_rows.max()) + self.past_bars - data.layout.first_trading_row)

    def shortage(self, counts: Mapping[str, int], step: str) -> str:
        """Describe what is missing and the remedy; empty if nothing is. `counts` has each symbol's past bars."""
        longest = max(counts.values())
        if self.has_patterns and longest < HISTORY_LEAST:
            return (
                f"the market has too short a history at the exchange: {longest} bars of {step}, but pattern matching "
                f"needs a symbol with {HISTORY_LEAST}; choose a shorter --step, or a --strategy without patterns"
            )
        short = {symbol: count for symbol, count in counts.items() if count < self.past_bars}
        if not short:
            return ""
        youngest = min(short, key=short.__getitem__)
        # If all symbols have equally many bars, the exchange may keep no more of any length.
        is_capped = counts[youngest] == longest >= HISTORY_LEAST
        remedies = ["choose an exchange or a --step with more past bars" if is_capped else "choose a shorter --step"]
        if len(short) < len(counts):
            remedies.append(f"leave out {', '.join(short)}")
        if not self.has_patterns:
            remedies.append(f"set `history = {short[youngest] + 1}` or less in its class if it reads no more bars")
        subject = "the strategy" if self.declared or self.has_patterns else "a strategy that declares no `history`"
        return (
            f"{youngest} has too short a history at the exchange: {short[youngest]} bars of {step}, but {subject} "
            f"needs {self.past_bars} before the current one; {', or '.join(remedies)}"
        )


BUILT_IN_NEED: Final = HistoryNeed(declared=0, has_patterns=True)

DECLARED_HISTORY: Final[dict[str, int]] = {}
"""The longest `Strategy.history` in the latest trial, by the setting `strategy`. Only a trial imports the strategies,
and one trial serves all sessions that a process creates."""
