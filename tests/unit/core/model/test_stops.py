"""The levels of stops, compared with exact arithmetic on the ratio of two prices."""

import random
from fractions import Fraction

import numpy as np
import pytest

from core.model.proposals import Reason
from core.model.stops import Distances, first_reached, level_ticks, levels_of


def test_a_level_is_the_first_tick_that_is_at_least_the_distance_away():
    chance = random.Random(1)
    for _ in range(2_000):
        direction = chance.choice((-1, 1))
        reference = Fraction(chance.randrange(1, 1_000) * 10 ** chance.randrange(6), chance.choice((1, 1, 3)))
        fraction = Fraction(chance.randrange(1, 1_000), 1_000)
        level = int(level_ticks(direction, float(reference), float(fraction)))
        assert direction * (level / reference - 1) >= fraction > direction * ((level - direction) / reference - 1)
        assert level_ticks(np.array([direction]), float(reference), float(fraction)) == [level]


@pytest.mark.parametrize(
    ("side", "best", "stop", "reason", "take_profit"),
    [
        (1, 900, 950, Reason.STOP_LOSS, 1_200),
        (1, 1_100, 990, Reason.TRAILING_STOP, 1_200),
        (-1, 1_100, 1_050, Reason.STOP_LOSS, 800),
        (-1, 900, 990, Reason.TRAILING_STOP, 800),
    ],
)
def test_the_nearer_stop_counts(side, best, stop, reason, take_profit):
    levels = levels_of(side, 1_000.0, best, Distances(0.05, 0.2, 0.1))
    assert (levels.stop_ticks, levels.stop_reason) == (stop, reason)
    closes = (stop, stop + side, take_profit - side, take_profit)
    assert list(map(levels.reached_by, closes)) == [reason, 0, 0, Reason.TAKE_PROFIT]


def test_a_trailing_stop_follows_the_closes_in_their_order():
    trailing = Distances(trailing_stop=0.1)
    assert first_reached(1, 100.0, 100, trailing, [120, 108, 130]) == Reason.TRAILING_STOP
    assert not first_reached(1, 100.0, 100, trailing, [108, 120, 130])


def test_a_huge_take_profit_has_no_level():
    assert levels_of(1, 1e9, 1e9, Distances(take_profit=1e308)).take_profit_ticks is None
