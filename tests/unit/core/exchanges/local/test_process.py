"""The session's own venue starts with the account that the swarm's books start with, on ports that are free."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.exchanges.local.journal import TRADER, journal_path, read_events
from core.exchanges.local.order_book import SELL, NewOrder
from core.exchanges.local.process import Venue, run_venue_process, venue_settings, write_port
from core.exchanges.local.recorded import ReplayedPrices
from core.model.orders import TimeInForce
from core.model.scale import scale_of
from core.observe.ledger.chain import read_ledger
from core.orders.accounting.orders.by_order import VenueAccount
from core.session.settings import load_settings
from core.session.store import create_session
from core.session.store.market import market_data
from net.transport.loopback import loopback


@pytest.mark.slow
def test_starting_holdings_can_be_sold_and_pnl_and_verify_count_them(tmp_path: Path) -> None:
    settings = load_settings(starting_holdings="KO=10@12", lot_sizes="1", account="spot")
    session = create_session(settings, tmp_path / "session")
    data = market_data(session, settings)
    scale, at = scale_of(data.spec), data.spec.symbols.index("KO")
    share = scale.order_lots[at]

    async def sell(name: str) -> tuple[int, int, int]:
        """Start the venue, sell four shares, and return the position, the cash and the close."""
        venue = Venue(venue_settings(session, settings, scale), scale, ReplayedPrices(data))
        venue.exchange.place(TRADER, NewOrder(name, at, SELL, 0, 4 * share, TimeInForce.IOC), 1)
        venue.server.publish()
        await venue.stop()
        account = venue.exchange.accounts[TRADER]
        return account.base[at], account.cash, venue.exchange.closes[at]

    assert asyncio.run(sell("first"))[0] == 6 * share
    lots, cash, close = asyncio.run(sell("after a restart"))
    assert lots == 2 * share
    ledger = read_ledger(session)
    assert (ledger.symbols["KO"].position, ledger.equity) == (2, (cash + lots * close) * scale.quantum.step)
    checked = VenueAccount(TRADER, [0] * len(scale.instruments))
    list(checked.orders(read_events(journal_path(session.directory / "venue"))))
    assert checked.lots[at] == lots


@pytest.mark.slow
def test_a_restarted_venue_leaves_ports_that_were_taken_meanwhile(tmp_path: Path) -> None:
    session = create_session(load_settings(), tmp_path / "session")
    session.folder("venue")
    files = (session.venue_port_file, session.venue_rest_port_file)

    async def restart() -> None:
        stopping = asyncio.Event()
        async with await asyncio.get_running_loop().create_server(asyncio.Protocol, loopback(), 0) as other:
            taken = other.sockets[0].getsockname()[1]
            for file in files:
                write_port(file, taken)
            await run_venue_process(session, stopping, ready=stopping.set)
        ports = {int(file.read_text(encoding="utf-8")) for file in files}
        assert len(ports - {0, taken}) == len(files)

    asyncio.run(restart())
