"""The verdicts of the ranking of spans."""

from __future__ import annotations

import pytest

from core.analysis.percentiles import Percentiles
from core.analysis.statistics import SpanRow
from core.model.toggles import BASELINE, OPTIMISED, pressed
from tui.widgets.profile.ranking import _tail, remedy, verdict

CYCLE = Percentiles(100.0, 150.0, 400.0, 900.0, 900.0)


@pytest.mark.parametrize(
    ("share", "p99_ms", "own", "word"),
    [
        (0.18, 10.0, 1.0, "worth it"),
        (0.05, 10.0, 1.0, "small"),
        (0.01, 300.0, 1.0, "leave it"),
        (0.05, 60.0, 1.0, "small"),  # a long tail, as every span has on a busy machine
        (0.05, 300.0, 0.1, "small"),  # the tail of a nested span
        (0.05, 300.0, 1.0, "stalls"),
    ],
)
def test_only_the_span_that_makes_cycles_slow_stalls(share, p99_ms, own, word):
    row = SpanRow("span", 1, 1, 5.0, 5.0, p99_ms, 100.0, 100.0 * own, 0.0, share, share)
    assert verdict(row, False, _tail(row, Percentiles(5.0, 6.0, p99_ms, 800.0, 800.0), CYCLE))[0] == word


def test_only_a_toggle_that_is_off_is_suggested():
    assert remedy("quic_consensus", BASELINE) == "b → on"
    assert remedy("quic_consensus", pressed(BASELINE, "b")) == "m → Raft"
    assert remedy("quic_consensus", OPTIMISED) == ""
