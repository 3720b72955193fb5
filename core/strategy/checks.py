"""Checks what the classes of a session's strategies declare, without running them."""

from __future__ import annotations

import ast
import inspect
import textwrap
from collections.abc import Sequence
from typing import Any

from core.model.errors import ConfigError
from core.model.toggles import SWITCH_OF_KEY
from core.session.strategy_source import StrategySource, parse_parameters
from core.strategy.api import Parameter, Strategy, Switch
from core.strategy.fits.schedule import fit_terms
from core.strategy.load import (
    AGENTS_MAX,
    NEEDS,
    WEIGHT,
    described,
    history_of,
    parameters_of,
    signals_method,
    with_prefixes,
)
from core.strategy.user.history import NO_LIVE_COLUMNS


def check_classes(
    sources: Sequence[StrategySource], classes: Sequence[type[Strategy]], parameters: str, *, live: bool = False
) -> dict[str, Parameter[Any]]:
    """Check the loaded classes and the setting `strategy_parameters`; return all parameters. Raises ConfigError."""
    known: dict[str, Parameter[Any]] = {}
    switches = agents = 0
    for (source, prefix), strategy in zip(with_prefixes(sources), classes, strict=True):
        try:
            history_of(strategy)
            fit_terms(strategy, live=live)
        except ValueError as error:
            raise ConfigError(f"--strategy: {source.name}: {error}") from None
        if live and any(map(_reads_columns, (strategy.start, signals_method(strategy)))):
            raise ConfigError(f"--strategy: {source.name}: {NO_LIVE_COLUMNS}")
        own = parameters_of(strategy, prefix)
        if prefix:
            weight = f"{prefix}{WEIGHT.name}"
            if weight in own:
                raise ConfigError(
                    f"--strategy: the parameter name {weight} is reserved for the strategy's share of the capital: "
                    "rename its parameter"
                )
            own = {weight: WEIGHT} | own
        known |= own
        switches += len(described(strategy, Switch))
        agents += max(1, len(strategy.agents))
        for name in ("needs", "agents"):
            if isinstance(value := getattr(strategy, name), str):
                raise ConfigError(f"--strategy: {source.name}: {name} must be a tuple, such as ({value!r},)")
        if unknown := set(strategy.needs) - set(NEEDS):
            raise ConfigError(
                f"--strategy: {source.name} lists unknown inputs in its `needs` attribute: {', '.join(unknown)}; "
                f"allowed values: {', '.join(NEEDS)}"
            )
    if switches > len(SWITCH_OF_KEY):
        raise ConfigError(
            f"--strategy: the strategies declare {switches} switches in all, but there are keys for "
            f"{len(SWITCH_OF_KEY)} switches only; remove some"
        )
    if agents > AGENTS_MAX:
        raise ConfigError(f"--strategy: the strategies declare {agents} agents in all; the limit is {AGENTS_MAX}")
    for name, value in parse_parameters(parameters).items():
        if name not in known:
            there = f"there are {', '.join(known)}" if known else "there are none"
            raise ConfigError(f"strategy_parameters: unknown parameter {name}; {there}")
        try:
            known[name].checked(value)
        except ValueError as error:
            raise ConfigError(f"strategy_parameters: {error}") from None
    return known


def check_toggle_keys(classes: Sequence[type[Strategy]], toggle_keys: str) -> None:
    """Raise ConfigError if `toggle_keys` has the key of a switch that the strategies do not declare."""
    switches = sum(len(described(each, Switch)) for each in classes)
    if missing := [key for key in list(SWITCH_OF_KEY)[switches:] if key in toggle_keys]:
        raise ConfigError(
            f"--strategy: no switch has the toggle key `{missing[0]}`; docs/guides/strategy.md shows how to add one"
        )


def _reads_columns(method: Any) -> bool:
    """Return whether the method's own source reads `columns` of its market argument, and never rebinds that name."""
    try:
        market = list(inspect.signature(method).parameters)[1]
        nodes = list(ast.walk(ast.parse(textwrap.dedent(inspect.getsource(method)))))
    except (OSError, TypeError, ValueError, IndexError, SyntaxError):
        return False  # `Market.columns` raises the same error at the first step
    if any(isinstance(each, ast.Name) and each.id == market and isinstance(each.ctx, ast.Store) for each in nodes):
        return False
    return any(isinstance(each, ast.Attribute) and ast.unparse(each) == f"{market}.columns" for each in nodes)
