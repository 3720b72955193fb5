"""The global random generators during and after a fit."""

from __future__ import annotations

import importlib
import random
import sys
from pathlib import Path
from unittest.mock import patch

import numpy as np
import pytest

from core.strategy.fits.seeds import seeded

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
