"""Tries the strategies of a new session."""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
import time
from collections.abc import Callable, Generator, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from core.market.live.history_need import HistoryNeed
from core.model.toggles import SWITCH_OF_KEY
from core.runtime.settings import ConfigError, Settings
from core.runtime.strategy_files import copy_files, files_beside
from core.runtime.strategy_source import StrategySource, strategy_sources
from core.strategy.api import Switch
from core.strategy.checks import check_classes
from core.strategy.load import (
    FILE_BYTES_MAX,
    StrategyError,
    described,
    history_need,
    load_strategy,
)
from core.strategy.user.trial import POLL_S, UnloadableError, run_trial, serve_trial


def check_strategies(settings: Settings, toggle_keys: str = "") -> list[HistoryNeed]:
    """Load the strategies in a child process, and return the history that each needs.

    Raises ConfigError if a node could not run them, the settings name an unknown parameter, or a key in `toggle_keys`
    has no switch.
    """
    with contextlib.closing(_checking(settings, toggle_keys)) as steps:
        while True:
            try:
                next(steps)
            except StopIteration as end:
                return list(end.value)
            time.sleep(POLL_S)


async def check_strategies_async(settings: Settings) -> None:
    """Run `check_strategies` without blocking the event loop."""
    with contextlib.closing(_checking(settings)) as steps:
        for _ in steps:
            await asyncio.sleep(POLL_S)


def _checking(settings: Settings, toggle_keys: str = "") -> Generator[None, None, list[HistoryNeed]]:
    arguments = (settings.strategy_parameters, settings.market, toggle_keys)
    if not (sources := strategy_sources(settings.strategy)):
        _check(lambda _: None, "", *arguments)
        return []
    with tempfile.TemporaryDirectory(prefix="tradetui-strategy-") as folder:
        copies = _copied(sources, Path(folder))
        needs = yield from run_trial(__name__, (",".join(copy.text for copy in copies), *arguments), sources)
    return [HistoryNeed(**each) for each in needs]


def _copied(sources: Sequence[StrategySource], folder: Path) -> list[StrategySource]:
    """Copy the strategies' files to `folder` as a new session would, and return sources that point to the copies.
    Checking the copies finds files that the nodes would miss. Raises ConfigError."""
    try:
        files = [each.file for each in sources if each.file is not None and each.file.stat().st_size <= FILE_BYTES_MAX]
        copy_files({Path(file.name): file for file in files} | files_beside(files), folder)
    except OSError as error:
        raise ConfigError(f"--strategy: {error.filename}: {error.strerror}") from None
    return [
        replace(each, file=folder / each.file.name) if each.file and each.file in files else each for each in sources
    ]


def _check(
    importing: Callable[[int], None], strategies: str, parameters: str, market: str, toggle_keys: str
) -> list[dict[str, Any]]:
    sources, classes = strategy_sources(strategies), []
    for index, source in enumerate(sources):
        importing(index)
        try:
            classes.append(load_strategy(source))
        except StrategyError as error:
            raise UnloadableError(f"--strategy: {error}") from None
    check_classes(sources, classes, parameters, live=bool(market))
    switches = sum(len(described(each, Switch)) for each in classes)
    if missing := [key for key in list(SWITCH_OF_KEY)[switches:] if key in toggle_keys]:
        raise ConfigError(
            f"--strategy: no switch has the toggle key `{missing[0]}`; docs/guides/strategy.md shows how to add one"
        )
    return [asdict(history_need(each)) for each in classes]


if __name__ == "__main__":
    serve_trial(_check)
