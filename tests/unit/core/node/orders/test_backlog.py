"""The leader starts its next cycle so that the orders arrive when the gateway has a free slot."""

from __future__ import annotations

import asyncio
import time
from types import SimpleNamespace

import numpy as np
import pytest

from core.model.proposals import PROPOSAL_DTYPE
from core.node.orders.backlog import Backlog, hold_entries

pytestmark = pytest.mark.virtual


def waited_s(instruments, slots, responses_s, round_trip_s=0.1):
    async def work():
        backlog = Backlog()
        if round_trip_s is not None:
            backlog.set_round_trip(round_trip_s)
        backlog.add([SimpleNamespace(client_order_id=k, instrument=at) for k, at in enumerate(instruments)], slots)
        for name, delay_s in enumerate(responses_s):
            asyncio.get_running_loop().call_later(delay_s, backlog.remove, [name])
        start_s = time.monotonic()
        await backlog.wait_for_room(lead_s=0.03, patience_s=8.0)
        return time.monotonic() - start_s

    return pytest.approx(asyncio.run(work()), abs=0.003)


def test_the_wait_ends_one_lead_time_before_the_last_response():
    assert waited_s([0, 1, 2], 1, [0.1, 0.2, 0.3]) == 0.27


def test_there_is_no_wait_for_a_free_slot_or_a_fast_venue():
    assert waited_s(range(7), 8, []) == 0
    assert waited_s(range(20), 1, [], round_trip_s=0.001) == 0


def test_orders_of_one_instrument_queue_although_slots_are_free():
    assert waited_s([0, 0, 0], 8, [0.1, 0.2, 0.3]) == 0.17


def test_a_venue_of_unknown_speed_is_awaited():
    assert waited_s([0], 1, [0.5], round_trip_s=None) == 0.5


def test_only_entries_are_held_and_they_keep_their_targets():
    proposals = np.zeros(4, PROPOSAL_DTYPE)
    proposals["instrument"] = range(4)
    proposals["side"] = [1, -1, -1, -1]
    proposals["target"] = [20, 0, 0, -10]
    lots = np.array([[10, 10, 0, 0], [0, 0, 10, 0], [0, 0, 0, 0]])
    portfolio = SimpleNamespace(positions=lots[0], reserved_buy=lots[1], reserved_sell=lots[2])
    rows, held = hold_entries(proposals, portfolio)
    assert held == [0, 3]
    assert rows["side"].tolist() == [0, -1, -1, 0]
    assert rows["target"].tolist() == [20, 0, 0, -10]


def test_a_silent_venue_holds_the_leader_up_for_a_bounded_time():
    assert waited_s([0, 1, 2], 1, []) == 8.0
