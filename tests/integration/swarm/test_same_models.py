"""A real swarm that refits a model sends the backtest's orders, through a killed leader and a restart."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from core.model.verification import Verification, refused_leader
from core.session.store import Session
from tests.support.paths import REPOSITORY
from tests.support.processes.books import check_books
from tests.support.processes.same_orders import backtest_orders, venue_orders
from tests.support.processes.swarm import RunningSwarm, running_session, running_swarm
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.full, pytest.mark.timeout(1_200)]

REFIT_EVERY = 15
STEPS = 5 * REFIT_EVERY
WAIT_S = 300

REGRESSION = """\
import numpy as np
from tradetui import Strategy, Targets
{model}

class Regression(Strategy):
    fit_history = 300
    refit_every = {refit_every}

    def start(self, market):
        samples = np.lib.stride_tricks.sliding_window_view(np.diff(np.log(market.closes)), 6, axis=1).reshape(-1, 6)
        self.predict = fitted(samples[:, :5], samples[:, 5])

    def signals(self, market):
        forecasts = self.predict(np.diff(np.log(market.closes[:, -6:])))
        return Targets(np.tanh(300 * forecasts), sizes=0.04)
"""
MODELS = {
    "numpy": """
def fitted(features, outcomes):
    hidden = np.random.normal(0, 30, (5, 16))
    weights = np.linalg.lstsq(np.tanh(features @ hidden), outcomes[:, None], rcond=None)[0]
    return lambda rows: np.tanh(rows @ hidden) @ weights
""",
    "sklearn": """
from sklearn.ensemble import RandomForestRegressor

def fitted(features, outcomes):
    return RandomForestRegressor(10, max_depth=6).fit(features, outcomes).predict
""",
    "lightgbm": """
import lightgbm

def fitted(features, outcomes):
    options = dict(bagging_fraction=0.5, bagging_freq=1, seed=np.random.randint(1000), num_threads=1, verbose=-1)
    return lightgbm.train(options, lightgbm.Dataset(features, outcomes), 30).predict
""",
}
"""Each model draws from a global generator that it does not seed."""
PEER = [pytest.mark.prove, pytest.mark.peers]


def strategy_text(library: str) -> str:
    if library in MODELS:
        return REGRESSION.format(model=MODELS[library], refit_every=REFIT_EVERY)
    example = (REPOSITORY / "docs/examples/forecaster.py").read_text(encoding="utf-8")
    assert "refit_every = 250" in example
    return example.replace("refit_every = 250", f"refit_every = {REFIT_EVERY}")


async def check_verification(swarm: RunningSwarm) -> None:
    """Check that all nodes compare plans, and that none has reported a plan that differs from its own."""

    def standings() -> list[Verification | None]:
        return [node.verification if node.reachable else None for node in swarm.snapshot().nodes]

    await until(lambda: None not in standings(), WAIT_S, "every node has loaded the strategy")
    assert standings() == [Verification.PLANS] * 4
    for event in swarm.snapshot().events:
        assert refused_leader(event.text) is None
        assert "only the limits" not in event.text
        assert "plan differs" not in event.text


def most_fits(swarm: RunningSwarm) -> int:
    return max(each.fit.fits for node in swarm.snapshot().nodes for each in node.strategies if each.fit)


async def trade(folder: Path, settings: dict[str, Any], toggles: str) -> Session:
    async with running_swarm(folder, toggles=toggles, cycles=STEPS, pace="1/s", **settings) as swarm:
        await swarm.cycles(3, WAIT_S)
        before = swarm.client.cycles[-1]
        swarm.kill(f"node-{before.leader}")
        await swarm.cycles(REFIT_EVERY, WAIT_S)
        assert swarm.client.cycles[-1].term != before.term
        await check_verification(swarm)
        refits = most_fits(swarm) - 1
        assert swarm.last_cycle < STEPS - REFIT_EVERY, "restarted too late"
    async with running_session(swarm.session) as swarm:
        await until(lambda: swarm.last_cycle >= STEPS, WAIT_S, "the last step")
        await swarm.rest()
        await check_verification(swarm)
        refits += most_fits(swarm) - 1
    assert refits >= 3
    return swarm.session


@pytest.mark.parametrize(
    "library", ["numpy", *(pytest.param(name, marks=PEER) for name in ("sklearn", "lightgbm", "torch"))]
)
def test_a_refitted_model_trades_like_its_backtest(tmp_path: Path, library: str) -> None:
    pytest.importorskip(library, reason="make prove-peers installs it")
    strategy = tmp_path / "model.py"
    strategy.write_text(strategy_text(library), encoding="utf-8")
    settings = {"strategy": str(strategy), "account": "margin"}
    expected = backtest_orders(settings, STEPS, has_stops=False)
    assert len({step for step, *_ in expected}) > STEPS * 0.9

    # In Byzantine mode, every order needs the followers' own plans. The example's switch is off in the backtest.
    toggles = "optimised,m=bft,t" if library == "torch" else "optimised,m=bft"
    session = asyncio.run(trade(tmp_path, settings, toggles))
    check_books(session)
    assert venue_orders(session) == expected
