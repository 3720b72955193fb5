"""What happens in a slow strategy's own thread: compiling, and being profiled."""

from __future__ import annotations

import asyncio
import sys
import time
from pathlib import Path

import pytest
import uvloop

from core.model.toggles import BASELINE
from core.runtime.strategy_source import strategy_source
from core.strategy.api import Market
from core.strategy.guarded import GuardedStrategy, Question
from core.tracing.sampling import profile_loop, render
from core.tracing.stacks import self_times_us
from tests.support.state.own_strategy import HEAD, THREE, run_strategy, write_strategy

pytestmark = pytest.mark.slow

COMPILED = """\
import time
import numba
from numba.extending import overload

def slow_to_compile():
    pass

@overload(slow_to_compile)
def compile_slowly():
    time.sleep(1.5)
    return lambda: 1.0

@numba.njit
def rising(closes):
    return slow_to_compile() if closes[0, -1] > closes[0, 0] else 0.0

"""
HOT = """\
# It reads no CPU clock: on a busy machine the thread is preempted in that call, which then heads the profile.

def my_hot_function():
    for _ in range(1_000_000):
        pass

"""


def test_compiling_does_not_count_towards_the_time_limit(tmp_path: Path) -> None:
    body = "def signals(self, market):\n    return [rising(market.closes)] * 3\n"
    strategy, signals = run_strategy(write_strategy(tmp_path, body, COMPILED + HEAD), limit_s=1.0)
    assert (signals, strategy.status.fault) == ([[1.0] * 3], "")


@pytest.mark.virtual
@pytest.mark.parametrize(("call_s", "is_stopped"), [(2, False), (5, True)])
def test_waiting_for_a_cpu_does_not_count_up_to_a_bound(call_s, is_stopped, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("core.strategy.guarded.run_queue_s", lambda thread: 0.9 * time.monotonic())
    body = f"def signals(self, market):\n    time.sleep({call_s})\n    return [1.0] * 3\n"
    strategy, _ = run_strategy(write_strategy(tmp_path, body, "import time\n" + HEAD), limit_s=1.0)
    assert ("took more than 1 s" in strategy.status.fault) is is_stopped


def test_an_import_at_a_later_step_is_not_interrupted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("QUICK_S", "WAITS_S"):  # the second call runs on the event loop, however slow the machine is
        monkeypatch.setattr(f"core.strategy.guarded.{name}", 60.0)
    module = "import sys, time\nsys.imports_begun += 1\ntime.sleep(0.3)\n"
    (tmp_path / "slow_to_import.py").write_text(module, encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "imports_begun", 0, raising=False)
    body = "def signals(self, market):\n    if market.step:\n        import slow_to_import\n    return [0] * 3\n"
    _, signals = run_strategy(write_strategy(tmp_path, body), [THREE, Market(THREE.closes, step=1)])
    del sys.modules["slow_to_import"]
    assert (signals, sys.imports_begun) == ([[0.0] * 3] * 2, 1)


def test_a_slow_function_heads_the_profile(tmp_path: Path) -> None:
    file = write_strategy(
        tmp_path, "def signals(self, market):\n    my_hot_function()\n    return [0] * 3\n", HOT + HEAD
    )
    strategy = GuardedStrategy(strategy_source(str(file)), 60.0, lambda *_: None)

    async def profiled() -> dict[str, bytes]:
        await strategy.start(THREE, {}, iter(()))
        profile = asyncio.create_task(profile_loop(1.0, "test"))
        await asyncio.sleep(0)  # A call that begins before the profile is not sampled.
        while not profile.done():
            await strategy.ask(Question(THREE, BASELINE, {}, leads=True))
        return render(profile.result())

    files = uvloop.run(profiled())
    times_us = self_times_us(files["profile.folded"])
    assert max(times_us, key=times_us.__getitem__) == "my_hot_function mine.py:3"
    assert all(b"my_hot_function" in content for content in files.values())
