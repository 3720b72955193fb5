"""The settings that have a flag of their own on the command line."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from core.session.settings import Settings  # `tradetui --help` must not wait for pydantic

TRADING_FLAGS = (
    "starting_cash",
    "account",
    "venue_fee_bps",
    "venue_spread_bps",
    "venue_depth_notional",
    "default_limits",
    "order_notional_max",
    "position_notional_max",
    "gross_exposure_max",
    "price_band_bps",
    "short_max_bps",
    "target_gross_fraction_max",
    "target_var_fraction_max",
    "var_budget_fraction",
    "daily_loss_fraction_max",
)
"""The settings for the account, costs and limits, which affect the trades of both a swarm and a backtest."""

_SHORT_FLAGS = {"venue_fee_bps": "--fee-bps", "venue_spread_bps": "--spread-bps"}

SETTINGS_FLAGS = (
    "data",
    "market",
    "step",
    "market_address",
    "data_reading",
    "lot_sizes",
    "strategy",
    "strategy_parameters",
    "patterns",
    "pace",
    "toggles",
    "durability",
    "fast_path",
    "nodes",
    "gateways",
    "headlines",
    "venue_latency_ms",
    "venue_jitter_ms",
    "link",
    "venue_address",
    "venue_keys",
    "existing_holdings",
    "capital",
    *TRADING_FLAGS,
)


SETTINGS_GROUP = "settings"
"""Title of the settings flags in `--help`."""


def flags_of(name: str) -> list[str]:
    """Return the flags of the setting `name`, the shorter one first."""
    return [*([_SHORT_FLAGS[name]] if name in _SHORT_FLAGS else []), f"--{name.replace('_', '-')}"]


def add_settings_flags(parser: argparse.ArgumentParser, names: Sequence[str] = SETTINGS_FLAGS) -> None:
    from core.session.settings import RETIRED_SETTINGS, Settings

    group = parser.add_argument_group(SETTINGS_GROUP)
    group.add_argument("--config", type=Path, metavar="FILE", help="TOML file with settings")
    for name in names:
        field = Settings.model_fields[name]
        options: dict[str, Any] = {"action": "store_true"} if field.annotation is bool else {}
        if name == "strategy":
            options["action"] = "append"
        description = argparse.SUPPRESS if name in RETIRED_SETTINGS else (field.description or "").replace("%", "%%")
        if name == "account":
            options["metavar"] = "{margin,spot}"
        elif name == "default_limits":
            options["metavar"] = "{cautious,none}"
        elif name in TRADING_FLAGS:
            options["metavar"] = "NUMBER"
        group.add_argument(*flags_of(name), dest=name, default=None, help=description, **options)


def settings_of(arguments: argparse.Namespace) -> Settings:
    """Load the settings from the flags, the environment and the `--config` file. Raises ConfigError."""
    from core.session.settings import load_settings

    return load_settings(arguments.config, **flag_values(arguments))


def flag_values(arguments: argparse.Namespace) -> dict[str, Any]:
    """Return the value of each setting's flag; None if it was not given."""
    flags: dict[str, Any] = {name: getattr(arguments, name, None) for name in SETTINGS_FLAGS}
    if flags["strategy"] is not None:
        flags["strategy"] = ",".join(flags["strategy"])
    return flags
