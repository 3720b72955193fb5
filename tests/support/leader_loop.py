"""Builds a leader's loop without a node."""

from __future__ import annotations

from typing import Any
from unittest.mock import AsyncMock, Mock

from core.model.records import VenueState
from core.node.leader.loop import LeaderLoop
from core.node.leader.unattended import Slowdown
from core.node.prices import Prices
from core.node.trading_parts import TradingParts
from core.node.wakeup import Wakeup
from tests.support.node_context import node_context


def trading_parts(*, orders: Any, agreement: Any, prices: Any, single_round: Any = None) -> TradingParts:
    """Return parts without a condition or a fit to wait for. By default, every batch takes two rounds."""
    two_rounds = Mock(take_unlogged=list, start_over=AsyncMock())
    two_rounds.applies.return_value = False
    return TradingParts(
        due=Mock(allowed=list),
        orders=orders,
        agreement=agreement,
        prices=prices,
        single_round=single_round or two_rounds,
        condition=Mock(is_confirmed=True),
        stops=Mock(has_news=Wakeup()),
        fits=Mock(waiting_activity=lambda: "", choose_hold=lambda step: False, next_live_step=prices.next_step),
        wakeup=Wakeup(),
        early_round=None,
    )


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
    attendance: Any = None,
) -> LeaderLoop:
    """Return a loop on a recording, with a mock for each collaborator that is not given. The venue is connected."""
    context = node_context(state=state, settings=settings, event=event)
    parts = trading_parts(
        orders=orders or Mock(take_reports=lambda since: None),
        agreement=agreement or Mock(place=lambda: (1, 1), has_entries_under_way=False),
        prices=prices or Prices(state),
    )
    parts.orders.venue = VenueState.CONNECTED
    return LeaderLoop(
        context,
        parts=parts,
        cycle=cycle or Mock(),
        checkpoint=Mock(entries_unproven=0),
        on_cycle=on_cycle or Mock(),
        slowdown=Slowdown(attendance or Mock(is_unattended=lambda: False), context.events),
    )
