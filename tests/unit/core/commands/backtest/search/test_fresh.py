"""Each trial of a search starts as a plain backtest would, wherever the strategy keeps its state."""

from __future__ import annotations

import importlib
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from core.public import tradetui
from tests.support.market.backtests import CROSS, strategy_of, write_walk

pytestmark = pytest.mark.slow

STRATEGY = """\
import functools
import numpy as np
import search_notes
from core.strategy.api import Strategy, Targets, parameter

SIZES = []


@functools.cache
def cached():
    return []


class Forgetful(Strategy):
    history = 30
    size = parameter(0.5)
    sizes = []

    def all_signals(self, market):
        import search_late_notes

        for sizes in (SIZES, self.sizes, cached(), search_notes.SIZES, search_late_notes.SIZES):
            sizes.append(self.size)
            assert sizes[0] == self.size
        assert search_notes.FACTOR == {factor}
        return Targets(np.ones(market.closes.shape), sizes=self.size)
"""


@pytest.fixture
def project() -> Iterator[Path]:
    # In CI, `tmp_path` is below /dev, whose modules count as the system's.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        for name in ("search_notes", "search_late_notes"):
            Path(folder, f"{name}.py").write_text("SIZES = []\nFACTOR = 1\n", encoding="utf-8")
        yield Path(folder)
    for name in ("search_notes", "search_late_notes", "search_idea"):
        sys.modules.pop(name, None)


@pytest.mark.parametrize("form", ["file", "module", "imported class", "cell"])
def test_no_trial_sees_the_state_of_another(project: Path, monkeypatch: pytest.MonkeyPatch, form: str) -> None:
    is_class = form in ("imported class", "cell")
    code = STRATEGY.format(factor=2 if is_class else 1)
    strategy: Any = project / "search_idea.py"
    strategy.write_text(code, encoding="utf-8")
    if form != "file":
        monkeypatch.syspath_prepend(project)
        strategy = "search_idea:Forgetful"
    if is_class:
        cell: dict[str, Any] = {"__name__": "__main__"}
        exec(code, cell)
        strategy = cell["Forgetful"] if form == "cell" else importlib.import_module("search_idea").Forgetful
        cell["search_notes"].FACTOR = 2  # A plain backtest would see what the notebook has changed.
    result = tradetui.backtest(strategy, write_walk(project / "a.csv", 60), grid="size=0.02:0.5:0.02", processes=1)
    trials = result["grid"]["trials"]
    assert [each["error"] for each in trials] == [""] * 25
    assert any(each["estimated"] for each in trials)


def test_a_search_leaves_no_cache_for_the_next(tmp_path: Path) -> None:
    cache: dict[str, float] = {}

    class Caching(tradetui.Strategy):
        history = 30
        size = tradetui.parameter(0.5)

        def signals(self, market: tradetui.Market) -> tradetui.Weights:
            return tradetui.Weights([cache.setdefault("size", self.size)])

    data = write_walk(tmp_path / "a.csv", 60)
    first, second = (tradetui.backtest(Caching, data, grid="size=0.2/0.9", processes=1) for _ in range(2))
    assert first["grid"] == second["grid"]
    assert "the same result" not in second.text
    tradetui.backtest(Caching, data)
    assert "the same result" in tradetui.backtest(Caching, data, grid="size=0.2/0.9", processes=1).text


def test_a_class_that_cannot_be_copied_is_refused(tmp_path: Path) -> None:
    locked = strategy_of(lambda _: [1.0], lock=threading.Lock(), size=tradetui.parameter(1))
    with pytest.raises(
        ValueError, match=r"a copy of the strategy's class for each combination.*lock.*pass the strategy's file"
    ):
        tradetui.backtest(locked, write_walk(tmp_path / "a.csv"), grid="size=1/2")


def test_a_search_whose_strategy_is_edited_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "cross.py"
    edit = "\n    def start(self, market):\n        with open(__file__, 'a') as file:\n            file.write('#')\n"
    file.write_text(CROSS + edit, encoding="utf-8")
    with pytest.raises(ValueError, match="edited during the search"):
        tradetui.backtest(file, write_walk(tmp_path / "a.csv", 60), grid="fast=2/3", processes=1)
