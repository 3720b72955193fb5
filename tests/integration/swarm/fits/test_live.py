"""On a live market, fits end at different times on different nodes, and only the model's own orders wait for them."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable
from datetime import UTC, datetime
from pathlib import Path

import pytest

from core.commands.backtest.engine import Backtester
from core.commands.backtest.outcome import FillRule
from core.commands.backtest.period import Period
from core.model.node_status import FitState
from core.model.state.plan_messages import FitReport
from core.model.state.signed_changes import TradingState
from core.node.fits.coordinator import GRACE_S
from core.node.fits.readiness import Outlook
from core.node.node import Node
from core.observe.client.flatten import flatten
from core.session.settings import load_settings
from tests.support.agreement.checks import PlanChecks
from tests.support.agreement.fits import PROMPT_S, disagreements, random_walks, until_traded, write_forecaster
from tests.support.agreement.rig import AUTO, BYZANTINE, CASH, DEFAULT, PATIENCE_S, RAFT, Rig, steady, trading
from tests.support.market.recordings import Sheet
from tests.support.strategy_models import virtual_models
from tests.support.tiers import sized
from tests.support.virtual.account import HISTORY_BARS
from tests.support.virtual.stand_ins import RUNNING_MACHINE
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

NEVER_S = 1e6
STRATEGY = """\
from tradetui import Strategy, Targets


class Fitted(Strategy):
    fit_history = 20
    refit_every = {every}

    def signals(self, market):
        signals = 1.0 * (market.closes[:, -1] > 90)
        return Targets(signals, sizes=0.1, rebalance=False, stop_loss=0.05, within_bar=[False, True, False, False])
"""
FALLS, DIPS, STAYS, RISES = range(4)
"""The instruments. The first three are bought at once, and the model wants the last one after the refit."""


def wanted(bar: int) -> float:
    """Rise above 90 at bar 0. The rig's first leap would let the orders of the bar before it expire."""
    return steady(bar) - (11 if bar < 0 else 0)


@contextlib.asynccontextmanager
async def refitting(
    folder: Path,
    patch: pytest.MonkeyPatch,
    toggles: str,
    *,
    step: str,
    fits_s: tuple[float, ...],
    every: int = 100,
    falls: bool = False,
) -> AsyncIterator[Rig]:
    """Trade until a refit begins that takes `fits_s`, from the leader on. With `falls`, its first bar hits a stop."""
    bar_s = {"1s": 1, "1h": 3_600}[step]
    refit_bar = 8 if step == "1s" else 3
    period_s = every * bar_s
    RUNNING_MACHINE.get().suspend((0.1 - refit_bar * bar_s - time.time()) % period_s)
    refit_s = time.time() - 0.1 + refit_bar * bar_s
    closes = {
        "AAA": lambda bar: wanted(bar) - (6 if falls and bar >= refit_bar else 0),
        "BBB": wanted,
        "CCC": wanted,
        "DDD": lambda bar: steady(bar) - (9 if bar >= refit_bar else 11),
    }
    strategy = folder / "fitted.py"
    strategy.write_text(STRATEGY.format(every=every), encoding="utf-8")
    watched = ("--inject", "max-stops BBBUSDT 0")  # A stop at the exchange would sell without the swarm.
    async with trading(folder, patch, closes, None, toggles, watched, strategy=str(strategy), step=step) as rig:
        leader = rig.leader
        virtual_models(patch, fit_s=lambda node: fits_s[(node - leader) % 4])
        while time.time() < refit_s:
            await rig.trade_bars()
        # While the feeds connect, an instrument can miss the first step, and is then bought after the others.
        assert sorted(each.instrument for each in rig.all_orders()) == [FALLS, DIPS, STAYS]
        rig.begin_fault()
        yield rig


def assert_undisturbed(rig: Rig) -> None:
    assert {each.leader for each in rig.swarm.client.cycles} == {rig.leader}, rig.summary()
    assert not disagreements(rig.swarm)


def claim(node: Node, state: FitState) -> None:
    node._fits._own_report = lambda step: FitReport(node._trader.models.model_id(step), state)


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT, AUTO, DEFAULT])
@pytest.mark.parametrize("ranks", [(0, 1, 2, 3), (3, 0, 1, 2)], ids=["first", "last"])
@pytest.mark.parametrize("step", ["1s", "1h"])
@pytest.mark.ci_cases(f"1h-last-{BYZANTINE}")
def test_stops_and_flatten_do_not_wait_for_a_long_fit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str, ranks: tuple[int, ...], step: str
) -> None:
    fits_s = tuple(sized(11 + rank, full=60 + 3 * rank) for rank in ranks)

    async def main() -> None:
        checks = PlanChecks(monkeypatch)
        async with refitting(tmp_path, monkeypatch, toggles, step=step, fits_s=fits_s, falls=True) as rig:
            start_s = time.monotonic()
            await asyncio.gather(rig.trade_bars(), until_traded(rig, FALLS))
            await rig.close_bar()  # A long bar without a stop is postponed.
            await asyncio.sleep(1.0)
            rig.account.venue.control.inject("price BBBUSDT 94")
            await until_traded(rig, DIPS)
            await asyncio.gather(flatten(rig.swarm.client, (STAYS,), "a test"), until_traded(rig, STAYS))
            await rig.swarm.client.change_trading(TradingState.ACTIVE, "a test")
            await until_traded(rig, RISES, 80)
            after_fit_s = time.monotonic() - start_s - max(fits_s[0], sorted(fits_s)[2])
            next_close_s = 1.0 if step == "1s" else 0.0  # A short bar is held, so the model first trades the next one.
            assert -0.9 < after_fit_s < 0.9 + next_close_s
            await asyncio.sleep(sized(0.5, full=4.0))
            assert_undisturbed(rig)
            assert all(len(checks.confirmed[each.step]) >= 2 for each in rig.swarm.client.cycles)
            assert not any("no cycle" in text for text in rig.alerts), rig.alerts

    asyncio.run(main())


@pytest.mark.full
def test_a_step_waits_for_half_a_bar_at_most(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with refitting(tmp_path, monkeypatch, BYZANTINE, step="1h", fits_s=(NEVER_S,) * 4) as rig:
            step = await rig.close_bar()
            await asyncio.sleep(120)
            assert not rig.is_settled(step)
            assert not any("no cycle" in text for text in rig.alerts), rig.alerts
            assert any("fit" in text for text in rig.alerts), rig.alerts
            rig.swarm.machine.suspend(1_680)
            await until(lambda: rig.is_settled(step), PROMPT_S, rig.summary)
            assert not rig.orders()
            assert_undisturbed(rig)

    asyncio.run(main())


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT])
@pytest.mark.ci_cases(RAFT)
def test_followers_without_the_model_do_not_sign_its_orders(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    async def main() -> None:
        async with refitting(tmp_path, monkeypatch, toggles, step="1h", fits_s=(0, 0, 4, NEVER_S)) as rig:
            with monkeypatch.context() as patch:
                patch.setattr(rig.nodes[rig.leader]._fits, "_outlook", lambda step: Outlook.READY)
                await rig.close_bar()
                await asyncio.sleep(2.0)
            assert not rig.orders()
            await until_traded(rig, RISES)

    asyncio.run(main())


@pytest.mark.parametrize("step", ["1s", "1h"])
@pytest.mark.full
def test_a_follower_that_reports_a_model_but_signs_nothing_holds_up_no_stop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    async def main() -> None:
        fits_s = (0, 0, 0, NEVER_S)
        async with refitting(tmp_path, monkeypatch, BYZANTINE, step=step, fits_s=fits_s, falls=True) as rig:
            rig.nodes[(rig.leader + 1) % 4]._opinions.deliver = lambda *arguments, **keywords: None
            await rig.close_bar()
            await until_traded(rig, FALLS)
            assert [each.instrument for each in rig.orders()] == [FALLS]
            assert_undisturbed(rig)

    asyncio.run(main())


@pytest.mark.parametrize(("step", "every"), [("1h", 100), ("1s", 100), ("1s", 10)])
@pytest.mark.full
def test_a_leader_that_claims_a_late_fit_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str, every: int
) -> None:
    async def main() -> None:
        async with refitting(tmp_path, monkeypatch, BYZANTINE, step=step, fits_s=(1, 1, 1, 1), every=every) as rig:
            leader = rig.nodes[rig.leader]
            claim(leader, FitState.FITTING)
            leader._fits._resign_if_behind = lambda: None
            await rig.close_bar()
            await until_traded(rig, RISES, GRACE_S + PATIENCE_S)
            assert rig.leader != rig.first_leader

    asyncio.run(main())


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT, DEFAULT])
@pytest.mark.full
def test_a_model_trades_like_a_backtest_of_the_same_bars_through_a_killed_leader_and_a_restart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    bars = 11
    walks = random_walks(HISTORY_BARS + 300, 3)
    strategy = write_forecaster(tmp_path, every=3)

    def walk(at: int) -> Callable[[int], float]:
        return lambda bar: walks[HISTORY_BARS + bar, at]

    async def trade() -> tuple[float, list[tuple[int, int, int]]]:
        # The first fit outlasts the rig's first leap, so trading begins at bar 0.
        virtual_models(monkeypatch, fit_s=lambda node: 2.0 + 0.2 * node)
        checks = PlanChecks(monkeypatch)
        closes = {"AAA": walk(0), "BBB": walk(1), "CCC": walk(2)}
        async with trading(tmp_path, monkeypatch, closes, None, toggles, strategy=strategy) as rig:
            await rig.trade_bars(2)
            rig.swarm.kill(f"node-{rig.leader}")
            await rig.trade_bars(4)
            assert not disagreements(rig.swarm)
            await rig.account.stop(rig.swarm)
            rig.follow(await rig.account.resume(rig.swarm.session))
            await rig.trade_bars(3)
            assert not disagreements(rig.swarm)
            assert all(len(checks.confirmed[rig.first_step + bar]) >= 2 for bar in range(bars))
            close_s = rig.close_s(0)
            orders = [(int(each.time_s - close_s) // 3_600, each.instrument, each.side) for each in rig.all_orders()]
            return close_s, sorted(orders)

    first_close_s, found = asyncio.run(trade())
    rows = [
        [datetime.fromtimestamp(first_close_s + 3_600 * bar, UTC).isoformat(), *closes]
        for bar, closes in enumerate(walks.tolist(), -HISTORY_BARS)
    ]
    data = Sheet(["time", "AAA", "BBB", "CCC"], rows).write(tmp_path / "same.csv")
    backtester = Backtester(load_settings(data=str(data), strategy=strategy, starting_cash=CASH), FillRule.CLOSE)
    orders = backtester.run(Period(HISTORY_BARS, HISTORY_BARS + bars + 1)).orders[["step", "instrument", "side"]]
    assert len(found) > bars
    assert found == sorted(each for each in orders.tolist() if each[0] < bars)


@pytest.mark.full
def test_a_leader_whose_fits_always_end_last_stays(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with refitting(tmp_path, monkeypatch, BYZANTINE, step="1s", fits_s=(8, 1, 1, 1), every=10) as rig:
            await asyncio.sleep(2 * GRACE_S)
            assert [each.instrument for each in rig.orders()] == [RISES]
            assert_undisturbed(rig)

    asyncio.run(main())


@pytest.mark.full
def test_a_postponed_order_does_not_chase_the_price_and_is_repeated_at_the_next_close(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        async with refitting(tmp_path, monkeypatch, BYZANTINE, step="1h", fits_s=(20,) * 4) as rig:
            step = await rig.close_bar()
            await asyncio.sleep(1.0)
            rig.account.venue.control.inject("price DDDUSDT 93")
            await rig.swarm.told("priced from that close, so they may not fill")
            await until(lambda: rig.is_settled(step), PROMPT_S, rig.summary)
            assert not rig.orders()  # The gateway denies a price that is so far from the venue's quote.
            await rig.trade_bars()
            await until_traded(rig, RISES)

    asyncio.run(main())
