"""The one way to write a ratio."""

from math import inf

import pytest

from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.ratios import ratio_text


@pytest.mark.parametrize(
    ("ratio", "low", "high", "text"),
    [
        (0.8, 0.78, 0.82, "1.25× slower (1.22–1.28)"),
        (5.6, 4.2, 7.4, "5.6× faster (4.2–7.4)"),
        (157.0, 143.0, 172.0, "157× faster (143–172)"),
        (1.012, 1.004, 1.02, "1.012× faster (1.004–1.020)"),
        (1.11, 0.67, 1.84, "unclear (0.67–1.84)"),
        (2.0, 0.0, inf, "unclear (no interval yet)"),
    ],
)
def test_a_ratio_has_a_verdict_and_an_interval_that_shows_it(ratio, low, high, text):
    assert ratio_text(PairedRatio(ratio, low, high)) == text
