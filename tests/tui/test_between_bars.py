"""What the monitor shows while a swarm waits for an hourly bar."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from core.model.node_status import ExitObstacle, MarketStatus, WaitingExit
from core.model.records import SwarmSnapshot, VenueState
from core.model.state.signed_changes import FOLDER_LOST
from core.observe.client.alerts import alerts
from core.observe.recorder.notify.watch import AlertWatch
from core.timing.stacks import flame
from tests.support.tui.fixtures import FOLDED_A, FakeClient, FakeSession
from tests.support.tui.pilot import settle
from tui.app import MonitorApp
from tui.screens import KEY_OF_SCREEN
from tui.view import ProfileShown, ViewBuilder
from tui.widgets.chrome import trading_word
from tui.widgets.overview.between_bars import next_bar_line


def waiting(cycles: int, *, is_overdue: bool = False) -> SwarmSnapshot:
    """Return a snapshot from 20 minutes into a bar."""
    taken = FakeSession(cycles=3).snapshot()
    now_ns = taken.taken_ns + 1_200 * 10**9
    market = MarketStatus(3_600_000, 500.0, 0, 0, 0, next_close_ms=now_ns // 10**6 + 2_400_500)
    market = replace(market, awaits_first_bar=not cycles, is_overdue=is_overdue)
    nodes = tuple(replace(node, market=market) for node in taken.nodes)
    return replace(taken, taken_ns=now_ns, nodes=nodes, cycles=taken.cycles[:cycles], cycles_total=cycles)


def monitor_of(snapshot: SwarmSnapshot) -> MonitorApp:
    client = FakeClient(FakeSession(cycles=3))
    client.snapshot = lambda: snapshot
    return MonitorApp(client, Path("profiles"), clock_ns=lambda: snapshot.taken_ns, tick_s=0.0)


def word(snapshot: SwarmSnapshot) -> str:
    return trading_word(ViewBuilder().update(snapshot, snapshot.taken_ns))


def test_a_profiled_cycle_does_not_read_as_a_fault() -> None:
    snapshot = replace(waiting(1), cycles=())
    view = ViewBuilder().update(snapshot, snapshot.taken_ns)
    line = next_bar_line(replace(view, profile=ProfileShown("x", flame(FOLDED_A))), 80)
    assert line[-1].text == " Cycle 1 has no times: profiled cycles are left out."


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cycles", "sentence"), [(0, "First bar in 40 min 00 s."), (3, "Next bar in 40 min 00 s. Last cycle 20 min")]
)
def test_every_screen_works_and_counts_down(cycles: int, sentence: str) -> None:
    async def look() -> None:
        app = monitor_of(waiting(cycles))
        async with app.run_test(size=(80, 24)) as pilot:
            first = await settle(app, pilot)
            assert sentence in first
            assert "Holding " in first
            for key in KEY_OF_SCREEN.values():
                await pilot.press(key)
                assert "next bar 40 min" in await settle(app, pilot)

    asyncio.run(look())


@pytest.mark.slow
@pytest.mark.parametrize("trouble", [{"trading": "halted"}, {"gateway_connected": False}], ids=["halt", "no gateway"])
def test_the_positions_stay_on_screen_while_trading_is_paused(trouble: dict[str, object]) -> None:
    async def look() -> None:
        snapshot = waiting(0)
        nodes = tuple(replace(node, activity="paused: no orders can be sent") for node in snapshot.nodes)
        app = monitor_of(replace(snapshot, nodes=nodes, **trouble))
        async with app.run_test(size=(80, 24)) as pilot:
            screen = await settle(app, pilot)
            assert "No cycle has run yet" in screen
            assert "Holding " in screen

    asyncio.run(look())


def test_the_header_says_trading_only_while_the_next_bar_would_be_traded() -> None:
    assert word(waiting(0)) == "trading"
    assert word(waiting(3, is_overdue=True)) == "no cycles"
    busy = FakeSession(cycles=3).snapshot()
    paused = replace(busy.nodes[busy.leader], activity="paused: the gateway is not accepting orders: disk is full")
    nodes = tuple(paused if node.node == busy.leader else node for node in busy.nodes)
    assert word(replace(busy, nodes=nodes)) == "paused"
    assert word(replace(busy, phase="running; the disk that holds /a is full")) == "disk full"


def test_alerts_do_not_wait_for_the_first_bar() -> None:
    snapshot = replace(waiting(0), venue=VenueState.DOWN)
    assert [each.kind for each in alerts(snapshot, snapshot.taken_ns)] == ["venue"]


@pytest.mark.parametrize(("is_overdue", "kinds"), [(False, []), (True, ["not trading"])])
def test_an_undecided_bar_is_reported_long_before_the_next(is_overdue: bool, kinds: list[str]) -> None:
    snapshot = waiting(3, is_overdue=is_overdue)
    watch = AlertWatch()
    assert [each.kind for _ in range(70) for each in watch.look(snapshot, [], snapshot.taken_ns)] == kinds


@pytest.mark.slow
def test_a_narrow_monitor_shows_the_remedies_of_alerts() -> None:
    calm = waiting(3)
    locked = (WaitingExit("BTCUSDT", ExitObstacle.LOCKED, True),)
    nodes = tuple(replace(node, waiting_exits=locked) for node in calm.nodes)
    overlap = "swarm a also trades BTCUSDT on this account, so each can undo the other's trades; `tradetui stop a`"
    snapshots = {
        "cancel that order at the exchange": replace(calm, nodes=nodes, trading="reducing"),
        "check the account's positions": replace(calm, trading="halted", trading_reason=FOLDER_LOST),
        "`tradetui stop a`": replace(calm, shared_account=overlap),
    }

    async def screen(snapshot: SwarmSnapshot) -> str:
        app = monitor_of(snapshot)
        async with app.run_test(size=(80, 24)) as pilot:
            return await settle(app, pilot)

    for remedy, snapshot in snapshots.items():
        shown = asyncio.run(screen(snapshot))
        assert remedy in " ".join(shown.split())
