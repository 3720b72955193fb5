"""The monitor's DTW path is the kernel's."""

from __future__ import annotations

import numpy as np
import pytest

from core.observe.client.signals.alignment import alignment
from tests.bench.kernels.dtw_path import dtw_path, sakoe_chiba


@pytest.mark.slow
@pytest.mark.parametrize(("length", "band"), [(1, 0), (8, 0), (8, 99), (64, 6)])
def test_the_path_equals_the_kernels_even_with_ties(length, band):
    for window, pattern in np.random.default_rng(0).normal(size=(10, 2, length)).round():
        _, path = dtw_path(window, pattern, sakoe_chiba(length, length, band))
        assert list(map(list, alignment(window.tolist(), pattern.tolist(), band))) == path.tolist()
