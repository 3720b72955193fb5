"""Thinning hides no extreme, and axes have a few round labels at every size."""

from __future__ import annotations

import numpy as np
import pytest

from core.observe.report.trading.plot import COLUMNS, Scale, extremes


def test_thinning_keeps_both_ends_and_every_lone_spike():
    values = np.random.default_rng(1).normal(size=200_000)
    spikes = np.arange(7, len(values), 1_999)
    values[spikes] = np.where(spikes % 2, 50.0, -50.0)
    kept = extremes(np.linspace(0.0, 1.0, len(values)), values)
    assert {0, len(values) - 1, *spikes.tolist()} <= set(kept)
    assert len(kept) <= 2 * COLUMNS + 2


@pytest.mark.parametrize(
    ("first", "last", "labels"),
    [
        ("2021-03-01T09:30:01", "2021-03-01T09:30:20", ["09:30:05", "09:30:10", "09:30:15", "09:30:20"]),
        ("2021-03-01T19:10", "2021-03-02T05:00", ["21:00", "02 Mar", "03:00"]),
        ("2021-03-01", "2021-03-04", ["01 Mar", "02 Mar", "03 Mar", "04 Mar"]),
        ("2021-01-04", "2022-12-28", ["Jul 2021", "Jan 2022", "Jul 2022"]),
        ("1962-06-01", "2022-12-28", ["1980", "2000", "2020"]),
    ],
)
def test_times_are_labelled_at_round_moments(first, last, labels):
    ends = np.array([first, last], "datetime64[ns]").astype(np.int64).tolist()
    assert list(Scale.of_times(*ends).labels.values()) == labels


def test_a_phone_has_room_for_the_labels_of_any_period():
    for span_s in np.geomspace(5, 4e9, 200):
        scale = Scale.of_times(1_600_000_123 * 10**9, int(1_600_000_123 + span_s) * 10**9)
        assert 1 <= len(scale.labels) <= 5, span_s
