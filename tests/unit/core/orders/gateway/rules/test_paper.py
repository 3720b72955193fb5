"""Paper orders are held to the current rules of their own symbol."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

from core.market.live.live_market import LiveMarket
from core.market.live.source import Listing, UnknownSymbolError
from core.model.market.spec import Instruments
from core.model.market.symbol_rules import TRADING, UNLISTED
from core.orders.gateway.rules.paper import PaperRules
from tests.support.gateway.fake_connector import request

MARKET = LiveMarket("binance", "", "1s", 0, Instruments(("AAA", "BBB", "CCC"), 0.01, 1.0), "USD", 0, 0, 50.0)


class Exchange:
    async def listings(self, symbols: Sequence[str]) -> tuple[Listing, ...]:
        if "CCC" in symbols:
            raise UnknownSymbolError("the exchange has no symbol CCC", "CCC")
        return Listing("AAA", "USD", "", 0.01, 1.0, 5.0, 0, 0), Listing("BBB", "USD", "", 0.01, 4.0, 5.0, 0, 0)


def test_each_symbol_has_its_own_rules_and_a_delisted_one_keeps_its_last() -> None:
    source: Any = Exchange()
    paper, orders = PaperRules(MARKET, source), [request(f"tt-{at}", at, lots=10) for at in range(3)]
    assert (paper.rules, len(paper.denials(orders))) == ((), 3), "before a reading, the session's minimum applies"
    asyncio.run(paper.read_rules())
    assert paper.denials(orders) == {
        "tt-1": "it breaks a rule of the exchange: LOT_SIZE: a quantity of 10 is not a multiple of 4",
        "tt-2": "it breaks a rule of the exchange: NOTIONAL: a value of 10 is not at least 50",
    }
    assert [each.status for each in paper.rules] == [TRADING, TRADING, UNLISTED], "those of CCC were never read"
    paper.expire()
    assert paper.rules == ()
