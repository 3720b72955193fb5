import math
import random

import pytest

from core.observe.analysis.tries import REASONS_MAX, TryTally


def tally_of(*reports, share=None, tolerance=0.0):
    tally = TryTally("bot:old", "fast:new", "t", tolerance)
    for report in reports:
        tally.add(report)
    return tally.result(share)


def timed(old_ms, new_ms):
    return {"equal": True, "old_ns": old_ms * 1e6, "new_ns": new_ms * 1e6}


def test_nothing_compared_is_unknown():
    result = tally_of(*[{"not_compared": "the old function uses the network"}] * 2)
    assert (result.calls, result.equal, result.ratio, sum(dict(result.not_compared).values())) == (0, None, None, 2)
    assert result.lines() == [
        "equality unknown: no call was compared",
        "speed unknown: no call was timed",
        "2 calls not compared: the old function uses the network",
    ]
    assert result.warning() == "fast:new has not been compared with bot:old in any call"


def test_an_equal_and_faster_function():
    result = tally_of(*[timed(4, 2)] * 10, share=0.5, tolerance=1e-9)
    assert result.lines() == [
        "no difference in 10 calls (tolerance 1e-09)",
        "faster: 2.00× (1.94–2.06), 4 ms → 2 ms per call",
        "total time −25.0 % (−25.7 to −24.2); the old function takes 50.0 % of it",
    ]
    assert result.warning() == ""


def test_the_first_difference_is_kept():
    result = tally_of(timed(1, 1), {"difference": "result: old 1, new 2"}, {"difference": "later"}, timed(1, 1))
    assert result.equal is False
    assert result.warning() == "fast:new differs in 2 of 4 calls; first: result: old 1, new 2"


def test_two_calls_give_no_interval():
    result = tally_of(timed(4, 2), timed(4, 2), share=0.5)
    assert (result.ratio, result.ratio_lo, result.speed, result.total_words()) == (2, None, "unknown", "")


def test_winning_only_on_cheap_calls_is_not_faster():
    result = tally_of(*([timed(1, 0.5)] * 11 + [timed(100, 150)]) * 20)
    assert result.speed == "slower"


def test_one_heavy_call_gives_no_verdict():
    assert tally_of(*[timed(1, 1)] * 11, timed(100, 20)).speed == "no clear difference"


@pytest.mark.slow
@pytest.mark.parametrize(("calls", "trials"), [(5, 1000), (50, 200)])
def test_the_interval_covers_the_true_ratio(calls, trials):
    draw = random.Random(calls)

    def report():
        size_ms = draw.lognormvariate(0, 0.5)
        return timed(1.5 * size_ms * draw.lognormvariate(0, 0.3), size_ms * draw.lognormvariate(0, 0.3))

    results = [tally_of(*(report() for _ in range(calls))) for _ in range(trials)]
    assert sum(each.ratio_lo <= 1.5 <= each.ratio_hi for each in results) >= 0.92 * trials


def test_an_error_lasts_until_a_call_is_compared():
    assert tally_of({"error": "fast:new was not found"}).lines()[0] == "error: fast:new was not found"
    assert tally_of({"error": "fast:new was not found"}, timed(1, 1)).error is None


def test_malformed_reports_are_ignored():
    reports = [{}, {"equal": 1}, {"difference": 5, "notes": 3}, {"old_ns": math.nan, "new_ns": 1}, {"old_ns": "1"}]
    assert tally_of(*reports) == tally_of()


def test_texts_are_bounded_and_printable():
    result = tally_of(*({"not_compared": f"\x1b[2J{index}" + "x" * 9999} for index in range(100)))
    assert (len(result.not_compared), sum(dict(result.not_compared).values())) == (REASONS_MAX + 1, 100)
    assert all(line.isprintable() and len(line) < 700 for line in result.lines())


@pytest.mark.parametrize(("calls", "is_advised"), [(0, False), (30, True), (150, False)])
def test_equality_after_few_calls_comes_with_advice(calls, is_advised):
    tally = TryTally("a:f", "b:f")
    for _ in range(calls):
        tally.add({"equal": True})
    assert ("--try-calls" in tally.result().advice()) is is_advised
