"""Builds a leader's loop without a node."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

from core.node.leader import LeaderLoop
from core.node.leadership.trading_parts import TradingParts, needs_lockstep
from core.node.leadership.unattended import Slowdown
from core.node.prices import Prices


def leader_loop(
    settings: Any,
    state: Any,
    *,
    cycle: Any = None,
    orders: Any = None,
    agreement: Any = None,
    prices: Any = None,
    event: Any = None,
    on_cycle: Any = None,
) -> LeaderLoop:
    """Return a loop on a recording, with a mock for each collaborator that is not given."""
    parts = TradingParts(
        settings=settings,
        state=state,
        orders=orders or Mock(take_reports=lambda since: None),
        agreement=agreement or Mock(place=lambda: (1, 1), has_entries_under_way=False),
        prices=prices or Prices(state),
        single_round=None,
    )
    return LeaderLoop(
        parts=parts,
        cycle=cycle or Mock(),
        checkpoint=Mock(entries_unproven=0),
        event=event or Mock(),
        on_cycle=on_cycle or Mock(),
        is_lockstep=needs_lockstep(settings, parts.prices),
        slowdown=Slowdown(attendance=None, event=Mock()),
    )
