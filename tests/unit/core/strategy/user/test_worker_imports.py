"""Worker processes that are not forked can run the functions of a strategy's file."""

from __future__ import annotations

import pytest

from tests.support.state.own_strategy import HEAD, run_strategy, write_strategy

pytestmark = pytest.mark.slow
POOLED = """
    def start(self, market):
        with ProcessPoolExecutor(1, multiprocessing.get_context("{method}")) as pool:
            self.signal = pool.submit(half).result()

    def signals(self, market):
        return [self.signal] * 3
"""
HALF = """\
import multiprocessing
from concurrent.futures import ProcessPoolExecutor

from .constants import WHOLE

def half():
    return WHOLE / 2

"""


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
@pytest.mark.ci_cases("spawn")
def test_a_worker_imports_the_strategy_and_its_package(tmp_path, method) -> None:
    package = tmp_path / "pooled_research"
    package.mkdir()
    (package / "__init__.py").touch()
    (package / "constants.py").write_text("WHOLE = 1.0\n", encoding="utf-8")
    strategy, signals = run_strategy(write_strategy(package, POOLED.format(method=method), HALF + HEAD))
    assert (signals, strategy.status.fault) == ([[0.5] * 3], "")
    assert not list(package.rglob("*.pyc"))
