"""A backtest's warnings about a strategy that is too slow for a swarm. The strategies sleep on a virtual clock."""

from __future__ import annotations

import sys
import time
from pathlib import Path

import pytest

from core.public.tradetui import backtest
from tests.support.market.backtests import day, write_walk
from tests.support.state.own_strategy import write_strategy

HEAD = """\
import time
from tradetui import Strategy
class Base(Strategy):
    history = 30
    def all_signals(self, market):
        return market.closes > 0
class Mine(Base):
"""
SLOW = "def signals(self, market):\n    time.pass_s(2 * (market.step in (3, 5)))\n    return [1]\n"


@pytest.fixture(autouse=True)
def virtual_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    passed_s: list[int] = []
    monkeypatch.setattr(time, "pass_s", passed_s.append, raising=False)
    monkeypatch.setattr(time, "perf_counter", lambda: sum(passed_s))
    monkeypatch.setattr(time, "perf_counter_ns", lambda: sum(passed_s) * 10**9)
    monkeypatch.setattr("core.commands.backtest.time_limits.run_queue_s", lambda _: 0.0)


def warnings_of(folder: Path, body: str, limit_ms: int = 1_000) -> str:
    strategy = f"{write_strategy(folder, body, HEAD)}:Mine"
    result = backtest(strategy, write_walk(folder / "a.csv", 40), strategy_time_max_ms=limit_ms)
    return "\n".join(each for each in result["warnings"] if " took " in each)


@pytest.mark.parametrize(
    ("body", "warning"),
    [
        (SLOW, f"in 2 calls of signals(), first at {day(33)}, and took up to 2 s"),
        (f"needs = ('news',)\n{SLOW}", "strategy_time_max_ms, or train in start() and set `refit_every`"),
        ("def all_signals(self, market):\n    time.pass_s(2)\n    return market.closes > 0", "time limit of 1 s"),
        ("time.pass_s(41)", "took 41.0 s"),
        ("def start(self, market):\n    time.pass_s(121)", "time limit of 120 s; set `fit_history`"),
        ("fit_history = 30\ndef start(self, market):\n    time.pass_s(90_000)", "a bar lasts 86400 s"),
    ],
)
def test_what_a_swarm_would_stop_gets_a_warning(tmp_path: Path, body: str, warning: str) -> None:
    assert warning in warnings_of(tmp_path, body)


def test_a_higher_limit_and_a_fit_are_remedies(tmp_path: Path) -> None:
    assert not warnings_of(tmp_path, f"{SLOW}fit_history = 30\ndef start(self, market):\n    time.pass_s(121)", 2_000)


@pytest.mark.parametrize("own_s", [0, 2])
def test_only_importing_and_compiling_are_excused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, own_s: int) -> None:
    (tmp_path / "slow_import.py").write_text("import time\ntime.pass_s(5)\n", encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    body = f"""
        def signals(self, market):
            import slow_import
            from numba.core.compiler_lock import global_compiler_lock
            with global_compiler_lock:
                time.pass_s(5)
            time.pass_s({own_s})
            return [1]
    """
    warning = warnings_of(tmp_path, body)
    del sys.modules["slow_import"]
    assert "took up to 2 s" in warning if own_s else not warning
