"""The first screen's sentence, its stacked bars, the effect of the last key, and the marks on the throughput chart."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from core.model.hangs import Hang
from core.model.toggles import OPTIMISED, parse_toggles
from core.model.traced_cycles import CycleCause
from core.observe.analysis.adviser import Goal, Suggestion
from core.observe.analysis.order_path import path_of
from core.observe.analysis.stages import Group
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder
from tui.widgets.chrome import Mode
from tui.widgets.overview.effect import EffectPanel
from tui.widgets.overview.headline import HeadlinePanel, headline, stacked_bar
from tui.widgets.panel import row_cells
from tui.widgets.throughput import ThroughputPanel


def text_of(*rows):
    return " ".join(" ".join("".join(part.text for part in row) for row in rows).split())


def view_of(session, builder=None, **changes):
    return (builder or ViewBuilder()).update(replace(session.snapshot(), **changes), session.now_ns)


def test_the_sentence_offers_only_what_this_monitor_can_do():
    view = view_of(FakeSession(cycles=40))
    assert text_of(headline(view, Mode(), 80)).endswith("Next: press b to batch the votes.")
    assert text_of(headline(view, Mode(read_only=True), 80)).endswith("of the cycle.")
    assert "press e" in text_of(headline(view_of(FakeSession(cycles=40, toggles=OPTIMISED)), Mode(), 80))


def test_a_key_that_acts_on_another_stage_than_the_slowest_comes_with_its_reason():
    view = replace(view_of(FakeSession(cycles=40)), advice=(Suggestion("p", Goal.CYCLE, 1.2),))
    reason = "A key gains most in orders (1.2×)"
    assert text_of(headline(view, Mode(), 80)) == f"{reason}. Next: press p to send orders at once."
    assert text_of(headline(view, Mode(), 120)).endswith(f"of the cycle. {reason}: press p to send orders at once.")


def test_an_overloaded_machine_is_named_below_the_slowest_stage():
    session = FakeSession(cycles=40)
    cycles = tuple(replace(each, run_queue_ms=0.81 * each.wall_ms) for each in session.cycles)
    sentence, note = map(text_of, HeadlinePanel().rows(view_of(session, cycles=cycles), 80, 2))
    assert sentence == "Slowest: consensus, 81% of the cycle. Next: press b to batch the votes."
    assert note == "The machine is overloaded: cycles wait 81% of their time for a CPU."


def test_a_swarm_without_cycles_gets_no_advice():
    session, builder = FakeSession(cycles=40), ViewBuilder()
    view_of(session, builder)
    session.now_ns += 60 * 10**9
    hung = view_of(session, builder, hangs=(Hang("node-0", 9, 0, 7e3, CycleCause.NETWORK),))
    assert "The current cycle has not ended" in text_of(headline(hung, Mode(), 80))
    assert "No cycle is running (halted)" in text_of(headline(view_of(session, builder, trading="halted"), Mode(), 80))


@pytest.mark.parametrize("cells", [1, 2, 7, 60, 181])
def test_a_stacked_bar_has_exactly_its_length(cells):
    assert row_cells(stacked_bar(dict(zip(Group, (0.004, 0.66, 0.333, 0.003), strict=True)), cells)) == cells


def effect_after(key, toggles="b", cycles=40, **changes):
    session = FakeSession(cycles=40, toggles=parse_toggles(toggles))
    session.press(key)
    session.advance(cycles)
    return EffectPanel().rows(view_of(session, **changes), 51, 7)


@pytest.mark.parametrize(
    ("key", "condition"), [("z", "only when a node reconnects"), ("x", "only if packets are lost")]
)
def test_the_condition_of_a_toggle_fits_the_smallest_panel(key, condition):
    rows = effect_after(key)
    assert condition in text_of(*rows[:7])
    assert all(row_cells(row) <= 51 for row in rows)


def test_a_slower_setting_is_called_slower():
    assert "rounds 1 → 20 20× as many" in text_of(*effect_after("b"))
    assert "× slower (" in text_of(*effect_after("b"))


def test_the_first_cycle_after_a_key_gives_no_ratio():
    text = text_of(*effect_after("s", cycles=1))
    assert "measuring…" in text
    assert "×" not in text


def test_an_interrupted_comparison_says_so_in_a_sentence():
    session, builder = FakeSession(cycles=40), ViewBuilder()
    session.press("b")
    session.advance(5)
    view_of(session, builder)
    session.leader = 1
    session.advance(5)
    text = text_of(*EffectPanel().rows(view_of(session, builder), 60, 8))
    assert "rounds 20 → 1" in text
    assert "Measuring stopped early: the lead changed." in text


def test_marks_are_below_the_second_of_their_event():
    session, builder = FakeSession(cycles=100), ViewBuilder()
    pressed_s = session.now_ns // 10**9
    session.press("9")
    session.advance(900)
    view_of(session, builder)
    session.captions = ("fault: node 1 is cut off",)
    view = view_of(session, builder)
    (line,) = [text for row in ThroughputPanel().rows(view, 60, 5) if "↑" in (text := "".join(p.text for p in row))]
    assert line.index("↑9") == 60 - (session.now_ns // 10**9 - pressed_s)
    assert line.endswith("↑")


def test_the_total_of_rounds_survives_the_restart_of_a_leader():
    session, builder = FakeSession(cycles=10), ViewBuilder()
    assert view_of(session, builder).rounds.total == 200
    session.rounds = 0
    session.advance(2)
    nodes = tuple(replace(node, pid=1) for node in session.snapshot().nodes)
    assert view_of(session, builder, nodes=nodes).rounds.total == 240


def live_headline(orders, acknowledged_ms):
    """Return the path and the headline's text if every fourth cycle has these orders, and the others have none."""
    session = FakeSession(cycles=40)
    cycles = [replace(each, bars_ms=500.0, orders_sent=0) for each in session.cycles]
    times = {"acknowledged_ms": acknowledged_ms, "exchange_ms": acknowledged_ms and 30.0}
    cycles[::4] = [replace(each, orders_sent=orders, **times) for each in cycles[::4]]
    view = view_of(session, cycles=tuple(cycles))
    rows = HeadlinePanel().rows(view, 80, 4)
    assert max(map(row_cells, rows)) <= 80
    return view.path, text_of(*rows)


@pytest.mark.parametrize("total_ms", [900.0, 520.0], ids=["one clock", "the gateway's clock lags"])
def test_a_live_path_adds_up_to_the_median_of_the_steps_with_orders(total_ms):
    path, text = live_headline(1, total_ms)
    assert f"Bar close to order: {total_ms:.0f} ms. Slowest: waiting for bars." in text
    assert "exchange 30 ms" in text
    assert sum(map(abs, path.parts_ms.values())) == pytest.approx(total_ms)


@pytest.mark.parametrize(("orders", "reason"), [(0, "no orders"), (1, "no acknowledgement known")])
def test_a_live_path_without_an_acknowledgement_ends_at_the_decision(orders, reason):
    _, text = live_headline(orders, None)
    assert text.startswith("Bar close to decision")
    assert reason in text
    assert "exchange" not in text


@pytest.mark.parametrize(
    ("exchange_ms", "timed_every", "ending"),
    [
        (1.0, 1, "Slowest: consensus. Next: press b"),
        (900.0, 1, "Slowest: exchange.$"),
        (1.0, 2, "Omits 50 ?% of steps: failed, or over 1 s.$"),
    ],
)
def test_a_live_headline_suggests_only_what_shortens_the_path_and_names_omitted_steps(exchange_ms, timed_every, ending):
    session = FakeSession(cycles=40)
    cycles = [replace(each, bars_ms=1.0, orders_sent=1) for each in session.cycles]
    for at in range(0, 40, timed_every):
        total_ms = path_of(cycles[at]).ends_ms[-1] + exchange_ms
        cycles[at] = replace(cycles[at], acknowledged_ms=total_ms, exchange_ms=exchange_ms)
    assert re.search(ending, text_of(headline(view_of(session, cycles=tuple(cycles)), Mode(), 80)))
