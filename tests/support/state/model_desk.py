"""One node's trader with fitted strategies, without a swarm."""

from __future__ import annotations

import contextlib
import textwrap
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from core.market.events import MarketData
from core.market.live.live_bars import LiveBars
from core.model.node_status import FitStatus, StrategyStatus
from core.session.settings import Settings
from core.session.strategy_source import strategy_source
from core.strategy.computation import Computation
from core.strategy.trader import Trader
from tests.support.state.trader import DATA, consult_at, state_of

HEAD = """\
import atexit, ctypes, multiprocessing, os, time
import numpy as np
from tradetui import Strategy, Targets, parameter, switch
class Model(Strategy):
    fit_history = 30
    refit_every = 10
    signals = lambda self, market: np.ones(len(market))
"""


def model(body: str = "") -> str:
    """Return the code of a fitted strategy. The lines of `body` are numbered from 8."""
    return HEAD + textwrap.indent(textwrap.dedent(body).strip(), "    ") + "\n"


def live_data() -> MarketData:
    """Return the shipped stocks as a live market of one-minute bars."""
    closes = DATA.events.closes(0, DATA.layout.steps_total)
    table = np.stack([closes, closes + 2, closes, closes + 1, closes % 7], axis=2)
    times_ns = 60 * 10**9 * np.arange(1, len(closes) + 1)
    spec = replace(DATA.spec, step_ms=60_000)
    return replace(DATA, spec=spec, ts_ns=times_ns, events=LiveBars(table))


class ModelDesk:
    def __init__(self, folder: Path, codes: tuple[str, ...], data: MarketData, settings: Settings) -> None:
        files = [folder / f"model{at or ''}.py" for at in range(len(codes))]
        for file, code in zip(files, codes, strict=True):
            file.write_text(code, encoding="utf-8")
        self.events: list[str] = []
        self.state = state_of(len(data.spec.symbols))
        self.trader = Trader(
            settings=settings,
            data=data,
            state=self.state,
            folder=folder,
            event=lambda _, text: self.events.append(text),
            strategies=[strategy_source(str(file)) for file in files],
        )

        async def oldest_bars(stop: int, count: int, on_problem: object) -> MarketData:
            return replace(data, events=LiveBars(data.events.table(0, count)))

        self.trader.live.window = oldest_bars

    @property
    def status(self) -> StrategyStatus:
        return self.trader.strategies[0]

    @property
    def fit(self) -> FitStatus:
        assert self.status.fit is not None
        return self.status.fit

    async def consult(self, step: int, *, held: bool = False) -> Computation:
        await consult_at(self.trader, step, held=held)
        return self.trader.computation

    async def fit_and_consult(self, step: int) -> Computation:
        await self.trader.models.wait(step)
        return await self.consult(step)


@contextlib.asynccontextmanager
async def model_desk(folder: Path, *codes: str, data: MarketData = DATA, **settings: Any) -> AsyncIterator[ModelDesk]:
    desk = ModelDesk(folder, codes, data, Settings(pattern_count=1, **settings))
    try:
        await desk.trader.start()
        yield desk
    finally:
        await desk.trader.stop()
        desk.trader.close()
