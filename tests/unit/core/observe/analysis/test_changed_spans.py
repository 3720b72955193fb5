"""Only spans whose change is both certain and large enough count as changed."""

import numpy as np
import pytest

from core.model.loop import SWARM_SPANS
from core.model.spans import NAMES, ROOT
from core.model.toggles import BASELINE
from core.observe.analysis.bootstrap import PairedRatio, paired_ratios
from core.observe.analysis.changed_spans import changed_spans, main_changes
from core.observe.analysis.designs import toggle_design
from core.observe.analysis.interleaved import ContrastResult, Result, SpanResult


def span(name, first_ms, second_ms, ratio=None):
    if ratio is None and first_ms and second_ms:
        ratio = PairedRatio(*(factor * first_ms / second_ms for factor in (1.0, 0.99, 1.01)))
    return SpanResult(name, first_ms, second_ms, 0.0, 0.0, ratio, 0.0, 0.0, None)


def result(key, cycle_ms, *spans):
    design = toggle_design(BASELINE, (key,))
    whole = span(ROOT, *cycle_ms)
    return Result(design, (ContrastResult(design.contrasts[0], whole.ratio, True),), (whole, *spans), cycle_ms, 12, 384)


@pytest.mark.slow
def test_noise_rarely_changes_any_of_thirty_spans():
    random = np.random.default_rng(1)
    uncorrected = 0
    corrected = 0
    for seed in range(200):
        ratios = paired_ratios(random.normal(0.0, 0.3, (12, len(NAMES) - 1)), seed, resamples=500)
        spans = [span(name, 10.0 * each.ratio, 10.0, each) for name, each in zip(NAMES[1:], ratios, strict=True)]
        uncorrected += any(each.excludes_one for each in ratios)
        corrected += bool(changed_spans(result("b", (30.0, 30.0), *spans), SWARM_SPANS))
    assert uncorrected > 120
    assert corrected <= 16  # 5 %, plus two standard errors


def test_small_side_effects_are_left_out_and_a_stage_is_named_once():
    orders = span("order_execution", 64.0, 11.7)
    placement = span("order_placement", 61.7, 3.3)
    backlog = span("order_backpressure", 0.0, 8.0)
    found = result("c", (87.9, 41.3), span("pattern_matching_dtw", 3.05, 3.84), orders, placement, backlog)
    assert changed_spans(found, SWARM_SPANS) == {orders.name, placement.name, backlog.name}
    assert main_changes(found, SWARM_SPANS) == [(orders, placement)]


@pytest.mark.parametrize(("key", "is_changed"), [("s", True), ("p", False)])
def test_a_small_change_counts_if_the_toggle_aims_at_it(key, is_changed):
    found = result(key, (30.0, 29.8), span("quic_message_serialization", 0.4, 0.2))
    assert bool(changed_spans(found, SWARM_SPANS)) is is_changed


def test_a_stage_that_shrinks_severalfold_counts_beside_a_much_larger_change():
    found = result("9", (500.0, 30.0), span("quic_coordination", 450.0, 10.0), span("order_execution", 40.0, 10.0))
    assert changed_spans(found, SWARM_SPANS) == {"quic_coordination", "order_execution"}


def test_a_span_of_the_users_strategy_explains_the_strategy_stage():
    stage = span("strategy_execution", 12.0, 2.0)
    inner = span("fit/solve", 10.0, 0.5)
    found = result("t", (30.0, 20.0), stage, span("fit", 11.0, 1.0), inner)
    assert main_changes(found, SWARM_SPANS) == [(stage, inner)]
