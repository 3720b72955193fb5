"""Alerts and `status` report what becomes of a position, whichever mechanism has caused it."""

from __future__ import annotations

import asyncio
import math

import pytest

from core.model.records import StopState
from core.observe.client.positions.protection import stops_off
from core.observe.client.stop_notices import stops_at_start
from tests.support.status import read_status
from tests.support.stops.situation import BOUGHT, CANCELLED, FIRED, RESTS, SOLD, Stage, at_100
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

HAS_FIRED = "the stop loss of AAAUSDT has fired"
ALERT_S = 5


@pytest.fixture
def stage(tmp_path, monkeypatch) -> Stage:
    return Stage(tmp_path, monkeypatch, "raft")


@pytest.mark.parametrize(
    ("change", "loss", "words"),
    [({"stop_loss": math.inf}, "withdrawn", "math.inf"), ({"within_bar": False}, "only_at_close", "only at a close")],
    ids=["nan", "at_close"],
)
@pytest.mark.ci_cases("nan")
def test_a_stop_that_the_strategy_gives_up_is_reported_until_it_returns(stage, change, loss, words) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            swarm.exchange.position().allow_cancel()
            await swarm.trade(**change)
            await swarm.trade()
            await swarm.alerted("AAAUSDT has lost protection")
            assert [words in text for text in swarm.alerts()] == [True]
            assert "Protection lost for AAAUSDT" in await swarm.command("status")
            (row,) = (await read_status(swarm.rig.swarm.session))["positions"]
            assert (row["target"], row["stop_lost"]) == (100, loss)
            await swarm.trade(stop_loss=0.05, within_bar=True)
            await swarm.expect(BOUGHT, CANCELLED, RESTS)
            assert (await swarm.shown_as("resting"))["stop_lost"] is None

    asyncio.run(play())


@pytest.mark.parametrize("stop", ["resting", "watched"])
@pytest.mark.ci_cases("resting")
def test_a_new_session_reports_a_stop_that_was_reached_while_no_swarm_ran(stage, stop) -> None:
    async def play() -> None:
        exchange = ("--inject=max-stops AAAUSDT 0",) if stop == "watched" else ()
        async with stage.situation(exchange=exchange) as swarm:
            await swarm.buy()
            await swarm.trade()
            await swarm.account.crash(swarm.rig.swarm)
            for price in (94, 100):
                await asyncio.sleep(1)
                swarm.exchange.move(price)
            await swarm.rig.close_bar()
            await asyncio.sleep(5)
            await swarm.start_new_session()
            await swarm.alerted(HAS_FIRED)
            await swarm.expect(BOUGHT, SOLD if stop == "watched" else FIRED)
            await swarm.check_books()
            assert stops_at_start(swarm.rig.swarm.snapshot()) == [
                f"in or since the last run, {HAS_FIRED}",
                "the strategy wants AAAUSDT, but nothing is held: its stop loss was reached, and the signal has not "
                "changed since",
            ]
            await swarm.account.crash(swarm.rig.swarm)
            await swarm.resume_session()
            assert not any(node.fired_stops for node in swarm.rig.swarm.snapshot().nodes)

    asyncio.run(play())


@pytest.mark.full
def test_a_new_session_reports_a_stop_that_fired_just_before_a_crash(stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            swarm.exchange.move(94)
            await until(lambda: all(node._state.stops.fired for node in swarm.rig.nodes.values()), every_s=0.01)
            await asyncio.sleep(0.3)
            await swarm.account.crash(swarm.rig.swarm)
            swarm.rig.alerts.clear()
            await swarm.start_new_session()
            await swarm.alerted(HAS_FIRED)

    asyncio.run(play())


@pytest.mark.parametrize("session", ["new", "resumed"])
@pytest.mark.ci_cases("new")
def test_a_stop_that_was_lost_just_before_the_swarm_stopped_is_reported_afterwards(stage, session) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.buy(within_bar=False)
            await swarm.trade(stop_loss=math.inf)
            await swarm.account.stop(swarm.rig.swarm)
            assert swarm.alerts() == []
            await (swarm.start_new_session() if session == "new" else swarm.resume_session())
            await swarm.alerted("AAAUSDT has lost protection: the strategy has removed the stop")

    asyncio.run(play())


@pytest.mark.full
def test_a_new_session_reports_a_stop_that_it_cannot_keep(stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.buy(within_bar=False)
            await swarm.account.crash(swarm.rig.swarm)
            swarm.rig.follow(await swarm.account.start(strategy=""))
            await swarm.alerted("AAAUSDT has lost protection: this session cannot keep the stop")

    asyncio.run(play())


@pytest.mark.parametrize(
    ("close", "targets", "expected"),
    [(110, {"take_profit": 0.08, "within_bar": False}, []), (94, {"within_bar": False}, [HAS_FIRED])],
    ids=["take_profit", "stop_loss"],
)
@pytest.mark.ci_cases("take_profit")
def test_at_a_close_only_a_stop_raises_an_alert(stage, close, targets, expected) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": lambda bar: close if bar >= 3 else at_100(bar)}) as swarm:
            await swarm.buy(**targets)
            await swarm.trade()
            await asyncio.sleep(2)
            assert swarm.exchange.owned() == 0
            assert swarm.alerts() == expected
            assert not any("within the bar" in text for text in swarm.rig.swarm.events())

    asyncio.run(play())


@pytest.mark.parametrize(
    ("minimum", "size", "words"),
    [(20_000, 0.1, "below the venue's minimum"), (5, 1e-7, "whole lots")],
    ids=["minimum", "lot"],
)
@pytest.mark.ci_cases("minimum")
def test_a_position_that_cannot_be_bought_is_reported_once(stage, minimum, size, words) -> None:
    async def play() -> None:
        async with stage.situation(exchange=(f"--inject=min-value AAAUSDT {minimum}",)) as swarm:
            await swarm.trade(signals=1, sizes=size, stop_loss=None, within_bar=False)
            assert words in await swarm.command("status")
            await swarm.alerted("the strategy wants AAAUSDT, but nothing is held")
            await swarm.rig.bars(1, wait_s=ALERT_S)
            assert [words in text for text in swarm.alerts()] == [True]
            await swarm.trade(signals=0)
            assert (await read_status(swarm.rig.swarm.session))["not_held"] == []

    asyncio.run(play())


def test_an_entry_that_misses_its_price_is_reported_within_its_bar(stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            swarm.rig.swarm.kill("node-0")  # It returns as a follower, whose report lacks the cause.
            await until(lambda: swarm.rig.swarm.snapshot().leader not in (None, 0), what="another leader")
            await until(lambda: all(each.reachable for each in swarm.rig.swarm.snapshot().nodes), what="its return")
            swarm.requests.before_next("LIMIT", lambda: swarm.exchange.move(101.5))
            swarm.want(signals=1, stop_loss=None, within_bar=False)
            await swarm.rig.close_bar()
            await swarm.alerted("wants AAAUSDT, but nothing is held: the price has moved further", within_s=2 * ALERT_S)
            assert "keeps trying until the next close" in await swarm.command("status")
            assert swarm.exchange.history() == ["buy 100: filled 0"]
            await swarm.trade()
            assert (await read_status(swarm.rig.swarm.session))["not_held"] == []

    asyncio.run(play())


def test_a_partly_filled_entry_is_reported_until_it_is_sold(stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            with swarm.exchange.thin_book(4_000):
                swarm.want(signals=1, stop_loss=None, within_bar=False)
                await swarm.rig.close_bar()
                await until(swarm.exchange.owned, what="the first fill", every_s=0.01)
                swarm.exchange.move(102)
            await swarm.alerted("the strategy wants AAAUSDT, but only a part is held", within_s=2 * ALERT_S)
            (unheld,) = (await read_status(swarm.rig.swarm.session))["not_held"]
            assert "price_band_bps" in unheld["reason"]
            await swarm.command("flatten", "--yes")
            assert (await read_status(swarm.rig.swarm.session))["not_held"] == []

    asyncio.run(play())


def test_dust_that_cannot_be_sold_is_no_wanted_position(stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.trade(signals=1, sizes=0.01, stop_loss=None, within_bar=False)
            swarm.exchange.inject("min-value AAAUSDT 5000")
            # The exchange refuses this purchase, so the swarm reads the rules again.
            await swarm.trade(sizes=0.02, rebalance=True)
            await swarm.alerted("the minimum order value changed")
            await swarm.trade(signals=0)
            await swarm.rig.trade_bars(2)
            assert swarm.rig.swarm.snapshot().positions[0].quantity > 0
            assert (await read_status(swarm.rig.swarm.session))["not_held"] == []
            await swarm.trade(signals=1, sizes=0.03)
            assert "below the venue's minimum" in await swarm.command("status")

    asyncio.run(play())


def test_dust_has_no_stop_that_could_fail_even_before_the_log_has_the_sale(stage) -> None:
    async def play() -> None:
        async with stage.situation(exchange=("--fees-in", "received"), kept=0) as swarm:
            members = swarm.rig.swarm
            await swarm.buy()
            await swarm.shown_as("resting")
            swarm.requests.before_next("LIMIT", lambda: members.kill(f"node-{swarm.rig.leader}"))
            swarm.want(signals=0)
            await swarm.rig.close_bar()
            stops_found_off = {}

            def is_booked() -> bool:
                stops_found_off.update(stops_off(members.snapshot()))
                return members.snapshot().positions[0].stop is StopState.DUST

            await until(is_booked, what=swarm.rig.summary)
            assert stops_found_off == {}

    asyncio.run(play())
