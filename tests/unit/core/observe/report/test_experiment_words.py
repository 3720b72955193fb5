"""A running experiment as monitor and terminal tell of it."""

from __future__ import annotations

from dataclasses import replace
from math import inf

import pytest

from core.model.text.plain_text import age
from core.model.toggles import BASELINE, OPTIMISED, Consensus, Toggles, pressed
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.designs import toggle_design
from core.observe.analysis.experiment_log import ExperimentState, state_of
from core.observe.analysis.interleaved import InterleavedExperiment
from core.observe.analysis.what_if import Projection
from core.observe.report.experiment_words import interval_line, progress_lines, reach_of, setting_words
from tests.support.sessions.interleaved import DESIGN, watch

SECOND_NS = 1_000_000_000


@pytest.mark.parametrize(("seconds", "said"), [(59, "59 s"), (200, "3 min 20 s"), (11_703, "3 h 15 min")])
def test_a_time_is_told_in_its_two_largest_units(seconds: float, said: str) -> None:
    assert age(seconds) == said


def state(experiment: InterleavedExperiment) -> ExperimentState:
    return state_of(experiment, Projection(4.0, ""), (), SECOND_NS)


def test_a_terminal_is_told_the_block_the_time_left_and_the_ratio_with_its_interval() -> None:
    experiment = InterleavedExperiment(DESIGN)
    first = progress_lines(state(experiment), 2 * SECOND_NS)
    assert first[0] in ("b batching off→on: off runs", "b batching off→on: on runs")
    assert first[1:] == ["0 of about 12 replicates"]
    watch(experiment, 0.5, 1)
    _, how_long, ratio, picture = progress_lines(state(experiment), 11 * SECOND_NS)
    assert how_long == "1 of about 12 replicates, 1 min 50 s left"
    assert ratio.endswith("× so far (no interval yet)")
    assert (picture[0], picture[-1], len(picture)) == ("◀", "▶", 41)
    watch(experiment, 0.5, 6)
    _, _, ratio, picture = progress_lines(state(experiment), 11 * SECOND_NS)
    assert "× faster (" in ratio
    assert picture.index("┊") == 20 < picture.index("●")


@pytest.mark.parametrize(
    ("cells", "words"),
    [
        ((BASELINE, pressed(BASELINE, "b")), ("off", "on")),
        ((OPTIMISED, replace(OPTIMISED, consensus=Consensus.BFT)), ("auto", "bft")),
        ((BASELINE, OPTIMISED), ("all off", "all on")),
        ((pressed(BASELINE, "b"), OPTIMISED), ("first", "all on")),
        ((BASELINE, BASELINE), ("first", "second")),
        (toggle_design(BASELINE, "bp").cells, ("1", "2", "3", "4")),
    ],
)
def test_a_setting_has_a_word(cells: tuple[Toggles, ...], words: tuple[str, ...]) -> None:
    assert setting_words(cells) == words


def test_an_axis_stands_still_while_the_interval_on_it_narrows() -> None:
    wide, narrow = PairedRatio(2.9, 0.4, 21.0), PairedRatio(3.1, 2.8, 3.4)
    assert reach_of([wide]) == reach_of([narrow]) == 6.0
    assert interval_line(wide, 13, 6.0) == "   ├──┼───●─▶"
    assert interval_line(PairedRatio(1.0, 0.0, inf), 9, 1.5) == "◀───●───▶"
