"""Words the main cause and the remedy when a backtest invested little of the account, or traded nothing."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from core.backtest.investment.causes import IdleCause, main_cause
from core.backtest.outcome import BacktestOutcome, LowInvestment
from core.runtime.settings import Settings

SMALL_FRACTION: Final = 0.5
"""An average share invested below this is explained."""

_ADVICE: Final = {
    IdleCause.NO_SIGNAL: (
        "the strategy asked for no position on {lost} of the bars; if that is not intended, check its conditions, and"
        " that `history` covers its longest average"
    ),
    IdleCause.DEFAULT_SIZES: (
        "the strategy sets no `sizes`, and the default ones, which depend on volatility, added up to {kept} of equity;"
        " return Weights, or Targets with `sizes`{flag}"
    ),
    IdleCause.SIZES: "the strategy's `sizes` or weights added up to {kept} of equity; to invest more, raise them{flag}",
    IdleCause.WEAK_SIGNALS: (
        "signals weaker than ±1 left {lost} of the sizes unused; return stronger signals, or Weights if they are"
        " fractions of equity"
    ),
    IdleCause.NO_PRICE: (
        "{lost} of the targets were in instruments that had no price; choose among those that trade, with"
        " `market.states`, or change the period"
    ),
    IdleCause.EXITS: (
        "stops and take-profits kept {lost} of the targets closed; widen them, or return 0 for one step to allow a new"
        " entry"
    ),
    IdleCause.SHORT_SALES: (
        "{lost} of the targets were short sales, which this account forbids; see the settings account and short_max_bps"
    ),
    IdleCause.LIMITS: "the swarm's limits on size cut {lost} of the targets; {lift}",
    IdleCause.LOT_SIZE: "rounding to whole lots cut {lost} of the targets; lower --lot-sizes, or raise --starting-cash",
    IdleCause.BAND: (
        "the no-trade band left {lost} of the targets untraded; return Weights if the signals are fractions of equity,"
        " or Targets with rebalance=False"
    ),
    IdleCause.CASH: "the account had no cash for {lost} of the targets; see the settings account and starting_cash",
    IdleCause.LIMIT_PRICE: (
        "the limit prices of {lost} of the targets were too far from the close; move `limit_prices` closer, or raise"
        " --price-band-bps"
    ),
    IdleCause.NOT_FILLED: (
        "the orders for {lost} of the targets were not sent or not filled; see the settings that their counts name"
    ),
    IdleCause.DRIFT: "positions that were not rebalanced were {lost} smaller than requested; set rebalance=True",
}


def with_advice(outcome: BacktestOutcome, settings: Settings) -> BacktestOutcome:
    """Return the outcome with `low_investment` set if it applies. If nothing was traded, that is also a warning."""
    invested = outcome.average_invested
    if invested is None or invested >= SMALL_FRACTION or outcome.is_bankrupt:
        return outcome
    cause, kept = main_cause(outcome, can_sell_short=settings.account != "spot" and settings.short_max_bps > 0)
    flag = ", and add --whole-account"
    lift = "add --whole-account to lift them"
    if outcome.whole_account:
        flag = ""
        lift = "--whole-account cannot raise them further, so lower --starting-cash or the sizes"
    advice = _ADVICE[cause].format(kept=_percent(kept), lost=_percent(1.0 - kept), flag=flag, lift=lift)
    warnings = outcome.warnings
    if outcome.orders["filled_lots"].any():
        message = f"on average {_percent(invested)} of the account was invested, mainly because {advice}"
    else:
        message = f"nothing was traded, because {advice}"
        warnings = (*warnings, message)
    return replace(outcome, warnings=warnings, low_investment=LowInvestment(cause.value, message))


def _percent(fraction: float) -> str:
    """Format a fraction in whole percent, without rounding a part to nothing or to everything."""
    if 0.0 < fraction < 0.005:
        return "under 1 %"
    if 0.995 <= fraction < 1.0:
        return "over 99 %"
    return f"{100 * fraction:.0f} %"
