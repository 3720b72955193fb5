"""`--whole-account`: the settings under which neither a limit on size nor the modelled depth cuts an order."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from core.backtest.outcome import BacktestOutcome
from core.model.cuts import Cut
from core.runtime.settings import Settings
from core.state.snapshot import LIMIT_MAX

_UNLIMITED: Final = 1e30
"""An amount of money that `starting_limits` reduces to the largest limit that the log can store."""
_LIFTED: Final = {
    "order_notional_max": _UNLIMITED,
    "position_notional_max": _UNLIMITED,
    "gross_exposure_max": _UNLIMITED,
    "short_max_bps": 10_000,
    "target_gross_fraction_max": 100.0,
    "target_var_fraction_max": 10.0,
    "var_budget_fraction": 10.0,
    "venue_depth_notional": 9e14,
}
"""Each value is at or near the largest that its setting accepts."""


def lift_limits(settings: Settings) -> tuple[Settings, list[str]]:
    """Return the settings of `--whole-account`, and a warning if they replace a value that the user has set."""
    lifted = dict(_LIFTED)
    if settings.short_max_bps == 0:
        del lifted["short_max_bps"]  # A ban on short sales is not a limit on size.
    replaced = [name for name in lifted if getattr(settings, name) != Settings.model_fields[name].default]
    if "daily_loss_fraction_max" not in settings.model_fields_set:
        lifted["daily_loss_fraction_max"] = 1.0  # A user's own loss limit is part of what they are testing.
    warnings = []
    if replaced:
        warnings.append(f"--whole-account overrides your {', '.join(replaced)}; omit the flag to apply your settings")
    return settings.model_copy(update=lifted), warnings


def mark_whole_account(outcome: BacktestOutcome) -> BacktestOutcome:
    """Record that the limits were lifted, with a warning if the account outgrew even the largest possible ones."""
    warnings = list(outcome.warnings)
    if outcome.cuts & {Cut.ORDER_LIMIT, Cut.POSITION_LIMIT, Cut.EXPOSURE_LIMIT}:
        warnings.append(
            "orders were cut despite --whole-account: with this data's ticks and lots, positions can be worth at most"
            f" {LIMIT_MAX * outcome.data.spec.quantum:,.0f} together; lower --starting-cash, or raise --lot-sizes"
        )
    return replace(outcome, whole_account=True, warnings=tuple(warnings))
