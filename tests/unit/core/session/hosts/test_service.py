"""A member hands out only its records, resumes downloads, and obeys only a fresh stop that an operator signed."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

from core.model.messages import Control
from core.observe.client.client import linked
from core.observe.client.remote.contacts import Contact, contact_members
from core.observe.client.remote.download import download
from core.session.hosts.records import PAGE_BYTES, Part, Snapshot, is_in_part
from core.session.hosts.service import stop_order
from core.session.settings import load_settings
from core.session.store import Session, SessionError, create_session
from tests.support.sessions.served import host_of, served
from tests.support.waiting import until

pytestmark = pytest.mark.slow


@pytest.fixture
def session(tmp_path: Path) -> Session:
    session = create_session(load_settings(), tmp_path / "session")
    (session.folder("node-0") / "log").write_bytes(os.urandom(10 * PAGE_BYTES + 7))
    return session


@pytest.mark.parametrize(
    "name", ["keys/gateway.key", "session.toml", "gateway/../orders.sqlite", "/gateway/orders.sqlite", "node-0/log"]
)
def test_other_files_are_in_no_part_of_a_gateways_records(name: str) -> None:
    assert not any(is_in_part(name, part, "gateway") for part in Part)


def test_only_listed_files_can_be_read_and_only_an_operators_fresh_stop_counts(session, monkeypatch):
    async def order(contact: Contact, signed_for: Contact) -> None:
        signature = contact.link.identity.sign(stop_order(signed_for.entry.public_key, signed_for.nonce))
        await contact.ask(Control.STOP, {"signature": signature})

    async def first_life() -> Contact:
        async with linked(host_of(session, "observer-0"), read_only=True) as link:
            node = (await contact_members(link))[0]
            assert await node.ask(Control.FILES, {"part": "log"}) == {"files": {"node-0/log": 10 * PAGE_BYTES + 7}}
            with pytest.raises(SessionError, match="no such file"):
                await node.ask(Control.READ, {"name": "keys/node-0.key", "page": 0, "digests": [b""]})
            with pytest.raises(SessionError, match="needs an operator's key"):
                await order(node, node)
            return node

    async def second_life(before: Contact) -> None:
        operator = host_of(session, "operator-0")
        async with linked(operator) as monitor, linked(operator) as link:  # one key, two seats
            node = (await contact_members(link))[0]
            with pytest.raises(SessionError, match="not signed for this process"):
                await order(node, before)
            assert (swarm.stopped, await monitor.reach(0)) == ([], True)
            await order(node, node)

    with served(session, monkeypatch):
        before = asyncio.run(first_life())
    with served(session, monkeypatch) as swarm:
        asyncio.run(second_life(before))
    assert swarm.stopped == ["node-0"]


def test_a_download_continues_where_it_ended_and_a_recorder_is_reached_through_a_node(session, monkeypatch, tmp_path):
    sent: list[int] = []
    read = Snapshot.read

    def failing_once(self: Snapshot, name: str, page: int, digests: list[bytes]) -> tuple[int, bytes | None]:
        number, data = read(self, name, page, digests)
        if data is not None and name == "node-0/log":
            sent.append(number)
            if len(sent) == 5:
                raise OSError("the disk hiccuped")
        return number, data

    async def work() -> None:
        recorder_host = host_of(session, "observer-1")
        (recorder_host.directory / "market.csv").write_text("prices")
        async with linked(recorder_host, read_only=True) as recorder, linked(host_of(session, "operator-0")) as link:
            recorder.serve_as_recorder()
            await until(lambda: swarm.members["node-1"].service._recorders, what="the recorder registers")
            contacts = await contact_members(link)
            first = await download(contacts, (Part.LOG,), cache, lambda size: None)
            assert "run the command again" in first[0].problem
            node, *_, prices = await download(contacts, (Part.LOG, Part.PRICES), cache, lambda size: None)
        assert (node.folder / "node-0/log").read_bytes() == (session.directory / "node-0/log").read_bytes()
        assert (prices.folder / "market.csv").read_text() == "prices"

    monkeypatch.setattr(Snapshot, "read", failing_once)
    (cache := tmp_path / "cache").mkdir()
    with served(session, monkeypatch) as swarm:
        asyncio.run(work())
    assert sent == [0, 1, 2, 3, 4, *range(4, 11)]
