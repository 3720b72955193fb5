"""The gateway knows the best quote of a symbol that does not move, although the stream reports only changes."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.market.live.books import LiveBooks
from core.market.live.opening import source_of
from core.model.market.spec import Instruments
from tests.support.venue.exchange_session import running_exchange
from tests.support.waiting import until


@pytest.mark.slow
def test_a_quiet_symbol_has_a_quote_after_connecting(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))

    async def work() -> None:
        # At their recorded pace, these prices move once a day.
        async with running_exchange(tmp_path, "--inject", "remove GE") as (venue, address):
            source = source_of("binance", f"http://{address}", Instruments(("GE", "KO"), 0.0001, 1.0))
            books = LiveBooks(source, 2, 1, 60_000, lambda text: None)
            following = asyncio.create_task(books.follow())
            try:
                await until(lambda: books.middle(1), 30, "a quote of KO")
                bids, asks = venue.exchange.depth(venue.exchange.scale.index["KO"], 1, venue.now_ms())
                assert (books.book(1), books.middle(0)) == ((bids, asks), None)
            finally:
                following.cancel()
                await asyncio.gather(following, return_exceptions=True)

    asyncio.run(work())
