"""An experiment that went from on to off is told from off to on."""

from __future__ import annotations

from dataclasses import replace
from math import inf, isnan

import pytest

from core.model.toggles import BASELINE, OPTIMISED, Consensus, OwnSwitch, Toggles, pressed
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.designs import pair_design
from core.observe.analysis.direction import from_off_to_on, goes_back
from core.observe.analysis.experiment_log import state_of, to_dict
from core.observe.analysis.interleaved import InterleavedExperiment
from core.observe.analysis.what_if import Projection
from tests.support.sessions.interleaved import watch

ON = pressed(BASELINE, "b")


@pytest.mark.parametrize(
    ("first", "second", "back"),
    [
        (BASELINE, ON, False),
        (ON, BASELINE, True),
        (OPTIMISED, BASELINE, True),
        (BASELINE, OPTIMISED, False),
        (BASELINE, BASELINE, False),
        (replace(ON, consensus=Consensus.BFT), replace(BASELINE, consensus=Consensus.RAFT), False),
    ],
)
def test_it_goes_back_where_all_that_differs_is_switched_off(first: Toggles, second: Toggles, back: bool) -> None:
    assert goes_back(first, second) == back


def test_the_other_way_has_the_inverse_ratio_and_the_times_change_places() -> None:
    experiment = InterleavedExperiment(pair_design(ON, BASELINE))
    watch(experiment, 0.25, 6)
    ran = state_of(experiment, Projection(1.0, "b is on already"), (), 1)
    told = from_off_to_on(ran)
    assert (ran.label, told.label) == ("b batching on→off", "b batching off→on")
    assert ran.result is not None
    assert told.result is not None
    assert told.result.main.ratio.ratio == pytest.approx(1.0 / ran.result.main.ratio.ratio)
    assert told.result.main.ratio.low < told.result.main.ratio.ratio < told.result.main.ratio.high
    assert told.result.cell_ms == ran.result.cell_ms[::-1]
    assert told.result.spans[0].first_ms == ran.result.spans[0].second_ms
    assert told.cells == told.result.design.cells == (BASELINE, ON)
    assert ran.place is not None
    assert told.place is not None
    assert [told.cells[cell] for cell in told.place.visits] == [ran.cells[cell] for cell in ran.place.visits]
    assert isnan(told.projection.ratio)
    assert from_off_to_on(told) is told
    assert to_dict(ran)["contrasts"][0]["ratio"] < 1.0


def test_an_interval_without_an_end_has_an_inverse() -> None:
    assert PairedRatio(0.5, 0.0, inf).inverse() == PairedRatio(2.0, 0.0, inf)


def test_a_switch_of_ones_own_is_turned_only_where_its_words_are_known() -> None:
    experiment = InterleavedExperiment(pair_design(replace(BASELINE, switch_t=True), BASELINE))
    ran = state_of(experiment, Projection(1.0, ""), (), 1)
    assert from_off_to_on(ran) is ran
    words = (OwnSwitch("t", "vectorised", "slow loop", "numpy"),)
    assert from_off_to_on(ran, words).label == "t vectorised slow loop→numpy"
