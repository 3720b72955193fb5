"""A strategy's remembered values outlast every restart, so that it sends the orders of its backtest."""

from __future__ import annotations

import asyncio
import itertools
import re
from dataclasses import replace

import pytest

from core.commands.backtest.engine import Backtester
from core.commands.backtest.outcome import FillRule
from core.market.load import load_market
from core.model.state.remembered_codec import decode_values
from core.model.verification import Verification
from core.observe.client.order_checks import Checked, order_checks
from core.orders.accounting.verify import verify
from core.session.settings import load_settings
from core.strategy.trial.check import TrialResult
from tests.support.agreement.checks import PlanChecks
from tests.support.agreement.fits import disagreements, random_walks
from tests.support.agreement.remembering import COOLDOWN, DIARY, DRAWDOWN_GUARD, RUNNING_AVERAGE, write_strategy
from tests.support.agreement.rig import AUTO, BYZANTINE, CASH, DEFAULT, HEALTHY_BARS, RAFT, Rig, steady, trading
from tests.support.processes.same_orders import backtest_orders, venue_orders
from tests.support.processes.swarm import running_session, running_swarm
from tests.support.strategy_models import virtual_models
from tests.support.tiers import sized
from tests.support.virtual.account import trial_results, write_prices
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

WALKS = random_walks(300, 3)
CLOSES = {asset: lambda bar, at=at: WALKS[bar % len(WALKS), at] for at, asset in enumerate(("AAA", "BBB", "CCC"))}
TWO = {"AAA": steady, "BBB": steady}
STRATEGIES = {"cooldown": COOLDOWN, "average": RUNNING_AVERAGE, "guard": DRAWDOWN_GUARD}
STRATEGIES["refitted"] = "    fit_history = 30\n    refit_every = 4\n" + DRAWDOWN_GUARD
MODES = {
    "bft": BYZANTINE,
    "baseline": DEFAULT,
    "raft": RAFT,
    "auto": AUTO,
    "raft_in_two_rounds": "m=raft",
    "auto_in_two_rounds": "b,m=auto",
}


def values_of(node, label="mine"):
    return decode_values(node._state.remembered.latest[label])


async def restart(rig: Rig, number: int) -> None:
    killed = rig.nodes[number]
    rig.swarm.kill(f"node-{number}")
    await until(lambda: rig.nodes[number] is not killed, what="the restart")
    await asyncio.sleep(3)


async def restart_follower(rig: Rig) -> None:
    await restart(rig, (rig.leader + 2) % len(rig.nodes))


async def kill_leader(rig: Rig) -> None:
    await restart(rig, rig.leader)


async def resume(rig: Rig) -> None:
    await rig.account.stop(rig.swarm)
    rig.follow(await rig.account.resume(rig.swarm.session))
    await rig.swarm.told("restored the remembered values of mine")


async def start_new_session(rig: Rig, **flags: object) -> None:
    await rig.account.stop(rig.swarm)
    rig.follow(await rig.account.start(**flags))


@pytest.mark.parametrize(
    ("strategy", "mode"),
    [*itertools.product(STRATEGIES, ("bft", "baseline")), *(("average", mode) for mode in list(MODES)[2:])],
)
@pytest.mark.ci_cases("average-bft")
@pytest.mark.events_max(70_000, "the swarm starts three times, and two nodes restart")
def test_live_orders_equal_the_backtests_through_every_restart(strategy, mode, tmp_path, monkeypatch):
    file = write_strategy(tmp_path, STRATEGIES[strategy])
    restarts = (restart_follower, kill_leader, resume, start_new_session)
    bars_each = sized(1, full=6)
    bars = HEALTHY_BARS + len(restarts) * bars_each

    async def trade():
        virtual_models(monkeypatch)
        checks = PlanChecks(monkeypatch)
        async with trading(tmp_path, monkeypatch, CLOSES, None, MODES[mode], strategy=file) as rig:
            for each in restarts:
                await each(rig)
                await rig.trade_bars(bars_each)
                assert order_checks(rig.swarm.snapshot()).checked is Checked.ORDERS
                assert not disagreements(rig.swarm)
            assert not checks.divergent
            assert "mine continues with what it remembered in session" in rig.account.printed
            return [
                (round((each.time_s - rig.close_s(0)) / 3600), each.instrument, each.side * each.lots)
                for each in rig.all_orders()
            ]

    sent = asyncio.run(trade())
    account = {"account": "spot", "starting_cash": CASH, "venue_fee_bps": 10, "lot_sizes": 1}
    settings = load_settings(data=tmp_path / "prices.csv", strategy=file, **account)
    exchanges_units = replace(settings.wanted_units, fine_ticks=False)
    data = load_market(settings.data, None, settings.data_reading, exchanges_units)
    backtester = Backtester(settings, FillRule.CLOSE, data=data)
    outcome = backtester.run(backtester.period("2015-01-01"))
    orders = outcome.orders[["step", "instrument", "side", "quantity_lots"]].tolist()
    assert sorted(sent) == sorted((step, at, side * lots) for step, at, side, lots in orders if step < bars)
    assert sent[-1][0] >= bars - bars_each, "the new session has sent no order"


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.full
def test_recorded_orders_equal_the_backtests_through_checkpoints_and_restarts(mode, tmp_path, monkeypatch):
    steps = 24
    largest = RUNNING_AVERAGE + "    ballast = remembered(bytes(32_000))\n"
    settings = {"data": str(write_prices(tmp_path / "a.csv", CLOSES)), "strategy": write_strategy(tmp_path, largest)}
    flags = {"toggles": MODES[mode], "cycles": steps, "pace": "2/s", "checkpoint_interval_entries": 16}

    async def trade():
        checks = PlanChecks(monkeypatch)
        async with running_swarm(tmp_path, pattern_count=10, **flags, **settings) as swarm:
            await swarm.cycles(3)
            swarm.kill(f"node-{await swarm.leader()}")
            await swarm.cycles(15)  # At this pace the swarm stops between two steps, so no order is lost.
        async with running_session(swarm.session) as swarm:
            await until(lambda: swarm.last_cycle >= steps, 300, "the last step")
            await swarm.rest()
            assert not disagreements(swarm)
        assert not checks.divergent
        return swarm.session

    session = asyncio.run(trade())
    assert venue_orders(session) == backtest_orders(settings, steps, has_stops=False) != []
    assert not verify(session).findings


def test_several_strategies_keep_their_own_values_and_a_takeover_names_what_it_drops(tmp_path, monkeypatch):
    fails_once = DIARY.replace("        return", "        assert market.step != 1\n        return")
    files = [write_strategy(tmp_path, DIARY), write_strategy(tmp_path, fails_once, "other")]

    async def trade():
        async with trading(tmp_path, monkeypatch, TWO, None, strategy=",".join(files)) as rig:
            await kill_leader(rig)
            await rig.trade_bars()
            for node in rig.nodes.values():
                assert (values_of(node)["steps"], values_of(node, "other")["steps"]) == ([0, 1, 2], [0, 2])

            write_strategy(tmp_path, DIARY.replace("self.close", "self.third").replace("    close", "    third"))
            with trial_results([TrialResult(remembered={"mine": ("steps", "third")})]):
                await start_new_session(rig, strategy=files[0])
            assert "session-1: `steps` = [0, 1, 2]; to begin afresh, rename" in rig.account.printed
            assert re.search("dropping the remembered `close` of .*: mine declares no such", rig.account.printed)
            assert "this session has no strategy called other" in rig.account.printed
            assert rig.first_step == -3, "the new session must not decide bar 2 again"
            await rig.trade_bars()
            assert values_of(rig.nodes[0]) == {"steps": [0, 1, 2, 3], "third": steady(3) / 3}

    asyncio.run(trade())


def change_values(node, change) -> None:
    """Let `change(strategy)` run after each call of this node's strategy."""
    strategy = node._trader._ensemble.only.strategy
    signals = strategy.signals

    def changed(market):
        result = signals(market)
        change(strategy)
        return result

    strategy.signals = changed


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.ci_cases("raft")
def test_a_leader_stays_if_only_its_last_digits_differ_and_goes_if_its_values_do(mode, tmp_path, monkeypatch):
    def rounding(number):
        return lambda strategy: setattr(strategy, "close", strategy.close * (1 + 2e-6 * number))

    async def trade():
        file = write_strategy(tmp_path, DIARY)
        async with trading(tmp_path, monkeypatch, TWO, None, MODES[mode], strategy=file) as rig:
            leader = rig.begin_fault()
            place = leader._agreement.place()
            for number, node in rig.nodes.items():
                change_values(node, rounding(number))
            await rig.trade_bars(2)
            assert leader._agreement.place() == place
            assert [node._plans.standing.verification for node in rig.nodes.values()] == [Verification.PLANS] * 4
            assert len(rig.orders()) == 4

            change_values(leader, lambda strategy: strategy.steps.insert(0, strategy.steps.pop()))
            await rig.bars(1, wait_s=6)
            assert rig.leader != rig.first_leader
            assert [values_of(node)["steps"] for node in rig.nodes.values()] == [[0, 1, 2, 3, 4]] * 4
            assert len(rig.orders()) == 6
            assert mode.startswith(("raft", "auto")) or any("remembered values" in each for each in rig.swarm.events())

    asyncio.run(trade())


FITTED_ONCE = """
from tradetui import Strategy, parameter, remembered
class Mine(Strategy):
    fit_history = 20
    size = parameter(1)
    seen = remembered([])
    def start(self, market):
        self.fitted_until = int(market.time.astype("int64"))
    def signals(self, market):
        self.seen.append((market.step, self.size, self.fitted_until))
        return [0.0] * len(market)
"""


def test_a_fitted_strategy_cannot_tell_that_it_was_taken_over(tmp_path, monkeypatch):
    file = tmp_path / "mine.py"
    file.write_text(FITTED_ONCE, encoding="utf-8")

    async def trade():
        virtual_models(monkeypatch)
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, None, strategy=str(file)) as rig:
            await rig.swarm.client.change_parameters({"size": 2})
            await start_new_session(rig)
            await rig.trade_bars()
            return values_of(rig.nodes[0])["seen"]

    steps, sizes, fits = zip(*asyncio.run(trade()), strict=True)
    assert (steps, sizes, len(set(fits))) == ((0, 1, 2), (1, 1, 2), 1)
