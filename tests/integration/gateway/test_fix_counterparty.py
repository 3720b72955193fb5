"""The gateway at a broker that keeps to FIX 4.4 and shares none of our venue's habits, on loopback."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from core.exchanges.connectors.connector import ConnectorError
from core.exchanges.protocols.fix.connection import FixConnection
from core.exchanges.protocols.fix.message import FixMessage, timestamp
from core.exchanges.protocols.fix.party import Counterparty
from core.exchanges.protocols.fix.session import FixSession, SessionIdentity
from core.exchanges.protocols.fix.store import MessageStore
from core.model.orders import TimeInForce
from core.model.records import OrderState as S
from core.model.records import VenueState
from core.orders.gateway.journal import OrderJournal
from core.session.credentials import load_or_create_credentials
from core.session.settings.fix_choices import POSITIONS
from tests.support.gateway.acceptance import state_of
from tests.support.gateway.sending import send
from tests.support.venue.session import HOST, SCALE, Trader, authority, request
from tests.support.waiting import until

PARTY = Counterparty("DESK-7", "BROKER", "password", True, frozenset(), ((1, "ACC"), (21, "1")))


class Broker:
    """Numbers no trades and no orders, answers for single orders alone, and begins at number 1 with each Logon."""

    def __init__(self) -> None:
        self.link: FixConnection | None = None
        self.logons: list[FixMessage] = []
        self.heard: list[FixMessage] = []
        self.standing: dict[str, tuple[str, int]] = {}
        """OrdStatus and lots filled, by ClOrdID."""
        self.positions: list[list[tuple[int, str]]] = []
        """The fields of each PositionReport."""
        self._names = itertools.count(1)
        self.on_order: Callable[[FixMessage], None] = lambda message: None

    def session_of(self, connection: FixConnection, first: FixMessage) -> FixSession:
        self.link = connection
        self.logons.append(first)
        return FixSession(SessionIdentity("BROKER", "DESK-7", initiates=False), MessageStore(None))

    def logged_on(self, connection: FixConnection) -> None: ...

    def drained(self, connection: FixConnection) -> None: ...

    def closed(self, connection: FixConnection, reason: str) -> None: ...

    def message(self, connection: FixConnection, message: FixMessage) -> None:
        self.heard.append(message)
        if message.kind == "D":
            self.on_order(message)
        elif message.kind == "F":
            self.report(message, "6", "6")
            self.report(message, "4", "4")
        elif message.kind == "H" and message.text(11) in self.standing:
            status, filled = self.standing[message.text(11)]
            self.report(message, "I", status, filled)
        elif message.kind == "AN":
            for fields in self.positions:
                connection.send("AP", [(710, message.text(710)), (727, len(self.positions)), *fields])
        else:
            connection.send("j", [(45, message.sequence), (372, message.kind), (380, 1), (58, "I know of none")])

    def report(self, order: FixMessage, kind: str, status: str, filled: int = 0, last: int = 0, **more: str) -> None:
        """The order has 3 lots. Each fill is at 100.005, half a tick better than a price can be."""
        assert self.link is not None
        name = order.get(41) or order.text(11)
        self.standing[name] = (status, filled)
        fill = [(32, str(last)), (31, "100.005"), (12, "0.01"), (13, "1")] if last else []
        leaves = 0 if status in "248C" else 3 - filled
        pairs = [
            (37, f"ORD-{name[-4:]}"), (11, order.text(11)), (17, f"EX-{next(self._names)}"), (150, kind), (39, status),
            (55, order.text(55)), (54, order.text(54)), (151, leaves), (14, filled), (6, "100.00"), *fill,
            (60, timestamp(1_700_000_000 + next(self._names))),
        ]  # fmt: skip
        if order.get(41):
            pairs.append((41, name))
        self.link.send("8", [*pairs, *((int(tag[1:]), value) for tag, value in more.items())])


@asynccontextmanager
async def trading(folder: Path) -> AsyncIterator[tuple[Broker, Trader]]:
    async with asyncio.timeout(30):
        broker = Broker()
        server = await asyncio.get_running_loop().create_server(lambda: FixConnection(broker), HOST, 0)
        port = server.sockets[0].getsockname()[1]
        trader = Trader(folder, port, "fix")
        keys = load_or_create_credentials(folder / "keys" / "broker.json")
        trader.connector.__init__(
            lambda: (HOST, port), lambda: keys, SCALE, trader.settings, replays=False, counterparty=PARTY
        )
        await trader.gateway.start()
        try:
            yield broker, trader
        finally:
            await trader.gateway.stop()
            server.close()


def run(work: Callable[[], Awaitable[None]]) -> None:
    asyncio.run(work())  # type: ignore[arg-type]


def test_fills_without_numbers_count_once_and_stay_after_a_reconnect(tmp_path: Path) -> None:
    order = request(1, side=1, limit_ticks=10_001, time_in_force=TimeInForce.GTC)

    async def work() -> None:
        async with trading(tmp_path) as (broker, trader):

            def fills(message: FixMessage) -> None:
                broker.report(message, "A", "A")
                broker.report(message, "0", "0")
                broker.report(message, "F", "1", 1, 1)
                broker.report(message, "F", "1", 2, 1)

            broker.on_order = fills
            (outcome,) = await send(trader.gateway, [order], authority()).answered()
            assert (outcome.state, outcome.cumulative_quantity) == (S.PARTIALLY_FILLED, 2)
            logon, sent = broker.logons[0], broker.heard[-1]
            assert (logon.get(49), logon.get(56), logon.get(141)) == ("DESK-7", "BROKER", "Y")
            assert logon.get(553)
            assert logon.get(554)
            assert (sent.get(1), sent.get(21)) == ("ACC", "1")
            first, second = (report.trade_id for report in trader.reports if report.trade_id)
            assert 0 < first < second
            assert [report.fee_quanta for report in trader.reports if report.trade_id] == [1, 1]

            broker.standing[order.client_order_id] = ("2", 3)  # while the link is down, and no report of it is kept
            broker.link.abort("the cable is pulled")  # type: ignore[union-attr]
            await until(lambda: VenueState.DOWN in trader.states)
            await trader.gateway.connected()
            known = trader.gateway.order(order.client_order_id)
            assert known is not None
            assert (known.state, known.cumulative_quantity, known.value_quanta) == (S.FILLED, 3, 30_000)
            assert broker.heard[-1].kind == "H"
            assert not [difference for difference in trader.differences if difference.kind == "balance"]

    run(work)
    journal = OrderJournal(tmp_path / "gateway")
    baseline = journal.baseline()
    journal.close()
    assert baseline is not None
    assert not any(baseline.base_lots), "what we traded is our position"


def test_what_is_refused_by_the_number_of_its_message_is_rejected_with_the_reason(tmp_path: Path) -> None:
    async def work() -> None:
        async with trading(tmp_path) as (broker, trader):

            def refuses(message: FixMessage) -> None:
                assert broker.link is not None
                broker.link.send("j", [(45, message.sequence), (372, "D"), (380, 2), (58, "no such security here")])

            broker.on_order = refuses
            (outcome,) = await send(trader.gateway, [request(1)], authority()).answered()
            assert (outcome.state, outcome.reason) == (S.REJECTED, "no such security here")

    run(work)


def test_a_cancel_is_over_when_it_is_done_and_a_trade_taken_back_is_looked_into(tmp_path: Path) -> None:
    order = request(1, side=1, limit_ticks=10_001, time_in_force=TimeInForce.GTC)

    async def work() -> None:
        async with trading(tmp_path) as (broker, trader):
            broker.on_order = lambda message: broker.report(message, "0", "0")
            await send(trader.gateway, [order], authority()).answered()
            trader.gateway.halt("a test")
            await until(lambda: state_of(trader, order) is S.CANCELLED)
            cancel = broker.heard[-1]
            assert (cancel.kind, cancel.get(38), cancel.get(1), cancel.get(21)) == ("F", "3", "ACC", None)
            broker.report(cancel, "H", "4", 0, t19="EX-9")
            await until(lambda: VenueState.DOWN in trader.states)
            await trader.gateway.connected()

    run(work)


def test_positions_in_other_symbols_are_ignored_but_a_report_without_one_is_an_error(tmp_path: Path) -> None:
    async def work() -> None:
        async with trading(tmp_path) as (broker, trader):
            trader.connector._party = replace(PARTY, questions=frozenset({POSITIONS}))
            broker.positions = [
                [(55, "OTHER"), (704, "7.5")],
                [(55, SCALE.instruments[0]), (704, "3")],
                [(55, "USD"), (707, "CASH"), (708, "1")],
            ]
            balances = await trader.connector.balances()
            assert (balances.cash_quanta, balances.base_lots[0], sum(balances.base_lots)) == (100, 3, 3)
            broker.positions = [[(728, "1")]]
            with pytest.raises(ConnectorError, match="55"):
                await trader.connector.balances()

    run(work)
