"""The settings that have a flag of their own on the command line."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from core.runtime.settings import Settings, load_settings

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
    "headlines",
    "venue_latency_ms",
    "venue_jitter_ms",
    "link",
    "venue_address",
    "venue_keys",
)


SETTINGS_GROUP = "settings"
"""Title of the settings flags in `--help`."""


def add_settings_flags(parser: argparse.ArgumentParser) -> None:
    """Add `--config` and a flag for each of `SETTINGS_FLAGS`."""
    group = parser.add_argument_group(SETTINGS_GROUP)
    group.add_argument("--config", type=Path, metavar="FILE", help="TOML file with settings")
    for name in SETTINGS_FLAGS:
        field = Settings.model_fields[name]
        options: dict[str, Any] = {"action": "store_true"} if field.annotation is bool else {}
        if name == "strategy":
            options["action"] = "append"
        description = (field.description or "").replace("%", "%%")
        group.add_argument(f"--{name.replace('_', '-')}", default=None, help=description, **options)


def settings_of(arguments: argparse.Namespace) -> Settings:
    """Load the settings from the flags, the environment and the `--config` file. Raises ConfigError."""
    flags: dict[str, Any] = {name: getattr(arguments, name, None) for name in SETTINGS_FLAGS}
    if flags["strategy"] is not None:
        flags["strategy"] = ",".join(flags["strategy"])
    return load_settings(arguments.config, **flags)
