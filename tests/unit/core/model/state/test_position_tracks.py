"""The log may decide a step at once or in batches of rows: both must give the same tracks."""

from __future__ import annotations

import math
from random import Random

import numpy as np
import pytest

from core.model.orders.weights import confidence_of
from core.model.proposals import PROPOSAL_DTYPE, Reason
from core.model.state.position_tracks import PositionTracks

INSTRUMENTS = 4
REASONS = [0, Reason.OWN.value, Reason.OWN.value, Reason.STOP_LOSS.value]


@pytest.mark.parametrize("batch", [1, 3])
def test_whole_steps_and_batches_give_the_same_tracks(batch: int) -> None:
    random = Random(1)
    whole, batched = PositionTracks(INSTRUMENTS), PositionTracks(INSTRUMENTS)
    for step in range(60):
        closes, targets, sides, reasons, held = (
            random.choices(values, k=INSTRUMENTS)
            for values in (range(90, 110), (-5, 0, 5), (-1, 0, 1), REASONS, (-5, 0, 5, 5, 5))
        )
        values = [(step, 0, closes[at], targets[at], 1.0, at, sides[at], reasons[at]) for at in range(INSTRUMENTS)]
        rows = np.array(values, PROPOSAL_DTYPE)
        opening = whole.before(step)
        whole.decided(rows, closes, held)
        for first in range(0, INSTRUMENTS, batch):
            batched.decided(rows[first : first + batch], closes[first : first + batch], held)
            assert batched.before(step) == opening
        assert batched == whole == PositionTracks.from_row(whole.to_row(), INSTRUMENTS)


@pytest.mark.parametrize(
    ("rules", "confidence", "recorded"),
    [(5, confidence_of(3.999999), (-3_999_999, 8)), (5, math.nan, (0, 8)), (4, confidence_of(0.5), ())],
)
def test_a_weight_enters_the_state_only_from_version_5(
    rules: int, confidence: float, recorded: tuple[int, ...]
) -> None:
    tracks = PositionTracks(1)
    rows = np.array([(7, 0, 100, -5, confidence, 0, 0, Reason.SHORT_WEIGHT.value)], PROPOSAL_DTYPE)
    tracks.decided(rows, [100], [0], rules)
    assert tracks.to_row()[0] == (7, 100, -1, -5, 0, 0, 0, 0, 0, *recorded)
    assert PositionTracks.from_row(tracks.to_row(), 1) == tracks


def test_a_repeated_instrument_builds_on_its_earlier_row() -> None:
    tracks = PositionTracks(1)
    rows = np.array([(0, 0, close, 5, 1.0, 0, 0, Reason.OWN.value) for close in (110, 100)], PROPOSAL_DTYPE)
    tracks.decided(rows, [110, 100], [5])
    latest = tracks.before(1)
    assert (latest.closes, latest.highs, latest.lows) == ([100], [110], [100])
