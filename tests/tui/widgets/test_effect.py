"""The verdict of the panel "Last key", at its size in a window of 80x24."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.conditions import Condition
from core.model.order_times import OrderTimes
from core.model.spans import INDEX
from core.model.toggles import parse_toggles
from core.observe.analysis.verdict.means import SideTimes, compare
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder
from tui.widgets.chrome import Mode
from tui.widgets.compare.results import ResultsPanel
from tui.widgets.overview.effect import EffectPanel
from tui.widgets.overview.headline import HeadlinePanel
from tui.widgets.panel import row_cells
from tui.widgets.toggles import speed_parts

FILLED = OrderTimes((600.0, 600.0))


def verdict(key, after=None, *, read_only=False, **snapshot_changes):
    """Return the panel's text if cycles take 100 ms and fills 600 ms, and `key` changes the fields in `after`."""
    session = FakeSession(cycles=43, toggles=parse_toggles("b"))
    session.press(key)
    session.advance(43)
    cycles = [replace(each, wall_ms=100.0, order_times=FILLED) for each in session.cycles]
    cycles[43:] = [replace(each, **(after or {})) for each in cycles[43:]]
    snapshot = replace(session.snapshot(), cycles=tuple(cycles), **snapshot_changes)
    panel = EffectPanel()
    panel.mode = Mode(read_only=read_only)
    rows = panel.rows(ViewBuilder().update(snapshot, session.now_ns), 51, 6)
    assert len(rows) <= 6
    assert max(map(row_cells, rows)) <= 51
    return " ".join(" ".join("".join(part.text for part in row) for row in rows).split())


@pytest.mark.parametrize(
    ("wall_ms", "order_times", "sentence"),
    [
        (25.0, FILLED, "Cycles are 4.0× faster."),
        (25.0, OrderTimes((200.0,)), "Cycles are 4.0× faster, and fills come 3.0× sooner."),
        (25.0, OrderTimes((7200.0,)), "Cycles are 4.0× faster, but fills come 12.0× later."),
        (25.0, OrderTimes((780.0,)), "Cycles are 4.0× faster."),
        (25.0, OrderTimes((9.0,), expired_ms=(9.0,)), "Cycles are 4.0× faster, but 40 of 80 orders expired."),
        (25.0, OrderTimes(waiting_ms=(600.0,)), "Cycles are 4.0× faster, but 40 of 40 orders expired or are overdue."),
        (25.0, OrderTimes(unfilled_ms=(9.0,)), "Cycles are 4.0× faster, but 40 of 40 orders did not fill."),
        (400.0, OrderTimes((200.0,)), "Cycles are 4.0× slower, but fills come 3.0× sooner."),
        (100.0, OrderTimes((1800.0,)), "Fills come 3.0× later."),
    ],
)
def test_the_first_sentence_says_what_became_of_the_fills(wall_ms, order_times, sentence):
    assert verdict("c", {"wall_ms": wall_ms, "order_times": order_times}).startswith(sentence)


@pytest.mark.parametrize(
    ("after", "row"),
    [
        ({"order_times": OrderTimes((200.0,))}, "600 → 200 ms 3.0× sooner ("),
        ({"order_times": OrderTimes(expired_ms=(900.0,))}, "600 ms → ≥900 ms"),
        ({"order_times": None}, "600 ms → not recorded"),
        ({"order_times": OrderTimes(), "orders_sent": 0}, "600 ms → no orders"),
    ],
)
def test_the_time_to_the_fill_has_a_row(after, row):
    assert f"to the fill {row}" in verdict("p", after)


def test_a_faster_stage_does_not_hide_later_fills():
    assert verdict("c").startswith("Orders got ")
    assert verdict("c", {"order_times": OrderTimes((1800.0,))}).startswith("Fills come 3.0× later.")


def test_fills_whose_interval_contains_one_get_no_warning():
    text = verdict("c", {"order_times": OrderTimes((780.0,))})
    assert "600 → 780 ms unclear" in text
    assert "later" not in text


def test_an_unclear_verdict_offers_only_keys_that_work():
    assert verdict("z").startswith("Cannot tell a change from noise. A settles it.")
    assert "settles" not in verdict("z", read_only=True)
    assert "press i" not in verdict("p", read_only=True)


def test_neither_screen_offers_an_experiment_on_an_encoding_that_is_too_small_to_matter():
    session = FakeSession(cycles=43, toggles=parse_toggles("b"))
    session.press("s")
    session.advance(43)
    for record in session.cycles:
        record.exclusive_ms[INDEX["quic_message_serialization"]] = 0.01
    view = ViewBuilder().update(session.snapshot(), session.now_ns)
    for rows in (EffectPanel().rows(view, 51, 6), ResultsPanel().rows(view, 76, 20)[:-1]):
        assert "s can gain at most 1 %; any more is noise. Try it with a narrow link" in text_of(rows)
        assert "settle" not in text_of(rows)
    assert "of the cycle" not in text_of(EffectPanel().rows(view, 51, 20))


def test_a_win_under_a_condition_stays_in_view_and_ends_the_advice_to_try_it():
    session = FakeSession(toggles=parse_toggles("b"))
    cycles = []
    narrow = Condition.NARROW_LINK
    none = Condition.NONE
    for toggles, condition, wall_ms in (
        ("b", narrow, 300.0),
        ("b,s", narrow, 100.0),
        ("b", none, 50.0),
        ("b,s", none, 50.0),
    ):
        session.toggles = parse_toggles(toggles)
        session.advance(20)
        cycles += [replace(each, condition=condition, wall_ms=wall_ms) for each in list(session.cycles)[-20:]]
    for record in cycles:
        record.exclusive_ms[INDEX["quic_message_serialization"]] = 0.01
    view = ViewBuilder().update(replace(session.snapshot(), cycles=tuple(cycles)), session.now_ns)
    table = text_of(ResultsPanel().rows(view, 116, 20))
    assert "3.0× faster" in table.partition("With a narrow link")[2]
    for text in (table, text_of(EffectPanel().rows(view, 51, 6))):
        assert "s can gain at most" in text
        assert "Try it" not in text


def test_a_low_table_shows_the_present_rows_once_a_condition_has_ended():
    session = FakeSession()
    cycles = []
    slow = Condition.SLOW_EXCHANGE
    steps = [(each, Condition.NONE) for each in ("baseline", "b", "b,o", "b,o,x")]
    for toggles, condition in (*steps, ("b,o,x", slow), ("b,o,x,p", slow), ("b,o,x,p", Condition.NONE)):
        session.toggles = parse_toggles(toggles)
        session.advance(10)
        cycles += [replace(each, condition=condition) for each in list(session.cycles)[-10:]]
    view = ViewBuilder().update(replace(session.snapshot(), cycles=tuple(cycles)), session.now_ns)
    assert "b batching" in text_of(ResultsPanel().rows(view, 116, 11))


def test_only_a_toggle_without_gain_names_a_condition():
    assert "Try it with a slow exchange" in verdict("p")
    assert "Try it" not in verdict("p", {"wall_ms": 25.0})


def test_a_verdict_from_another_condition_says_so():
    assert "Measured with no injected condition." in verdict("p", condition=Condition.REGION)


def test_a_key_that_comes_with_another_condition_is_not_judged():
    text = verdict("p", {"wall_ms": 900.0, "condition": Condition.REGION})
    assert text.startswith("Not measured: the condition changed.")


@pytest.mark.parametrize(
    ("key", "row"),
    [
        ("s", " bytes "),
        ("s", " encoding "),
        ("d", " pattern matching "),
        ("x", "streams unknown"),
        ("z", "resumed unknown"),
    ],
)
def test_a_key_that_leaves_the_cycle_alone_shows_its_own_figure(key, row):
    assert row in verdict(key)


@pytest.mark.parametrize(
    ("before", "after", "words"),
    [(0.0, 0.0, "did not run"), (9.0, 0.0, "ran only before"), (0.0, 9.0, "ran only after"), (9.0, 1.0, "9.0× faster")],
)
def test_a_stage_that_ran_in_some_cycles_did_run(before, after, words):
    found = compare(SideTimes.of([0.0, 0.0, before] * 30), SideTimes.of([0.0, 0.0, after] * 30))
    assert speed_parts(found, False)[0].text == words


def after_a_key(cycles_before):
    session = FakeSession(cycles=cycles_before)
    session.press("b")
    session.advance(10)
    builder = ViewBuilder()
    return session, builder, builder.update(session.snapshot(), session.now_ns)


def text_of(rows):
    return " ".join("".join(part.text for part in row) for row in rows)


def test_too_few_cycles_before_the_key_are_not_waited_for():
    _, _, view = after_a_key(4)
    text = text_of(EffectPanel().rows(view, 51, 6))
    assert text.startswith("Too few cycles to tell.")
    assert "settles it" in text


def test_cycles_that_only_reduce_positions_are_not_credited_to_the_key():
    session, builder, view = after_a_key(40)
    session.advance(10)
    later = builder.update(replace(session.snapshot(), trading="reducing"), session.now_ns)
    assert later.change.ended == "the trading state changed"
    assert later.change.gain == view.change.gain


def test_the_bar_from_before_the_key_is_not_shown_under_another_condition():
    session, builder, view = after_a_key(40)
    later = builder.update(replace(session.snapshot(), condition=Condition.REGION), session.now_ns)
    assert "before b" in text_of(HeadlinePanel().rows(view, 80, 5))
    assert "before b" not in text_of(HeadlinePanel().rows(later, 80, 5))


@pytest.mark.parametrize(("unbatched_cycles", "is_named"), [(2, True), (10, False)])
def test_a_baseline_from_before_an_undone_key_is_named(unbatched_cycles, is_named):
    session, builder, _ = after_a_key(10)
    session.press("b")
    session.advance(unbatched_cycles)
    session.press("9")
    session.advance(10)
    view = builder.update(session.snapshot(), session.now_ns)
    assert view.change.before.batching is is_named
    assert ("Compared with batching on: off ran too briefly." in text_of(EffectPanel().rows(view, 51, 6))) is is_named


def test_an_earlier_result_is_marked_after_a_key_that_was_undone_too_soon():
    session, builder, _ = after_a_key(10)
    for cycles in (2, 10):
        session.press("b")
        session.advance(cycles)
    view = builder.update(session.snapshot(), session.now_ns)
    assert "An earlier result: “all off” ran too briefly." in text_of(EffectPanel().rows(view, 51, 4))
