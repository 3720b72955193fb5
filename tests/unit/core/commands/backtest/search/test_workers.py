"""A search's workers: when they start, that they find what one process finds, and what happens if they die."""

from __future__ import annotations

import os
import time
from contextlib import closing
from pathlib import Path

import numpy as np
import psutil
import pytest

from core.commands.backtest.engine import Backtester
from core.commands.backtest.grid import search
from core.commands.backtest.outcome import FillRule
from core.commands.backtest.search import workers
from core.commands.backtest.search.trials import Task, Trials
from core.session.settings import ConfigError, load_settings
from core.strategy.api import Market, Strategy, Targets, parameter
from tests.support.market.backtests import write_walk
from tests.support.processes.dask_cluster import dask_cluster

pytestmark = pytest.mark.slow
GRID = {"share": [0.4, 0.5, 0.6]}


def backtester(folder: Path, in_worker: str = "", *, waits: bool = False) -> Backtester:
    """Return a notebook's strategy that draws random numbers. With `waits`, only a worker can begin the search."""
    searcher = os.getpid()
    sign = folder / "worker"

    class Drawing(Strategy):
        history = 30
        share = parameter(0.5)

        def start(self, market: Market) -> None:
            if os.getpid() != searcher:
                sign.touch()
            while waits and not sign.exists():
                time.sleep(0.01)

        def signals(self, market: Market) -> Targets:
            if os.getpid() != searcher and in_worker:
                return Targets([-1.0]) if in_worker == "sells short" else os._exit(1)
            time.sleep(0.001)  # lets another thread draw
            return Targets([np.random.random() < self.share], sizes=0.5)

    return Backtester(load_settings(data=write_walk(folder / "a.csv", 80)), FillRule.NEXT_OPEN, Drawing)


def test_workers_join_a_long_search_and_find_the_same(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(workers, "processes_that_fit", lambda: 2)
    monkeypatch.setattr(workers, "START_S", 0.1)
    monkeypatch.setattr(workers, "WORK_MIN_S", 0.3)
    waiting = backtester(tmp_path, waits=True)
    children = set(psutil.Process().children())
    found = search(waiting, waiting.period(), GRID)[1]
    assert set(psutil.Process().children()) <= children
    assert found == search(waiting, waiting.period(), GRID, processes=1)[1]


def test_no_worker_starts_for_a_short_search(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(workers, "processes_that_fit", lambda: 2)
    monkeypatch.setattr(workers, "WORK_MIN_S", 1e6)
    quick = backtester(tmp_path)
    with closing(workers.LocalWorkers(Trials(quick, quick.period()), None)) as local:
        assert len(dict(local.results([Task([{}], is_estimate=False)] * 3))) == 3
    assert not (tmp_path / "worker").exists()


@pytest.mark.parametrize(
    ("in_worker", "message"), [("sells short", "sells A short"), ("dies", "3 workers died")], ids=["error", "death"]
)
@pytest.mark.ci_cases("error")
def test_a_problem_in_a_worker_ends_the_search(tmp_path: Path, in_worker: str, message: str) -> None:
    failing = backtester(tmp_path, in_worker, waits=True)
    with pytest.raises(ConfigError, match=message):
        search(failing, failing.period(), GRID, processes=2)


@pytest.mark.swarm  # It waits for other processes in real time, so it must not run at idle priority.
def test_a_dask_worker_with_threads_finds_the_same_without_the_data_file(tmp_path: Path) -> None:
    drawing = backtester(tmp_path)
    (tmp_path / "a.csv").unlink()
    with dask_cluster(tmp_path, environments=[{}], threads=2) as (address, (worker,)):
        found = search(drawing, drawing.period(), GRID, scheduler=address)[1]
        assert psutil.wait_procs(psutil.Process(worker.pid).children(), timeout=60)[1] == []
    assert found == search(drawing, drawing.period(), GRID, processes=1)[1]
