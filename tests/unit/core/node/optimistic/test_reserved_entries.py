"""Only the digests end a reservation, and only a Raft leader's reserved entries are read."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock, call

import pytest

from core.node.agreement import PendingCommits
from core.node.optimistic.reserved_entries import ReservedEntries
from net.messages import Mode
from tests.support.net.raft_cores import append, entry, membership
from tests.support.node_context import node_context


def reserved_entries(mode: Mode = Mode.RAFT) -> ReservedEntries:
    epoch = Mock(mode=mode, membership=membership(4))
    agreement = Mock(leader=0, epoch=epoch, agree_through=PendingCommits().agree)
    agreement.reserve.return_value = append(term=1, leader=0, previous=(1, 1), entries=(entry(2, 1),), commit=1)
    bar_check = Mock(digest=lambda step: b"digest", until_quorum_has=AsyncMock())
    return ReservedEntries(
        context=node_context(spawn=Mock()),
        agreement=agreement,
        bar_check=bar_check,
        wire=Mock(),
        rounds=Mock(),
        timeout_s=1.0,
    )


@pytest.mark.parametrize("is_confirmed", [True, False])
@pytest.mark.parametrize("place", [(1, 1), (1, 2), (2, 1)], ids=["same term", "later term", "later epoch"])
def test_a_reservation_outlives_its_cycle_but_not_its_term(place: tuple[int, int], is_confirmed: bool) -> None:
    reserved = reserved_entries()
    reserved.bar_check.until_quorum_has.return_value = is_confirmed

    async def run() -> None:
        cycle = asyncio.create_task(reserved.agree(0, [b"batch"], None))
        await asyncio.sleep(0)
        cycle.cancel()
        await asyncio.wait([cycle])
        reserved.agreement.place.return_value = place
        await reserved.context.tasks.spawn.call_args.args[0]

    asyncio.run(run())
    expected = [call(appends=is_confirmed)] if place == (1, 1) else []
    assert reserved.agreement.shell.end_reservation.call_args_list == expected


@pytest.mark.parametrize(("sender", "mode"), [(1, Mode.RAFT), (0, Mode.BFT)])
def test_a_message_from_any_other_sender_is_dropped_unread(sender: int, mode: Mode) -> None:
    reserved = reserved_entries(mode)
    asyncio.run(reserved.receive(sender, Mock(body=b"malformed")))
    reserved.agreement.shell.deliver.assert_not_called()
