"""What a session's conclusion compares, and what it says."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from core.model.conditions import Condition
from core.model.loop import UNTIMED
from core.model.order_times import OrderTimes
from core.model.toggles import BASELINE, parse_toggles
from core.observe.analysis.adviser import Goal, Suggestion
from core.observe.analysis.conclusion import Halving, conclude
from core.observe.analysis.designs import toggle_design
from core.observe.analysis.results.log import ResultLog
from core.observe.analysis.results.measures import Basis
from core.observe.analysis.results.table import build_results
from core.observe.report.results.conclusion import conclusion_text
from tests.support.recorded import loads
from tests.support.sessions.sitting import SNAPSHOT, Sitting


def test_the_total_compares_the_first_setting_with_the_last_and_names_the_largest_gains():
    sitting = Sitting().run("b", 20.0).run("b,s", 20.0).run("b,s,t", 2.5)
    text = sitting.text()
    assert text.total.startswith("Total: 40× faster (")
    assert text.total.endswith("), cycle 100 → 2.50 ms, 10.0 → 400 cycles/s.")
    assert text.keys == "Largest gains: cache warm (key t, 8.0×) and batching (key b, 5.0×). Also changed: s."
    assert text.bottleneck.startswith("The bottleneck is now ")
    assert not text.warning


def test_gains_are_not_multiplied_and_a_change_of_load_is_noted():
    sitting = Sitting().run("b", 20.0, 243).run("b", 60.0, 480).run("b,c", 10.0)
    conclusion = sitting.conclusion()
    assert [row.clear_ratio for row in conclusion.keys] == [6.0, 5.0]
    assert conclusion.total.interval.ratio == 10.0
    assert "load changed" in sitting.text().warning


def test_the_total_ends_with_the_time_of_the_last_row_and_notes_a_later_drift():
    sitting = Sitting().run("b", 20.0).run("b,c", 10.0, 243).run("b,c", 30.0, 480)
    assert sitting.conclusion().total.after.cycle_ms == sitting.table().rows[-1].figures.cycle_ms == 10.0
    assert sitting.text().warning == "Note: the latest cycles took 30.0 ms."


def test_a_key_that_was_undone_is_no_part_of_the_total():
    conclusion = Sitting().run("b", 20.0).run("b,c", 5.0).run("c", 25.0).conclusion()
    assert ([row.keys for row in conclusion.keys], conclusion.total.interval.ratio) == ([("c",)], 4.0)


def test_a_new_leader_does_not_hide_the_total():
    assert Sitting().run("b", 10.0, leader=0).conclusion().total.interval.low > 1.0


def test_a_setting_counts_as_the_last_only_once_it_is_measured():
    assert Sitting().run("b", 20.0).run("b,c", 1.0, 2).conclusion().last == parse_toggles("b")


def test_a_brief_first_setting_gives_a_total_without_an_interval():
    text = Sitting(count=4).run("b", 10.0).run("b,c", 2.0).text()
    assert text.total.startswith("Total: about 50× faster, cycle 100 → 2.00 ms")
    assert text.warning == "Note: too few cycles for an interval."


def test_a_session_of_experiments_has_the_total_of_its_last_one_and_the_keys_of_its_trials():
    sitting = Sitting(count=1).trial("baseline", "b", (100.0, 20.0)).trial("b", "b,s", (20.0, 20.0))
    sitting.trial("b", "b,c", (20.0, 10.0)).run("b,c", 10.0, 1)
    assert sitting.conclusion().total.basis is Basis.ADJACENT
    sitting.trial("baseline", "b,c", (120.0, 10.0))
    before_its_end = replace(sitting.snapshot(), taken_ns=sitting.now_ns - 1)
    for results in (
        build_results(sitting.log, sitting.experiments, before_its_end),
        sitting.run("b,c", 10.0, 1).results(),
    ):
        conclusion = conclude(results, sitting.snapshot(), advice=())
        assert (conclusion.first, conclusion.last) == (BASELINE, parse_toggles("b,c"))
        assert (conclusion.total.basis, conclusion.total.interval.ratio) == (Basis.EXPERIMENT, pytest.approx(12.0))
        assert [row.keys for row in conclusion.keys] == [("b",), ("c",)]


def test_a_factorial_average_is_not_the_total():
    conclusion = Sitting().run("b", 50.0).experiment(toggle_design(BASELINE, "bp")).conclusion()
    assert conclusion.total.interval.ratio == 2.0


def test_a_measured_gain_that_was_given_up_is_the_next_step():
    text = Sitting().run("m=raft", 20.0).run("baseline", 100.0).text()
    assert not text.total
    assert text.next_step == "Next: switch to m Raft (measured: 5.0× faster). Raft trusts every node."


def test_the_next_step_is_the_best_advice_that_no_measurement_refutes():
    sitting = Sitting().run("s", 100.0).run("baseline", 100.0)
    advice = [Suggestion("s", Goal.CYCLE, 3.0), Suggestion("b", Goal.CYCLE, 2.04)]
    assert sitting.text(advice=advice).next_step == "Next: press b to batch the votes (predicted: 2.0× faster)."
    assert sitting.text(advice=advice[:1]).next_step.endswith("× faster if it is halved).")


def test_a_small_gain_is_not_called_the_largest_if_unmeasured_keys_gave_the_rest():
    sitting = Sitting().run("b,o", 10.0, count=2).trial("b,o", "b,o,s", (10.0, 8.0)).run("b,o,s", 8.0)
    assert [row.keys for row in sitting.conclusion().keys] == [("s",)]
    assert sitting.text().keys.startswith("Changed: ")


def test_later_fills_are_noted_and_are_no_next_step():
    sitting = Sitting(order_times=OrderTimes((100.0,))).run("c", 10.0, order_times=OrderTimes((900.0,)))
    assert sitting.text().warning == "Note: fills come 9.0× later."
    assert sitting.text().fills == "Mean time to the fill: 100 ms → 900 ms."
    assert isinstance(sitting.run("baseline", 100.0, order_times=OrderTimes((100.0,))).conclusion().next_step, Halving)


def test_a_paced_market_has_the_time_to_the_fill_in_place_of_the_throughput():
    sitting = Sitting(late_ms=0.0, order_times=OrderTimes((90.0,)))
    sitting.run("b", 20.0, late_ms=0.0, order_times=OrderTimes((15.0,)))
    assert sitting.text().total.endswith("cycle 100 → 20.0 ms, to the fill 90.0 ms → 15.0 ms.")


def test_a_condition_has_its_own_conclusion_once_a_key_was_tried_under_it():
    region = {"condition": Condition.REGION}
    sitting = Sitting().run("b", 20.0).run("b", 400.0, **region)
    assert sitting.conclusion().total.interval.ratio == 5.0
    assert sitting.run("b,o", 200.0, **region).conclusion().total.interval.ratio == 2.0
    assert str(Condition.REGION) in sitting.text().basis


def under_changing_load(gain, trials):
    """Yield the conclusions of sessions that are cut from a recording, and whose last setting is `gain` as fast."""
    cycles = loads.recorded_cycles("changing")
    random = np.random.default_rng(0)
    for _ in range(trials):
        log = ResultLog()
        for number, (toggles, count, factor) in enumerate((("baseline", 12, 1.0), ("s", 6, 1.0), ("s,b", 60, gain))):
            at = random.integers(len(cycles) - count)
            run = [
                replace(
                    each,
                    cycle=100 * number + index,
                    toggles=parse_toggles(toggles),
                    wall_ms=each.wall_ms / factor,
                    cpu_ms=each.cpu_ms / factor,
                    run_queue_ms=each.run_queue_ms / factor,
                )
                for index, each in enumerate(cycles[at : at + count])
            ]
            log.add(run, ())
        snapshot = replace(SNAPSHOT, toggles=log.last.toggles)
        yield conclude(build_results(log, (), snapshot), snapshot, advice=())


@pytest.mark.slow
def test_changing_load_seldom_hides_a_tenfold_gain_or_invents_one():
    tenfold = list(under_changing_load(10.0, 40))
    # Load made the last setting of some sessions five times slower, so that little of the gain can be seen.
    assert sum(each.total.is_clear for each in tenfold) >= 36
    assert all(each.total.interval.low < 10.0 < each.total.interval.high for each in tenfold)
    assert all(each.has_load_changed for each in tenfold if not 5.0 < each.total.interval.ratio < 20.0)
    assert sum(each.total.is_clear for each in under_changing_load(1.0, 40)) <= 2


def test_time_outside_the_stages_is_named_in_the_next_step():
    sitting = Sitting().run("s", 100.0).run("baseline", 100.0)
    conclusion = sitting.conclusion()
    untimed = replace(conclusion, next_step=conclusion.next_step._replace(span=UNTIMED))
    assert "optimise code outside the timed stages (" in conclusion_text(untimed, sitting.words().loop).next_step
