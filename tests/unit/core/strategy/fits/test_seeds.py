"""The global random generators during and after a fit."""

from __future__ import annotations

import importlib
import random
import sys
from pathlib import Path
from unittest.mock import patch

import numpy as np
import pytest

from core.commands.backtest.engine import Backtester
from core.commands.backtest.outcome import FillRule
from core.session.settings import load_settings
from core.strategy.fits.seeds import seeded
from tests.support.market.backtests import write_walk

TORCH = """\
import random, types
random.random()
_own = random.Random()
manual_seed = seed = _own.seed
get_rng_state = _own.getstate
set_rng_state = _own.setstate
rand = _own.random
cuda = types.SimpleNamespace(is_initialized=bool)
"""


def test_a_fit_that_imports_torch_draws_like_later_fits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fit() -> tuple[float, ...]:
        with seeded():
            return importlib.import_module("torch").rand(), random.random(), np.random.rand()

    (tmp_path / "torch.py").write_text(TORCH, encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    with patch.dict(sys.modules):
        sys.modules.pop("torch", None)
        with seeded():
            assert "torch" not in sys.modules
        first = fit()
        state = sys.modules["torch"].get_rng_state()
        assert fit() == first
        assert sys.modules["torch"].get_rng_state() == state


def test_the_callers_generators_continue_after_a_failed_fit() -> None:
    before = random.getstate(), repr(np.random.get_state()), list(sys.meta_path)
    with pytest.raises(KeyError), seeded():
        raise KeyError(random.random(), np.random.rand())
    assert (random.getstate(), repr(np.random.get_state()), sys.meta_path) == before


DRAWING = """\
import numpy as np
from tradetui import Strategy, Targets


class Drawing(Strategy):
    history = 30

    def start(self, market):
        self.size = np.random.rand() / 10

    def signals(self, market):
        return Targets([np.random.rand()], sizes=self.size)
"""


@pytest.mark.slow
def test_a_seed_acts_wherever_the_import_sets_it(tmp_path: Path) -> None:
    def final_equities(first_line: str, helper: str = "") -> set[float]:
        (tmp_path / "seed_helper.py").write_text(helper, encoding="utf-8")
        (tmp_path / "drawing.py").write_text(f"{first_line}\n{DRAWING}", encoding="utf-8")
        backtester = Backtester(load_settings(data=data, strategy=tmp_path / "drawing.py"), FillRule.CLOSE)
        return {backtester.run(backtester.period()).curve.equity[-1] for _ in range(2)}

    data = write_walk(tmp_path / "a.csv", rows=60)
    before = repr(np.random.get_state())
    own = final_equities("import numpy; numpy.random.seed(1)")
    default = final_equities("")
    assert len(own | default) == 2
    assert final_equities("import seed_helper", "import numpy; numpy.random.seed(1)") == own
    assert final_equities("# np.random.seed(42)") == default
    assert repr(np.random.get_state()) == before
