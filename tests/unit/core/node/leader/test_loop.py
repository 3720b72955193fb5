"""What the leader commits between cycles."""

from __future__ import annotations

import asyncio
from unittest.mock import ANY, AsyncMock, Mock

import numpy as np
import pytest

from core.model.orders.reports import TRANSFER
from core.model.records import VenueState
from core.model.state.entries import REPORT_DTYPE, ReportBatch, decode
from core.model.state.signed_changes import TradingState
from core.node.agreement import LeadershipLostError
from core.node.execution import GatewayAwayError
from core.node.leader.reports import ReportCommitter
from core.node.leader.resignation_policy import PATIENCE_S, ResignationChecks, ResignationPolicy
from core.session.settings import Settings
from tests.support.leader_loop import leader_loop
from tests.support.node_context import node_context
from tests.support.simulation.virtual_network import run_virtually
from tests.support.state.generations import Log
from tests.support.state.validity import content_is_valid


def test_a_transfer_is_committed_during_a_halt() -> None:
    log, arrived = Log(), list[ReportBatch]()
    log.appoint()
    log.state.trading = TradingState.HALTED
    batch = ReportBatch(np.array([(1, 0, 0, -3, 0, TRANSFER.encode(), 0)], REPORT_DTYPE), bytes(64), 1)
    orders = Mock(
        request_reports=lambda since: arrived.append(batch), take_reports=lambda since: next(iter(arrived), None)
    )
    agreement = Mock(commit=AsyncMock(side_effect=LeadershipLostError()))
    leader = leader_loop(Settings(), log.state, orders=orders, agreement=agreement)
    leader._resend_open_orders = AsyncMock()  # type: ignore[method-assign]
    with pytest.raises(LeadershipLostError):
        asyncio.run(asyncio.wait_for(leader.run(), 10))
    assert decode(agreement.commit.await_args.args[0]).reports.tolist() == batch.reports.tolist()


@pytest.mark.parametrize(("instruments", "resent"), [((0,), []), ((0, 1), [0, 1])], ids=["half", "whole"])
def test_a_new_leader_in_lockstep_resends_only_the_orders_of_a_whole_step(instruments, resent) -> None:
    log = Log()
    log.appoint()
    log.apply(log.decisions(*instruments))
    orders = Mock(take_reports=lambda since: None, reports_arrived=AsyncMock(), execute=AsyncMock())
    leader = leader_loop(Settings.model_construct(strategy="mine.py"), log.state, orders=orders)
    asyncio.run(leader._resend_open_orders())
    assert [each.instrument for call in orders.execute.await_args_list for each in call.args[0]] == resent


@pytest.mark.parametrize(("index", "reached"), [(40, 40), (61, 64), (63, 64), (64, 64)])
def test_a_near_checkpoint_is_reached_before_the_next_live_step(index, reached) -> None:
    log = Log()
    log.state.applied_index = index

    async def commit(payload):
        assert content_is_valid(log.state, payload, signatures=True)
        assert not log.apply(payload).problem

    settings, orders = Settings(checkpoint_interval_entries=64), Mock(take_reports=lambda since: None)
    prices = Mock(next_step=AsyncMock(return_value=7))
    agreement = Mock(commit=commit, has_entries_under_way=False)
    leader = leader_loop(settings, log.state, orders=orders, agreement=agreement, prices=prices)
    assert asyncio.run(leader._wait_for_step()) == 7
    assert log.state.applied_index == reached


@pytest.mark.parametrize("is_live", [False, True])
def test_the_step_is_chosen_after_the_entries_under_way(is_live: bool) -> None:
    """On the live market, the view is renewed just as the bar arrives."""
    agreement = Mock(has_entries_under_way=not is_live)
    undecided = [7, 8]

    async def next_step() -> int:
        agreement.has_entries_under_way = 7 in undecided
        return undecided[0]

    async def main() -> None:
        prices = Mock(is_live=is_live, next_step=next_step)
        leader = leader_loop(Settings(), Log().state, agreement=agreement, prices=prices)
        waiting = asyncio.create_task(leader._wait_for_step())
        await asyncio.sleep(2.5)
        undecided.remove(7)
        agreement.has_entries_under_way = False
        leader.wake()
        assert await asyncio.wait_for(waiting, 0.01) == 8

    run_virtually(main())


def test_an_overdue_cycle_sends_nothing_and_is_repeated_if_the_resignation_fails() -> None:
    sent = []

    async def trade_slowly(step: int) -> None:
        await asyncio.sleep(11)
        sent.append(step)

    async def main() -> None:
        leader = leader_loop(Settings(), Log().state)
        leader._resend_open_orders = AsyncMock()
        leader._trade = trade_slowly
        leader.start()
        await asyncio.sleep(10)
        state = Log().state
        resigner = Mock()
        gossip = Mock(peers_with_gateway_link=lambda: {2})
        checks = ResignationChecks(
            policy=ResignationPolicy(0, state), state=state, agreement=Mock(), gossip=gossip, resigner=resigner
        )
        checks.resign_overdue(leader.restart)
        resigner.resign.assert_called_once_with([2], ANY)
        await asyncio.sleep(PATIENCE_S + 10)
        assert sent == []
        await asyncio.sleep(2)
        assert sent == [0]
        leader.stop()

    run_virtually(main())


@pytest.mark.parametrize("venue", [VenueState.CONNECTED, VenueState.DOWN])
def test_a_resting_leader_sleeps_until_it_is_woken(venue: VenueState) -> None:
    async def main() -> None:
        state = Log().state
        state.trading = TradingState.HALTED
        cycle = Mock()
        leader = leader_loop(Settings(), state, cycle=cycle)
        leader._orders.venue = venue
        resting = asyncio.create_task(leader._wait_for_step())
        await asyncio.sleep(9.5)
        assert cycle.forget_last.call_count == 10
        state.trading = TradingState.ACTIVE
        leader._orders.venue = VenueState.CONNECTED
        leader.wake()
        await asyncio.wait_for(resting, 0.01)

    run_virtually(main())


@pytest.mark.parametrize(
    ("venue", "reason"), [(VenueState.UNKNOWN, "the gateway is unreachable"), (VenueState.DOWN, "venue is down")]
)
def test_waiting_orders_learn_whether_the_gateway_or_the_venue_is_away(venue: VenueState, reason: str) -> None:
    orders = Mock()
    leader = leader_loop(Settings(), Log().state, orders=orders)
    leader.venue_changed(venue)
    orders.gateway_lost.assert_called_once_with(reason)
    with pytest.raises(GatewayAwayError, match=reason):
        run_virtually(ReportCommitter(node_context(), Mock(orders=orders)).commit_next())
