"""What a session keeps from the log version with which it began.

A session's prices, units and starting books are derived again at every start. They must come out as they did at first,
although the session now trades under the newest version.
"""

from __future__ import annotations

from dataclasses import dataclass

from core.model import rule_history


@dataclass(frozen=True, slots=True)
class Beginning:
    """How a session reads its data and opens its books. Every field is true for a new session."""

    has_own_units: bool
    """Each instrument has its own tick size and lot size."""
    reads_whole_data: bool
    """Recorded prices are read with today's checks and precision."""
    reads_bars_without_close: bool
    """Opens, highs and lows are also read beside a close that is named `Price` or `Last`."""
    checks_data: bool
    """Every data file of a folder and any subset of a bar's columns is read, and doubtful data is refused."""
    reads_whole_days: bool
    """Daily bars are matched by their day, `until=` includes its date, and more names of columns are known."""
    resolves_symbols: bool
    """`starting_holdings` may name a symbol in any case, with or without a slash."""
    may_lack_spread: bool
    """With `venue_spread_bps = 0`, the embedded venue fills at the close instead of one tick away."""
    starts_with_account: bool
    """The books began with the whole account. Otherwise the account's other coins are the owner's, and never sold."""
    books_trades_by_hand: bool
    """The books hold the account's trades by hand from the session's start on."""
    dates_daily_bars: bool
    """The strategy has always seen a daily bar's own date, and never that of the next day."""
    logs_stops: bool
    """The log has always held the distances of the stops."""
    holds_fractions: bool
    """On a live market, the lots are fine enough for the fraction of a quantity step that a commission leaves."""
    records_request: bool
    """A bot's session has `request.json`, unlike that of a tour, an experiment or a sweep."""


def beginning_of(first_rules: int) -> Beginning:
    return Beginning(
        has_own_units=first_rules >= rule_history.RULES_OF_OWN_UNITS,
        reads_whole_data=first_rules >= rule_history.RULES_OF_WHOLE_DATA,
        reads_bars_without_close=first_rules >= rule_history.RULES_OF_STOPS,
        checks_data=first_rules >= rule_history.RULES_OF_CHECKED_DATA,
        reads_whole_days=first_rules >= rule_history.RULES_OF_WHOLE_DAYS,
        resolves_symbols=first_rules >= rule_history.RULES_OF_SYMBOL_SPELLING,
        may_lack_spread=first_rules >= rule_history.RULES_OF_STRATEGY_STATE,
        starts_with_account=first_rules >= rule_history.RULES_OF_WHOLE_ACCOUNT,
        books_trades_by_hand=first_rules >= rule_history.RULES_OF_PRICED_TRANSFERS,
        dates_daily_bars=first_rules >= rule_history.RULES_OF_ONE_VIEW,
        records_request=first_rules >= rule_history.RULES_OF_REQUESTS,
        logs_stops=first_rules >= rule_history.RULES_OF_STOPS,
        holds_fractions=first_rules >= rule_history.RULES_OF_FRACTIONS,
    )
