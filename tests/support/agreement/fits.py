"""Strategies with fitted models, and what the tests of their swarms have in common."""

from __future__ import annotations

from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from tests.support.agreement.rig import Rig
from tests.support.processes.swarm import RunningSwarm
from tests.support.waiting import until

PROMPT_S = 5.0
FORECASTER = """\
import numpy as np
from tradetui import Strategy, Targets


class Forecaster(Strategy):
    fit_history = 60
    refit_every = {every}

    def start(self, market):
        returns = 50 * np.diff(np.log(market.closes))
        rows = np.lib.stride_tricks.sliding_window_view(returns, 5, axis=1).reshape(-1, 5)
        self.hidden = np.random.normal(size=(4, 12))
        self.output = np.linalg.lstsq(np.tanh(rows[:, :4] @ self.hidden), rows[:, 4], rcond=None)[0]
        {ending}

    def signals(self, market):
        returns = 50 * np.diff(np.log(market.closes[:, -5:]))
        forecast = np.tanh(returns @ self.hidden) @ self.output
        return Targets(1.0 * (forecast > 0), sizes=0.1, rebalance=False)
"""
"""A regression on random features that the strategy does not seed."""
_TROUBLE = ("plan differs", "checks only the limits", "refusing the plan", "voting to replace", "resigning as leader")


def write_forecaster(folder: Path, *, every: int, ending: str = "") -> str:
    """Write `FORECASTER` with `ending` as the last statement of its fit, and return the path."""
    file = folder / "forecaster.py"
    file.write_text(FORECASTER.format(every=every, ending=ending), encoding="utf-8")
    return str(file)


def random_walks(bars: int, instruments: int) -> NDArray[np.float64]:
    steps = np.random.default_rng(1).normal(0, 0.01, (bars, instruments))
    return (100 * np.exp(np.cumsum(steps, axis=0))).round(2)


async def until_traded(rig: Rig, instrument: int, timeout_s: float = PROMPT_S) -> None:
    def is_filled() -> bool:
        return any(each.instrument == instrument and each.fills for each in rig.orders())

    await until(is_filled, timeout_s, lambda: rig.summary(f"a fill of instrument {instrument}"), every_s=0.25)


def disagreements(swarm: RunningSwarm) -> list[str]:
    """Return the events in which a node doubts its own plan, or the leader."""
    return [text for text in swarm.events() if any(words in text for words in _TROUBLE)]
