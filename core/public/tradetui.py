"""The API for your own strategies (`from tradetui import Market, Strategy`), and `tradetui.probe` for any loop.

The wheel installs this file as `tradetui/__init__.py`. It loads the strategy's types and the backtest on first use, so
that `tradetui.probe` can be imported without numpy.
"""

# ruff: noqa: F403, F405
from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from datetime import date
    from pathlib import Path
    from typing import Any

    from tradetui._api import *
else:

    def __getattr__(name):
        # `from tradetui import probe` asks for the attribute before it imports the submodule.
        if name != "probe" and not name.startswith("__") and hasattr(api := _api_module(), name):
            globals()[name] = getattr(api, name)
            return globals()[name]
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__():
        return sorted({*globals(), *__all__})


__all__ = [
    "BacktestResult",
    "Bars",
    "Book",
    "Forecast",
    "Indicators",
    "LastExits",
    "Market",
    "Parameter",
    "Strategy",
    "Switch",
    "Targets",
    "Weights",
    "backtest",
    "parameter",
    "remembered",
    "switch",
]


def _api_module() -> Any:
    """Import `core/strategy/api.py`: the installed copy if this file is installed, otherwise the checkout's file."""
    from importlib import import_module

    return import_module("tradetui._api" if __name__ == "tradetui" else "core.strategy.api")


def backtest(
    strategy: type[Strategy] | str | Path | None = None,
    data: Any = None,
    *,
    config: str | Path | None = None,
    start: str | date | None = None,
    until: str | date | None = None,
    fill: str = "next-open",
    fee_bps: float | None = None,
    spread_bps: float | None = None,
    lot_sizes: str | float | Mapping[str, float] | None = None,
    parameters: Mapping[str, float] | None = None,
    grid: str | Mapping[str, Any] | None = None,
    train_fraction: float | None = None,
    processes: int | None = None,
    json: str | Path | None = None,
    orders: str | Path | None = None,
    html: str | Path | None = None,
    **settings: Any,
) -> BacktestResult:
    """Run [`tradetui backtest`](../guides/backtest.md) in this process: `backtest(MyStrategy, prices, fill="close")`.

    `backtest` takes the strategy as a class or a file. `data` is a path, the name of a bundled data set, or a pandas
    or Polars DataFrame in any layout that `--data` reads. `start` corresponds to the command's flag `--from`, and the
    other arguments to the flags of the same name. Any setting can be given too, such as `starting_cash=10_000`.
    `grid` may be a dict, such as `{"fast": range(5, 50, 5)}`. With `config="live.toml"`, the strategy and the
    market come from that file; otherwise `data` is `us-stocks` by default.
    Raises ValueError for invalid input, and if the strategy fails; its `__cause__` then has the strategy's traceback.
    """
    costs = {"venue_fee_bps": fee_bps, "venue_spread_bps": spread_bps}
    flags = {"start": start, "until": until, "fill": fill}
    given = costs | {"config": config, "lot_sizes": lot_sizes, "strategy_parameters": parameters} | settings
    search = {"grid": grid, "train_fraction": train_fraction, "processes": processes}
    files = {"json": json, "orders": orders, "html": html}
    api = _api_module()
    with api._borrowed_names():
        from core.commands.backtest.notebook import run_backtest

        fields = run_backtest(strategy, data, given, files, **flags, **search)
    result: BacktestResult = api.BacktestResult(**fields)
    return result
