"""Implements `tradetui.backtest`: takes a strategy class and a DataFrame as well as files."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import numpy as np

from core.commands.backtest.engine import load_data
from core.commands.backtest.frames import FRAME_LABEL, opened_frame
from core.commands.backtest.grid import Search
from core.commands.backtest.live.settings import backtest_settings
from core.commands.backtest.outcome import ORDER_COLUMNS, BacktestOutcome
from core.commands.backtest.presentation import Outputs, conditions, document_of, notes, summary_rows, title, to_dict
from core.commands.backtest.request import Request, carry_out
from core.market.events import MarketData
from core.model.market.errors import MarketDataError
from core.observe.ledger.round_trips import ROUND_TRIP_COLUMNS
from core.observe.report.layout import to_html_fragment
from core.session.process.consoles import PlainConsole
from core.session.settings import ConfigError, Settings
from core.strategy import api
from core.strategy.load import StrategyError
from core.strategy.user.tracebacks import user_traceback

_RESULT_TYPES: Final = {"Targets": api.Targets, "Weights": api.Weights}
_CLOSES_KEPT_MAX: Final = 100_000
"""A result with more closes prepares its pictures at once, because a notebook may keep hundreds of results."""


def run_backtest(
    strategy: Any, data: Any, settings: dict[str, Any], files: dict[str, Any], **flags: Any
) -> dict[str, Any]:
    """Run a backtest for the Python API, and return the fields of `tradetui.BacktestResult`.

    `files` are passed to `Outputs`, and `flags` to `Request`. Raises ValueError for anything that `tradetui backtest`
    would refuse.
    """
    is_class = isinstance(strategy, type)
    if not (is_class or isinstance(strategy, str | Path | list | tuple | None)):
        raise ConfigError(f"strategy must be a class or the path of a file, not a {type(strategy).__name__} object")
    grid = flags.pop("grid")
    flags |= {name: str(flags[name] or "") for name in ("start", "until")}
    values = {name: _plain(value) for name, value in settings.items()}
    config = values.pop("config", None)
    config_file = None if config is None else Path(config).expanduser()
    console = PlainConsole(stderr=True)
    is_frame = not isinstance(data, str | Path | None)
    if is_frame:
        values["data_reading"] = ",".join(filter(None, ("decimal=point", values.get("data_reading"))))
    values |= {"data": FRAME_LABEL if is_frame else data, "strategy": None if is_class else strategy}
    checked = backtest_settings(config_file, **values)
    request = Request(
        checked,
        outputs=Outputs(**{name: Path(path).expanduser() for name, path in files.items() if path is not None}),
        grid=_grid_text(grid) if isinstance(grid, Mapping) else grid,
        strategy_class=_adopted(strategy) if is_class else None,
        data=_load_frame(data, checked) if is_frame else None,
        **flags,
    )
    try:
        outcome, search = carry_out(request, console)
    except (ConfigError, MarketDataError, StrategyError) as error:
        is_users = isinstance(error, StrategyError) and user_traceback(error)
        raise ValueError(str(error)) from (error.__cause__ if is_users else None)
    figures, said = outcome.to_dict(), notes(outcome, search)
    for sentence in said:
        console.print(sentence, style="yellow", soft_wrap=True)
    lines = [
        title(outcome),
        conditions(outcome),
        *(f"{name}  {text:>{54 - len(name)}}" for name, text in summary_rows(outcome)),
    ]
    if search is not None:
        start, until = search.dates
        lines.append(f"the parameters are the best of {len(search.trials):,} combinations from {start} to {until}")
    kept = outcome.without_prices()
    return {
        **{name: figures[name] for name in ("final_equity", "orders", "max_drawdown", "sharpe")},
        "summary": to_dict(outcome, search),
        "times": outcome.times_ns.view("datetime64[ns]"),
        "equity": outcome.curve.equity,
        "order_rows": partial(_as_dicts, ORDER_COLUMNS, kept.order_rows),
        "text": "\n".join((*lines, *said)),
        "round_trip_rows": partial(_as_dicts, ROUND_TRIP_COLUMNS, kept.round_trip_rows),
        "_draw": _drawing(outcome, search),
    }


def _load_frame(frame: Any, settings: Settings) -> MarketData:
    with opened_frame(frame) as source:
        try:
            return load_data(source, settings.for_own_strategy())
        except ConfigError as error:
            raise ValueError(str(error).replace(str(source), FRAME_LABEL)) from None


def _as_dicts(columns: Sequence[str], rows: Callable[[], Iterable[Sequence[Any]]]) -> list[dict[str, Any]]:
    return [dict(zip(columns, row, strict=True)) for row in rows()]


def _drawing(outcome: BacktestOutcome, search: Search | None) -> Callable[[], str]:
    """Return the function that draws a result in a notebook."""
    if len(outcome.data.ts_ns) * len(outcome.data.spec.instruments) > _CLOSES_KEPT_MAX:
        return partial(to_html_fragment, document_of(outcome, search, in_notebook=True))
    return lambda: to_html_fragment(document_of(outcome, search, in_notebook=True))


def _plain(value: Any) -> Any:
    """Convert numpy scalars, which the settings reject, to Python numbers."""
    if isinstance(value, Mapping):
        return {name: _plain(each) for name, each in value.items()}
    return value.item() if isinstance(value, np.generic) else value


def _grid_text(grid: Mapping[str, Any]) -> str:
    return ",".join(
        f"{name}={values if isinstance(values, str | int | float) else '/'.join(map(str, values))}"
        for name, values in grid.items()
    )


def _is_installed_api(cls: type, *names: str) -> bool:
    return cls.__module__.partition(".")[0] == "tradetui" and cls.__name__ in names


def _adopted(strategy: type) -> type[api.Strategy]:
    """Return the class as a subclass of `core.strategy.api.Strategy`.

    An editable installation has the API twice: `core.strategy.api`, and a copy in `tradetui`. A class in a notebook
    inherits from the copy, whose `Parameter`, `Switch` and `Targets` the shared code would not recognise.
    """
    if issubclass(strategy, api.Strategy):
        return strategy
    if not any(_is_installed_api(base, "Strategy") for base in strategy.__mro__):
        raise ConfigError(f"the class {strategy.__name__} must inherit from tradetui.Strategy")
    members: dict[str, Any] = {}
    for name in dir(strategy):
        value = getattr(strategy, name, None)
        if _is_installed_api(type(value), "Parameter", "Remembered", "Switch"):
            members[name] = object.__new__(getattr(api, type(value).__name__))
            vars(members[name]).update(vars(value))

    def signals(self: Any, market: api.Market) -> Any:
        answer = strategy.signals(self, market)  # type: ignore[attr-defined]
        kind = _RESULT_TYPES.get(type(answer).__name__)
        return answer if kind is None else tuple.__new__(kind, answer)

    signals.__wrapped__ = strategy.signals  # type: ignore[attr-defined]
    is_default = _is_installed_api(next(base for base in strategy.__mro__ if "signals" in vars(base)), "Strategy")
    # In a base of its own, because cloudpickle omits a member that any base has, whatever the order of the bases.
    first = type("_Signals", (), {"signals": api.Strategy.signals if is_default else signals})
    return type(strategy.__name__, (first, strategy, api.Strategy), members)
