"""A node fills the gaps in its order history over real links, and stores only what two other nodes send alike."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from core.model.messages import Control, node_report
from core.node.members import backfill
from core.node.members.backfill import Excerpt, HistoryBackfill, agreed_excerpt, read_excerpt
from core.observe.client.remote.contacts import Contact
from core.observe.client.remote.status import member_status
from core.session.order_history import DecisionRow, EntryOrders, OrderHistoryWriter, history_files
from core.session.settings import load_settings
from core.session.store import Session, create_session
from net.identity import Identity, RosterEntry
from net.messages import Application, Channel
from net.transport.endpoint import Endpoint
from net.transport.settings import TransportSettings
from tests.support.node_context import node_context
from tests.support.sessions.node_reports import SESSION, report
from tests.support.sessions.past import flip_a_bit
from tests.support.state.machine import make_state
from tests.support.waiting import until

LAST = 100
NEW = 3
PATIENCE_S = 30


def entries(after: int, last: int, lots: int = 5) -> list[EntryOrders]:
    """Return the rows of a range in which every third entry has an order."""
    return [
        EntryOrders(n, 1, n, [DecisionRow(f"tt-{n}", 0, 1, lots, 100, n, 1, 64)], [(n, 7, lots, 100, 1, b"tt-0", 3)])
        for n in range(after + 1, last + 1)
        if n % 3 == 0
    ]


def restored(folder: Path, index: int) -> OrderHistoryWriter:
    writer, state = OrderHistoryWriter(folder), make_state()
    state.applied_index = index
    writer.restored(state)
    return writer


def write(folder: Path, after: int = 0, last: int = LAST + 10, *, file_entries: int = 25, lots: int = 5) -> None:
    writer, rows = restored(folder, after), {each.entry: each for each in entries(after, last, lots)}
    for index in range(after + 1, last + 1):
        writer.add(index, rows.get(index))
        if index % file_entries == 0 or index == last:
            writer.sync()


def stored(folder: Path) -> list[EntryOrders]:
    return [each for file in history_files(folder) for each in file.read()]


class Member:
    """The part of a node that keeps the history in `folder`, restored from a checkpoint at `LAST`."""

    def __init__(self, session: Session, node: int, folder: Path) -> None:
        roster, identity = session.roster(), Identity.load(session.key_file(f"node-{node}"), node)
        self.endpoint = Endpoint(
            identity,
            roster,
            roster.get(node).address,
            TransportSettings(),
            lambda sender, message: self.backfill.deliver(sender, message),
            lambda event: None,
        )
        self.history = restored(folder, LAST)
        self.backfill = HistoryBackfill(node_context(node=node, state=make_state()), self.history, self.endpoint)


@contextlib.asynccontextmanager
async def swarm(folder: Path) -> AsyncIterator[list[Member]]:
    """Link four nodes, whose histories are in `folder/0` and so on. All serve, and node `NEW` fetches."""
    session = create_session(load_settings(), folder / "session")
    members = [Member(session, node, folder / str(node)) for node in range(4)]
    for member in members:
        await member.endpoint.start()
    for node in range(NEW):
        members[node].endpoint.dial(NEW)
    await until(lambda: all(map(members[NEW].endpoint.connected, range(NEW))), PATIENCE_S, "the links")
    work = [members[NEW].backfill.fetch_forever(), *(each.backfill.serve_forever() for each in members)]
    tasks = list(map(asyncio.create_task, work))
    try:
        yield members
        assert not any(task.done() for task in tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*(each.endpoint.close() for each in members))


async def outcome(new: Member) -> str:
    await until(lambda: "fetching" not in new.backfill.problem, PATIENCE_S, "the end of the attempt")
    return new.backfill.problem


def fetch(folder: Path) -> str:
    """Return the problem that remains after the new node's first attempt."""

    async def run() -> str:
        async with swarm(folder) as members:
            return await outcome(members[NEW])

    return asyncio.run(run())


@pytest.fixture(autouse=True)
def small_and_fast(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"ROWS_MAX": 20, "PAUSE_S": 0.0, "PAUSE_PER_WORK": 0, "RETRY_S": 0.1}.items():
        monkeypatch.setattr(backfill, name, value)


@pytest.mark.slow
@pytest.mark.parametrize("third", ["honest", "lying", "damaged", "empty"])
def test_two_honest_nodes_are_enough_however_they_cut_their_files(tmp_path: Path, third: str) -> None:
    if third != "empty":
        write(tmp_path / "0", lots=6 if third == "lying" else 5)
    if third == "damaged":
        flip_a_bit(history_files(tmp_path / "0")[1].path)
    write(tmp_path / "1", file_entries=7)
    write(tmp_path / "2", file_entries=64)
    assert fetch(tmp_path) == ""
    assert stored(tmp_path / "3") == entries(0, LAST)
    assert restored(tmp_path / "3", LAST).gaps == []


@pytest.mark.slow
def test_a_restarted_node_fetches_only_what_it_still_lacks(tmp_path: Path) -> None:
    write(tmp_path / "0")
    write(tmp_path / "1")
    write(tmp_path / "3", 0, 20)
    write(tmp_path / "3", 60, 70)
    assert fetch(tmp_path) == ""
    assert stored(tmp_path / "3") == entries(0, LAST)


@pytest.mark.slow
def test_entries_that_only_one_node_holds_are_skipped_and_counted(tmp_path: Path) -> None:
    write(tmp_path / "0")
    write(tmp_path / "1", 30)
    write(tmp_path / "2", 50)
    assert fetch(tmp_path).startswith("order history incomplete: 30 log entries are missing, and too few")
    assert stored(tmp_path / "3") == entries(30, LAST)


@pytest.mark.slow
def test_nothing_is_stored_until_a_second_node_confirms_it(tmp_path: Path) -> None:
    async def run() -> None:
        async with swarm(tmp_path) as members:
            new = members[NEW]
            assert new.backfill.problem == "order history incomplete: 100 log entries are missing, fetching them"
            for kind in (Control.HISTORY_WANTED, Control.HISTORY):
                members[0].endpoint.send(NEW, Application(Channel.CONTROL, kind, 1, 0, 0, b"", b"malformed"))
            assert "too few" in await outcome(new)
            assert stored(tmp_path / "3") == []
            write(tmp_path / "2")
            await until(lambda: not new.backfill.problem, PATIENCE_S, "a later attempt")

    write(tmp_path / "0", lots=6)
    write(tmp_path / "1")
    asyncio.run(run())
    assert stored(tmp_path / "3") == entries(0, LAST)


@pytest.mark.slow
def test_a_folder_that_cannot_be_written_is_reported(tmp_path: Path) -> None:
    write(tmp_path / "0")
    write(tmp_path / "1")
    (tmp_path / "3").touch()
    assert "they cannot be stored" in fetch(tmp_path)


def test_an_excerpt_never_spans_a_damaged_file(tmp_path: Path) -> None:
    write(tmp_path)
    flip_a_bit(history_files(tmp_path)[1].path)
    assert read_excerpt(tmp_path, 20, LAST) == (20, 25, entries(20, 25))
    assert read_excerpt(tmp_path, 25, 60) == (50, 60, entries(50, 60))
    assert read_excerpt(tmp_path, 25, 50) == (25, 25, [])


def test_a_node_can_neither_hide_orders_nor_shorten_what_the_others_agree_on() -> None:
    whole = Excerpt(0, 30, entries(0, 30))
    assert agreed_excerpt([Excerpt(0, 30, []), whole], 0, 2) is None
    assert agreed_excerpt([whole.until(3), whole.until(20), whole], 0, 2) == whole.until(20)


def test_status_shows_the_problem_in_the_line_of_the_node() -> None:
    status = node_report(report(2, status=replace(SESSION.snapshot().nodes[2], history_problem="incomplete"))).status
    contact = Contact(None, RosterEntry(2, "node-2", "node", bytes(32)))
    line = member_status(contact, replace(SESSION.snapshot(), nodes=(status,)))
    assert line.detail == f"{status.activity}; incomplete"


def test_copies_that_differ_only_in_their_reasons_agree_on_the_rest() -> None:
    new = Excerpt(0, 9, entries(0, 9))
    old = new.without_reasons()
    assert agreed_excerpt([new, old], after=0, needed=2) == old
    assert agreed_excerpt([old, new, new], after=0, needed=2) == new
