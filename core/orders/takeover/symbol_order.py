"""Refuses a takeover that would put a strategy's rows in another order without the user's knowledge.

A new market's symbols are sorted, but a stored session may have them as they were typed. A strategy that counts rows
would then sell one coin and buy another.
"""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Collection, Iterator, Mapping, Sequence

import numpy as np

from core.market.live.live_market import parse_market
from core.model.findings import Dependence
from core.model.market.symbols import sorted_symbols
from core.model.state.remembered_codec import RememberedError, decode_values
from core.model.text.plain_text import without_controls
from core.orders.takeover.inheritance import Legacy
from core.session.settings import ConfigError, Settings
from core.session.store import Session
from core.session.store.edits import changed_strategy_notice
from core.session.store.findings import read_findings


def check_symbol_order(settings: Settings, legacies: Sequence[Legacy], declared: Mapping[str, Collection[str]]) -> None:
    """Raise ConfigError if an earlier strategy saw unsorted symbols, and the user has not prepared for sorted ones.

    `declared` has the names that each strategy remembers, by its label. It is empty if a strategy has failed to load.
    """
    if not (settings.market and settings.strategy):
        return
    typed = parse_market(settings.market)
    rows = sorted_symbols(typed.symbols)
    for legacy in legacies:
        if not legacy.strategies or legacy.symbols == sorted_symbols(legacy.symbols):
            continue
        remedies = []
        if legacy.strategy_by_rows == settings.strategy:
            remedies.append("edit the strategy, whose repeat check found that it depends on the order")
        names = dict.fromkeys(_values_by_row(legacy))
        if carried := [name for name in names if not declared or any(name in each for each in declared.values())]:
            listed = without_controls(", ".join(f"`{name}`" for name in carried))
            remedies.append(f"rename the remembered {listed}, which may hold a value for each row, to begin afresh")
        if typed.symbols != rows:
            remedies.append(f'confirm the new order with market = "{typed.exchange}:{",".join(rows)}"')
        if remedies:
            raise ConfigError(
                f"session {legacy.name} had its symbols in the order {','.join(legacy.symbols)}, but a new session "
                "sorts them, so a strategy that counts rows would swap its positions. Nothing was started. Check that "
                f"the strategy names its symbols or expects them sorted, and {', and '.join(remedies)}. "
                f"`tradetui start {legacy.name}` continues in the old order instead"
            )


def strategy_by_rows(session: Session) -> str:
    """Return `Legacy.strategy_by_rows` for a stored session."""
    counts_rows = any(each.dependence is Dependence.SYMBOL_ORDER for each in read_findings(session.directory))
    return session.settings().strategy if counts_rows and not changed_strategy_notice(session) else ""


def _values_by_row(legacy: Legacy) -> Iterator[str]:
    """Yield the name of each remembered value that may be arranged by the session's rows."""
    for data in legacy.remembered.latest.values():
        with contextlib.suppress(RememberedError):  # The takeover drops such values, and says so.
            yield from (name for name, value in decode_values(data).items() if _has_axis(value, len(legacy.symbols)))


def _has_axis(value: object, length: int) -> bool:
    """Return whether `value` is, or contains, a sequence of this length or a dict with its indices as keys."""
    if isinstance(value, np.ndarray):
        return length in value.shape
    if isinstance(value, dict):
        has_row_keys = any(isinstance(key, int | np.integer) and 0 <= key < length for key in value)
        return has_row_keys or any(_has_axis(each, length) for each in value.values())
    if isinstance(value, list | tuple | deque):
        return len(value) == length or any(_has_axis(each, length) for each in value)
    return False
