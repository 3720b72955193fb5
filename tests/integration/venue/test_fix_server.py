"""Our venue's FIX server as a client sees it that makes mistakes, on loopback."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from core.exchanges.local.journal import TRADER
from core.exchanges.local.process import Venue
from core.exchanges.protocols.fix import connection as fix_connection
from core.exchanges.protocols.fix.connection import FixConnection
from core.exchanges.protocols.fix.message import Fields, FixMessage
from core.exchanges.protocols.fix.session import COMP_ID, FixSession, SessionIdentity, logon_signature
from core.exchanges.protocols.fix.store import MessageStore
from core.session.credentials import load_credentials
from tests.support.venue.session import HOST, running_venue, venue_settings
from tests.support.waiting import until

ORDER = {11: "a", 55: "S0", 54: "1", 38: "5", 40: "2", 44: "90.00"}


class Client:
    """An initiator that sends what it is told, and keeps what it hears, session messages too."""

    def __init__(self, folder: Path) -> None:
        keys = load_credentials(venue_settings(folder).keys_file)

        def signed(sequence: int, sent: str) -> Fields:
            signature = logon_signature(keys.secret, "BOT", COMP_ID, sequence, sent)
            return [(553, keys.api_key), (95, len(signature)), (96, signature)]

        identity = SessionIdentity("BOT", COMP_ID, initiates=True)
        self.link = FixConnection(self, FixSession(identity, MessageStore(None), signed, check=self.heard_at_all))
        self._heard: asyncio.Queue[FixMessage] = asyncio.Queue()

    def heard_at_all(self, message: FixMessage) -> None:
        if message.kind != "A":
            self._heard.put_nowait(message)

    def session_of(self, connection: FixConnection, first: FixMessage) -> None: ...

    def logged_on(self, connection: FixConnection) -> None: ...

    def message(self, connection: FixConnection, message: FixMessage) -> None: ...

    def drained(self, connection: FixConnection) -> None: ...

    def closed(self, connection: FixConnection, reason: str) -> None: ...

    async def ask(self, kind: str, fields: dict[int, str]) -> FixMessage:
        self.link.send(kind, list(fields.items()))
        return await self._heard.get()


@asynccontextmanager
async def client_of(folder: Path) -> AsyncIterator[tuple[Client, Venue]]:
    async with asyncio.timeout(30), running_venue(folder) as (venue, _):
        client = Client(folder)
        await asyncio.get_running_loop().create_connection(lambda: client.link, HOST, venue.fix_port)
        await until(lambda: client.link.is_logged_on)
        yield client, venue


def test_a_missing_field_is_rejected_by_its_tag_and_the_next_order_is_taken(tmp_path: Path) -> None:
    async def work() -> None:
        async with client_of(tmp_path) as (client, venue):
            for tag in (11, 54, 55, 40, 38, 44):
                reject = await client.ask("D", {each: value for each, value in ORDER.items() if each != tag})
                assert (reject.kind, reject.get(371), reject.get(373), reject.get(372)) == ("3", str(tag), "1", "D")
            away = await client.ask("D", {115: "DESK", 116: "7"} | ORDER | {40: "w"})
            assert (away.kind, away.get(371), away.get(128), away.get(129)) == ("3", "40", "DESK", "7")
            assert (await client.ask("D", ORDER)).get(150) == "0"
            assert len(venue.exchange.orders_of(TRADER)) == 1

    asyncio.run(work())


def test_a_replacement_needs_quantity_and_price_and_a_market_order_no_price(tmp_path: Path) -> None:
    async def work() -> None:
        async with client_of(tmp_path) as (client, _):
            assert (await client.ask("D", ORDER)).get(150) == "0"
            for tag in (38, 44):
                fields = {each: value for each, value in ORDER.items() if each != tag}
                reject = await client.ask("G", fields | {11: "b", 41: "a"})
                assert (reject.kind, reject.get(371), reject.get(373)) == ("3", str(tag), "1")
            assert (await client.ask("D", fields | {11: "c", 40: "1"})).get(150) == "0"

    asyncio.run(work())


def test_every_refusal_has_an_id_of_its_own(tmp_path: Path) -> None:
    async def work() -> None:
        async with client_of(tmp_path) as (client, _):
            reports = [await client.ask("D", ORDER | {11: f"{i}", 55: "NOPE"}) for i in range(3)]
            assert [report.get(150) for report in reports] == ["8"] * 3
            assert len({report.text(17) for report in reports}) == 3
            status = await client.ask("H", {11: "0", 55: "S0", 54: "1"})
            assert (status.get(150), status.get(17)) == ("I", "0"), "as the standard says of a status"

    asyncio.run(work())


def test_an_order_that_may_have_been_sent_before_is_taken_once(tmp_path: Path) -> None:
    async def work() -> None:
        async with client_of(tmp_path) as (client, venue):
            assert (await client.ask("D", {97: "Y"} | ORDER)).get(150) == "0"
            client.link.send("D", [(97, "Y"), *ORDER.items()])
            assert (await client.ask("D", ORDER | {11: "b"})).get(11) == "b", "nothing was said of the one before"
            assert len(venue.exchange.orders_of(TRADER)) == 2

    asyncio.run(work())


def test_who_does_not_log_on_is_not_kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fix_connection, "LOGON_WAIT_S", 0.1)
    monkeypatch.setattr(fix_connection, "TICK_S", 0.05)

    async def work() -> None:
        async with asyncio.timeout(30), running_venue(tmp_path) as (venue, _):
            reader, writer = await asyncio.open_connection(HOST, venue.fix_port)
            assert await reader.read() == b""
            writer.close()

    asyncio.run(work())


def test_refusals_carry_the_standard_reason_codes(tmp_path: Path) -> None:
    async def work() -> None:
        async with client_of(tmp_path) as (client, _):
            assert (await client.ask("D", ORDER)).get(150) == "0"
            for change, reason in (({55: "NOPE"}, "1"), ({38: "999999999"}, "3"), ({38: "0.001"}, "99")):
                assert (await client.ask("D", ORDER | {11: "b"} | change)).get(103) == reason
            assert (await client.ask("D", ORDER | {38: "6"})).get(103) == "6"
            cancel = {11: "c", 41: "a", 55: "S0", 54: "1"}
            assert (await client.ask("F", cancel)).get(150) == "4"
            assert (await client.ask("F", cancel | {11: "d"})).get(102) == "0"
            assert (await client.ask("F", cancel | {11: "e", 41: "unknown"})).get(102) == "1"

    asyncio.run(work())
