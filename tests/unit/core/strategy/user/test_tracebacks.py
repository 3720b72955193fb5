"""The traceback of a strategy's exception in a node's log and in a notebook."""

from __future__ import annotations

import pickle
import traceback
from pathlib import Path
from typing import Any

import pytest

from core.commands.backtest.engine import Backtester
from core.commands.backtest.outcome import FillRule
from core.commands.backtest.period import Period
from core.commands.backtest.search.trials import Task, Trials
from core.public.tradetui import backtest
from core.session.settings import load_settings
from tests.support.market.backtests import write_walk
from tests.support.state.own_strategy import THREE, run_strategy, write_strategy

HEAD = """\
from tradetui import Strategy, parameter
def innermost(step):
    raise KeyError(step)
class Mine(Strategy):
    size = parameter(1)
"""
FRAME = 'mine.py", line 3, in innermost'


def failing(folder: Path, method: str, attribute: str = "") -> Path:
    return write_strategy(folder, f"{attribute}\ndef {method}(self, market):\n    innermost(market.step)\n", HEAD)


@pytest.mark.parametrize("method", ["start", "signals"])
def test_a_node_logs_a_traceback_once(tmp_path: Path, capsys: pytest.CaptureFixture[str], method: str) -> None:
    run_strategy(failing(tmp_path, method), [THREE] * 12)
    log = capsys.readouterr().err
    assert log.count(FRAME) == 1
    assert ("has now been raised 10 times" in log) == (method == "signals")
    assert "runner.py" not in log


@pytest.mark.parametrize(
    ("method", "attribute", "options"),
    [
        ("unused", "innermost(0)", {}),
        ("start", "", {}),
        ("start", "fit_history = 30", {}),
        ("signals", "", {}),
        ("signals", "agents = ('a', 'b')", {}),
        ("all_signals", "", {}),
        ("signals", "", {"grid": "size=1/2", "processes": 1}),
    ],
)
def test_a_notebook_gets_the_traceback(tmp_path: Path, method: str, attribute: str, options: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match="KeyError") as raised:
        backtest(failing(tmp_path, method, attribute), write_walk(tmp_path / "a.csv"), **options)
    assert FRAME in "".join(traceback.format_exception(raised.value))


def test_a_worker_returns_the_traceback(tmp_path: Path) -> None:
    settings = load_settings(strategy=failing(tmp_path, "signals"), data=write_walk(tmp_path / "a.csv"))
    (trial,) = Trials(Backtester(settings, FillRule.CLOSE), Period(100, 110)).run(Task([{}], is_estimate=False))
    assert FRAME in pickle.loads(pickle.dumps(trial)).traceback
