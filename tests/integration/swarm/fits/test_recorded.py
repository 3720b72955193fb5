"""On a recording, each step waits for its model, so a fitted strategy sends the orders of its backtest."""

from __future__ import annotations

import asyncio
import datetime
from pathlib import Path
from typing import Any

import pytest

from core.node.fits.coordinator import RESIGN_LAG_S
from core.node.leader.coordination import Coordinator
from core.observe.client.flatten import flatten
from core.session.store import Session
from tests.support.agreement.checks import PlanChecks
from tests.support.agreement.fits import disagreements, random_walks, write_forecaster
from tests.support.agreement.rig import AUTO, BYZANTINE, DEFAULT, RAFT
from tests.support.market.recordings import Sheet
from tests.support.processes.books import check_books
from tests.support.processes.same_orders import backtest_orders, venue_orders
from tests.support.processes.swarm import RunningSwarm, running_session, running_swarm
from tests.support.strategy_models import virtual_models
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

EVERY = 5
STEPS = 4 * EVERY
MODES = [BYZANTINE, RAFT, AUTO, DEFAULT]


def written(folder: Path, ending: str = "") -> dict[str, Any]:
    first = datetime.date(2020, 1, 1)
    rows = [[first + datetime.timedelta(day), *closes] for day, closes in enumerate(random_walks(400, 4).tolist())]
    data = Sheet(["date", "AA", "BB", "CC", "DD"], rows).write(folder / "walks.csv")
    return {"data": str(data), "account": "margin", "strategy": write_forecaster(folder, every=EVERY, ending=ending)}


async def until_fit(swarm: RunningSwarm, after_cycle: int) -> None:
    def is_waiting() -> bool:
        waits = any(node.awaits_fit for node in swarm.snapshot().nodes if node.reachable)
        return swarm.last_cycle >= after_cycle and waits

    await until(is_waiting, what="the wait for a fit")


async def until_last_step(swarm: RunningSwarm, steps: int = STEPS) -> None:
    await until(lambda: swarm.last_cycle >= steps, 300, "the last step")
    await swarm.rest()


@pytest.mark.parametrize("toggles", MODES)
@pytest.mark.ci_cases(AUTO)
def test_a_model_trades_like_its_backtest_through_a_killed_leader_and_a_restart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    settings = written(tmp_path)
    expected = backtest_orders(settings, STEPS, has_stops=False)
    assert len(expected) > STEPS

    async def trade() -> Session:
        virtual_models(monkeypatch, fit_s=lambda node: 0.8 + 0.2 * node)
        checks = PlanChecks(monkeypatch)
        async with running_swarm(tmp_path, toggles=toggles, cycles=STEPS, pace="5/s", **settings) as swarm:
            await swarm.cycles(2)
            swarm.kill(f"node-{await swarm.leader()}")
            await until_fit(swarm, after_cycle=2 * EVERY)
            assert not disagreements(swarm)
        async with running_session(swarm.session) as swarm:
            await until_last_step(swarm)
            assert not disagreements(swarm)
        assert all(len(checks.confirmed[step]) >= 2 for step in range(STEPS)), checks.confirmed
        return swarm.session

    session = asyncio.run(trade())
    check_books(session)
    assert venue_orders(session) == expected


@pytest.mark.parametrize(("toggles", "leader_s"), [(BYZANTINE, 100.0), (RAFT, 80.0)])
@pytest.mark.full
def test_a_long_fit_causes_no_election_no_hang_and_no_slow_cycle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str, leader_s: float
) -> None:
    settings = written(tmp_path)
    steps = EVERY + 1

    async def trade() -> Session:
        models = virtual_models(monkeypatch)
        async with running_swarm(tmp_path, toggles=toggles, cycles=steps, pace="1/s", **settings) as swarm:
            leader = await swarm.leader()
            models.fit_s = lambda node: leader_s if node == leader else 90.0 + node
            await until_fit(swarm, after_cycle=1)
            await until_last_step(swarm, steps)
            assert len({each.term for each in swarm.client.cycles}) == 1
            assert max(each.wall_ms + each.late_ms for each in swarm.client.cycles) < 1_000
            assert not swarm.snapshot().hangs
            assert not disagreements(swarm)
        return swarm.session

    assert venue_orders(asyncio.run(trade())) == backtest_orders(settings, steps, has_stops=False)


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT])
@pytest.mark.full
def test_a_leader_whose_fit_never_ends_hands_over(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    settings = written(tmp_path)

    async def trade() -> Session:
        models = virtual_models(monkeypatch)
        async with running_swarm(tmp_path, toggles=toggles, cycles=STEPS, pace="5/s", **settings) as swarm:
            leader = await swarm.leader()
            models.fit_s = lambda node: 1e6 if node == leader else 0.0
            await asyncio.wait_for(until_last_step(swarm), RESIGN_LAG_S + 10)
            await swarm.told("resigning as leader: its fit is still running")
        return swarm.session

    assert venue_orders(asyncio.run(trade())) == backtest_orders(settings, STEPS, has_stops=False)


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT])
@pytest.mark.full
def test_a_leader_whose_fit_fails_hands_over(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str) -> None:
    settings = written(tmp_path, "import sys; assert getattr(sys, 'failing_node', None) not in sys.argv")

    async def trade() -> Session:
        async with running_swarm(tmp_path, toggles=toggles, cycles=EVERY, pace="2/s", **settings) as swarm:
            monkeypatch.setattr("sys.failing_node", f"node-{await swarm.leader()}", raising=False)
            await until_last_step(swarm, EVERY)
            await swarm.told("resigning as leader: its fit has failed")
        return swarm.session

    assert venue_orders(asyncio.run(trade())) == backtest_orders(settings, EVERY, has_stops=False)


@pytest.mark.full
def test_two_nodes_that_cannot_load_the_strategy_still_verify_held_plans(tmp_path: Path) -> None:
    settings = written(tmp_path)
    with open(settings["strategy"], "a", encoding="utf-8") as file:
        file.write("import sys\nassert {'node-2', 'node-3'}.isdisjoint(sys.argv)\n")

    async def trade() -> Session:
        async with running_swarm(tmp_path, toggles=BYZANTINE, pace="10/s", **settings) as swarm:
            await swarm.cycles(2 * EVERY, timeout_s=10)
        return swarm.session

    assert not venue_orders(asyncio.run(trade()))


@pytest.mark.full
def test_a_node_that_catches_up_from_a_snapshot_verifies_the_plans_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        checks = PlanChecks(monkeypatch)
        flags = {"toggles": RAFT, "pace": "10/s", "checkpoint_interval_entries": 16, **written(tmp_path)}
        async with virtual_swarm(tmp_path, **flags) as swarm:
            name = f"node-{(await swarm.leader() + 1) % 4}"
            with swarm.cut(name):
                await swarm.cycles(3 * STEPS)
            await swarm.told("restored from the snapshot")
            await until(lambda: name in checks.confirmed[swarm.last_cycle - 1], 5, "a verified plan")
            assert not disagreements(swarm)

    asyncio.run(main())


@pytest.mark.parametrize("toggles", MODES)
@pytest.mark.ci_cases(BYZANTINE)
def test_commands_work_while_a_step_waits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str) -> None:
    def held_lots(session: Session) -> int:
        return sum(side * filled for _, _, side, _, _, filled, *_ in venue_orders(session))

    async def main() -> None:
        models = virtual_models(monkeypatch)
        async with running_swarm(tmp_path, toggles=toggles, pace="10/s", **written(tmp_path)) as swarm:
            models.fit_s = lambda node: 1e6
            await until_fit(swarm, after_cycle=1)
            async with asyncio.timeout(5):
                await swarm.client.press("b")
                assert held_lots(swarm.session) > 0
                cycles = swarm.snapshot().cycles_total
                await flatten(swarm.client, (0, 1, 2, 3), "a test")
                await until(lambda: held_lots(swarm.session) == 0, what="the sales")
                await swarm.rest()
            assert swarm.snapshot().cycles_total == cycles + 1
            assert not disagreements(swarm)

    asyncio.run(main())


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT])
@pytest.mark.ci_cases(RAFT)
@pytest.mark.swarm
def test_a_failed_fit_holds_until_the_next_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str) -> None:
    second_fits_closes = random_walks(400, 4)[280 : 280 + EVERY, 0].tolist()
    settings = written(tmp_path, f"assert round(market.closes[0, -1], 2) not in {second_fits_closes}")

    async def trade() -> Session:
        virtual_models(monkeypatch, fit_s=lambda node: 0.1 * node)
        async with running_swarm(tmp_path, toggles=toggles, cycles=3 * EVERY, **settings) as swarm:
            await until_last_step(swarm, 3 * EVERY)
            assert not disagreements(swarm)
        return swarm.session

    steps = {step for step, *_ in venue_orders(asyncio.run(trade()))}
    assert steps.isdisjoint(range(3, 3 + EVERY)), steps
    assert min(steps) < 3
    assert max(steps) >= 3 + EVERY


NOT_FITTED = """\
import numpy as np
from tradetui import Strategy
class Momentum(Strategy):
    def signals(self, market):
        return np.sign(market.closes[:, -1] - market.closes[:, -2])
"""


@pytest.mark.parametrize(("decided", "is_fitted"), [(1, True), (3, True), (3, False), (0, False)])
@pytest.mark.ci_cases("0-False")
def test_a_stop_in_the_middle_of_a_step_leaves_no_order_to_expire(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, decided: int, is_fitted: bool
) -> None:
    settings = written(tmp_path)
    if not is_fitted:
        Path(settings["strategy"]).write_text(NOT_FITTED, encoding="utf-8")
    steps = EVERY + 1
    expected = backtest_orders(settings, steps, has_stops=False)
    last_step = max(step for step, instrument, *_ in expected if instrument == 0 and step < EVERY)
    decide = Coordinator._decide
    is_partly_decided = False

    async def decide_slowly(self: Coordinator, step: int, rows: Any, *arguments: Any, **keywords: Any) -> Any:
        nonlocal is_partly_decided
        if step == last_step and rows["instrument"][0] == decided:
            is_partly_decided = True
            await asyncio.sleep(1.0)
        return await decide(self, step, rows, *arguments, **keywords)

    async def trade() -> Session:
        monkeypatch.setattr(Coordinator, "_decide", decide_slowly)
        async with running_swarm(tmp_path, toggles=DEFAULT, cycles=steps, pace="2/s", **settings) as swarm:
            await until(lambda: is_partly_decided, what="a partly decided step")
        assert venue_orders(swarm.session) == [each for each in expected if each[0] <= last_step]
        virtual_models(monkeypatch, fit_s=lambda node: 12.0)
        await asyncio.sleep(0 if is_fitted else 12)
        async with running_session(swarm.session) as swarm:
            await until_last_step(swarm, steps)
        return swarm.session

    assert venue_orders(asyncio.run(trade())) == expected


@pytest.mark.parametrize(
    ("every", "flags"),
    [
        (1, {"toggles": AUTO}),
        (1, {"toggles": BYZANTINE}),
    ],
)
@pytest.mark.full
def test_a_leader_whose_fits_always_end_last_stays_and_sends_the_backtests_orders(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, every: int, flags: dict[str, Any]
) -> None:
    settings = written(tmp_path) | {"strategy": write_forecaster(tmp_path, every=every)}

    async def trade() -> Session:
        async with running_swarm(tmp_path, cycles=STEPS, pace="5/s", **flags, **settings) as swarm:
            leader = await swarm.leader()
            virtual_models(monkeypatch, fit_s=lambda node: 3.0 if node == leader else 0.1 * node)
            await until_last_step(swarm)
            assert not disagreements(swarm)
        return swarm.session

    assert venue_orders(asyncio.run(trade())) == backtest_orders(settings, STEPS, has_stops=False)


PLAIN = """\
import numpy as np
from tradetui import Strategy


class Plain(Strategy):
    def signals(self, market):
        return 1.0 * (market.closes[:, -1] > market.closes[:, -3])
"""
MEANS = """\
import numpy as np
from tradetui import Strategy, parameter


class Means(Strategy):
    fit_history = 60
    refit_every = 5
    agents = {agents}
    bars = parameter(3)

    def start(self, market):
        self.mean = market.closes[:, -self.bars :].mean(axis=1)

    def signals(self, market):
        signals = (market.closes[:, -1] > self.mean) * 3 / self.bars
        return np.stack([signals, signals], axis=1) if self.agents else signals
"""


@pytest.mark.parametrize("kind", ["several", "agents", "parameter"])
@pytest.mark.full
def test_the_orders_do_not_depend_on_when_the_fits_end(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    means = tmp_path / "means.py"
    means.write_text(MEANS.format(agents=("a", "b") if kind == "agents" else ()), encoding="utf-8")
    plain = tmp_path / "plain.py"
    plain.write_text(PLAIN, encoding="utf-8")
    settings = written(tmp_path) | {"strategy": f"{plain},{means}" if kind == "several" else str(means)}

    async def trade(folder: Path, delay_s: float) -> Session:
        folder.mkdir()
        virtual_models(monkeypatch, fit_s=lambda node: delay_s * (1 + node))
        async with running_swarm(folder, toggles=BYZANTINE, cycles=2, **settings) as swarm:
            await until(lambda: swarm.last_cycle == 2, what="two steps")
            if kind == "parameter":
                await swarm.client.change_parameters({"bars": 6})
            await swarm.client.trade_on(STEPS)
            if kind == "parameter" and delay_s:
                await swarm.cycles(EVERY)
                swarm.kill(f"node-{(await swarm.leader() + 1) % 4}")
            await until_last_step(swarm)
            assert not disagreements(swarm)
        return swarm.session

    prompt = venue_orders(asyncio.run(trade(tmp_path / "prompt", 0.0)))
    assert len(prompt) > EVERY
    assert venue_orders(asyncio.run(trade(tmp_path / "late", 0.5))) == prompt
