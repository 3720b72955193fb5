"""A gateway recognises its predecessors' fills in the account's history."""

import pytest

from core.exchanges.connectors.connector import AccountTrade, VenueTrade
from core.exchanges.connectors.trade_numbers import number_by_time
from core.model.state.handover import BookedTrades
from core.orders.gateway.reconciliation.inherited_trades import InheritedTrades
from core.session.store.takeover import AccountedTrades

MS = 1_700_000_000_000
STREAMED = tuple(number_by_time(name, MS) for name in ("first", "second"))


@pytest.mark.parametrize(
    "inherited",
    [
        InheritedTrades(0, [BookedTrades(0, STREAMED)]),
        InheritedTrades(0, [BookedTrades(max(STREAMED), ())]),
        InheritedTrades(0, [BookedTrades(0, ())], taken_over={0: AccountedTrades(0, STREAMED)}),
    ],
    ids=["failover", "failover after many fills", "takeover"],
)
def test_fills_that_the_history_merges_or_rounds_are_no_trades_by_hand(inherited: InheritedTrades) -> None:
    def is_booked(listed_ms: int) -> bool:
        merged = VenueTrade(number_by_time("merged", listed_ms), 10, 100, 0, listed_ms * 1_000_000)
        return inherited.is_booked(AccountTrade(7, 0, -1, merged))

    assert [is_booked(MS + later_ms) for later_ms in (-2, -1, 0, 1, 2)] == [False, True, True, True, False]
