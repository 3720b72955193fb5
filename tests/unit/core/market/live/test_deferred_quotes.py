"""Quotes may wait during a close, but none is lost and no jump is noticed later."""

import asyncio
from random import Random
from unittest.mock import Mock

import pytest

from core.market.live.binance import BinanceMarket
from core.market.live.books import LiveBooks
from core.market.live.deferred_quotes import WAITING_MAX, DeferredQuotes
from core.market.live.public_client import PublicClient, StreamMessage
from core.market.live.quiet_period import QUIET
from core.market.live.source import UnitScale
from core.orders.gateway.jump_watch import JumpWatch
from tests.support.market.live_exchange import TRADED, market_now
from tests.support.simulation.virtual_network import run_virtually


class Gateway:
    def __init__(self):
        self.seen, self.jumps = ([], []), []
        self._watch = JumpWatch(market_now(0), None, Mock(stop_entries=self.jumps.append, is_attached=True))
        self.quotes = DeferredQuotes(UnitScale(TRADED), self._told)

    def _told(self, at, bids, asks):
        self.seen[at].append((bids, asks))
        self._watch.on_quote(at, bids, asks)


@pytest.mark.parametrize("seed", range(10))
def test_every_quote_is_seen_in_order_and_every_jump_at_once(seed):
    async def work():
        random, eager, lazy, most_waiting = Random(seed), Gateway(), Gateway(), 0
        for _ in range(500):
            at, bid = random.randrange(2), random.choice([2, 25, 70, 140, 290, 410, *[100] * 20])
            quote = f"{bid}.2", random.choice(["0", "0.5", *"55555"]), str(bid + random.choice([-1, 1, 1, 1, 300])), "7"
            eager.quotes.add(at, quote, 0)
            lazy.quotes.add(at, quote, 60)
            assert lazy.jumps == eager.jumps
            most_waiting = max(most_waiting, len(eager.seen[at]) - len(lazy.seen[at]))
        lazy.quotes.flush()
        assert lazy.seen == eager.seen
        assert lazy.jumps
        assert most_waiting > 1

    asyncio.run(work())


def test_quotes_wait_in_bounded_number_and_time_and_invalid_ones_not_at_all():
    async def work():
        gateway = Gateway()
        for _ in range(200):
            gateway.quotes.add(0, ("100", "1", "101", "1"), 0.001)
        assert 200 - WAITING_MAX <= len(gateway.seen[0]) < 200
        await asyncio.sleep(0.01)
        assert len(gateway.seen[0]) == 200
        for quantity in ("1e30", "NaN", "many"):
            with pytest.raises((ValueError, ArithmeticError)):
                gateway.quotes.add(0, ("100", quantity, "101", "1"), 60)

    run_virtually(work())


def test_an_order_is_checked_against_the_newest_quote(monkeypatch):
    async def work():
        sent = asyncio.Event()

        async def read_stream(self, link, names, take, silence_s):
            events = [b'{"b":"%d","B":"1","a":"%d","A":"1"}' % (bid, bid + 2) for bid in (100, 110)]
            take([StreamMessage("aaa@bookTicker", event) for event in events])
            sent.set()
            await asyncio.Event().wait()

        monkeypatch.setattr(PublicClient, "read_stream", read_stream)
        monkeypatch.setattr(QUIET, "left_s", lambda ahead_s=0: 60)
        books = LiveBooks(BinanceMarket(lambda: "http://127.0.0.1:1", TRADED), 2, 1, 60_000, print)
        following = asyncio.create_task(books.follow())
        await sent.wait()
        assert books.changes == 1
        assert books.middle(0) == 111
        following.cancel()

    asyncio.run(work())
