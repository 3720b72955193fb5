"""Every screen at three sizes against its stored text, and the keys that lead to them and through an experiment.

`UPDATE_SNAPSHOTS=1 pytest tests/tui/test_screens.py` rewrites the texts; look at what changed before keeping it.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import re
import time
from dataclasses import replace
from pathlib import Path

import pytest

from core.model.node_status import abstaining
from core.model.records import InControl
from core.model.text.plain_text import duration_change
from core.model.toggles import BASELINE, Consensus, Toggles, name_of, pressed
from core.observe.analysis.designs import toggle_design
from core.observe.analysis.experiment_log import ExperimentState, from_dict, to_dict
from core.observe.analysis.interleaved import InterleavedExperiment
from core.observe.analysis.ratios import ratio_text
from core.observe.analysis.what_if import Projection
from tests.support.tui.fixtures import FakeClient, FakeSession
from tests.support.tui.pilot import EACH_SIZE, SIZES, is_as_stored, play, screen_text, settle, utc
from tui.app import MonitorApp
from tui.dialogs.experiment import ExperimentDialog
from tui.dialogs.fault import FaultDialog
from tui.history import KEPT, ViewHistory
from tui.screens import KEY_OF_SCREEN
from tui.trackers import COUNTED_AT_ONCE
from tui.view import ViewBuilder


@pytest.fixture(autouse=True)
def _utc():
    with utc():
        yield


def monitor(cycles: int = 120) -> tuple[MonitorApp, FakeClient]:
    session = FakeSession(seed=11, cycles=cycles)
    client = FakeClient(session)
    return MonitorApp(client, Path("profiles"), clock_ns=lambda: session.now_ns, tick_s=0.0), client


@pytest.mark.slow
@pytest.mark.parametrize("size", SIZES)
def test_every_screen_is_as_it_was_looked_at(size):
    async def session():
        app, client = monitor()
        async with app.run_test(size=size) as pilot:
            await settle(app, pilot)
            for keys in (("b", "p"), ("b",)):
                play(app, client, keys)
            client.session.advance(220)
            await settle(app, pilot)
            return {mode: await show(app, pilot, key) for mode, key in KEY_OF_SCREEN.items()}

    async def show(app, pilot, key):
        await pilot.press(key)
        return await settle(app, pilot)

    for mode, text in asyncio.run(session()).items():
        is_as_stored(mode, size, text)


@pytest.mark.slow
def test_what_a_byzantine_leader_knows_of_its_peers_is_old_and_is_not_drawn_as_missing():
    async def swarm(toggles: Toggles) -> list[str]:
        app, client = monitor()
        client.session.toggles = toggles
        client.session.advance(1)
        async with app.run_test(size=(120, 40)) as pilot:
            await settle(app, pilot)
            await pilot.press(KEY_OF_SCREEN["swarm"], "tab")
            return (await settle(app, pilot)).split("\n")

    rows = [line for line in asyncio.run(swarm(BASELINE)) if "(last heartbeat)" in line]
    assert len(rows) == 3
    assert not any("─" in row or "·" in row for row in rows)
    rows = [line for line in asyncio.run(swarm(replace(BASELINE, consensus=Consensus.RAFT))) if " matched " in line]
    assert len(rows) == 3
    assert all("─" in row for row in rows)
    assert "·" in rows[2]


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_a_member_that_was_never_heard_has_its_row(size):
    async def session():
        _, client = monitor()
        client.session.unheard = {3}  # A monitor reads its first snapshot when it is created.
        app = MonitorApp(client, Path("profiles"), clock_ns=lambda: client.session.now_ns, tick_s=0.0)
        async with app.run_test(size=size) as pilot:
            first = await settle(app, pilot)
            await pilot.press(KEY_OF_SCREEN["swarm"], "tab")
            return {"monitor-unheard": first, "swarm-unheard": await settle(app, pilot)}

    for name, text in asyncio.run(session()).items():
        is_as_stored(name, size, text)


@pytest.mark.slow
def test_a_node_that_does_not_vote_is_marked():
    async def session():
        app, client = monitor()
        healthy = client.snapshot()
        abstainer = replace(healthy.nodes[3], activity=abstaining("following"))
        client.snapshot = lambda: replace(healthy, nodes=(*healthy.nodes[:3], abstainer))
        async with app.run_test(size=(120, 40)) as pilot:
            first = await settle(app, pilot)
            await pilot.press(KEY_OF_SCREEN["swarm"], "tab")
            return first, await settle(app, pilot)

    overview, swarm = asyncio.run(session())
    assert "not voting: node 3 gave up the Byzantine view" in overview
    assert re.search(r"! 3 .*not voting", overview)
    assert re.search(r"! 3 .*\n.*following, not voting", swarm)


@pytest.mark.slow
def test_an_experiment_is_chosen_run_shown_kept_and_leaves_the_toggles_as_they_were():
    async def session():
        app, client = monitor()
        before = client.session.toggles
        async with app.run_test(size=SIZES[1], notifications=True) as pilot:
            await settle(app, pilot)
            await pilot.press("a")
            assert isinstance(app.screen, ExperimentDialog)
            await pilot.press("enter")
            assert isinstance(app.screen, ExperimentDialog), "nothing is chosen yet"
            await pilot.press("p", "b", "p")
            await pilot.pause()
            text = screen_text(app)
            assert "Alternates 2 settings" in text
            assert re.search(r"At best, cycles become 4\.\d+× faster", text)
            await pilot.press("enter")
            text = await settle(app, pilot)
            assert "experiment…" in text
            assert app.current_mode == "compare"
            await pilot.press("s")
            assert "an experiment sets the toggles" in await settle(app, pilot)
            assert client.pressed == []
            deadline = time.monotonic() + 60
            while app._experiments.running is not None:
                assert time.monotonic() < deadline
                client.session.advance(6)
                await pilot.pause(0.02)
            text = await settle(app, pilot)
            assert "Last experiment" in text
            assert "faster" in text
            assert client.session.toggles == before
            (kept,) = client.kept
            assert kept["label"] == "b batching off→on"
            assert kept["contrasts"][0]["ratio"] > 2.0
            assert len(kept["spans"]) == 31

    asyncio.run(session())


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_a_running_experiment_is_as_it_was_looked_at(size):
    async def session():
        app, client = monitor()
        async with app.run_test(size=size) as pilot:
            await settle(app, pilot)
            await pilot.press(KEY_OF_SCREEN["compare"])
            running = app._experiments.start(app.live, ("b",), client.session.now_ns).experiment
            said = []
            for replicates in (1, 5):
                while running.replicates < replicates or running.place.block < 2:
                    client.session.toggles = running.wanted
                    client.session.advance(1)
                    running.observe(client.session.cycles[-1])
                said.append(await settle(app, pilot))
            return said

    first, later = asyncio.run(session())
    assert re.search(r"makes no clear difference yet\. +│", first)
    assert "enter  keep on" not in first
    assert "enter  keep on" in later
    is_as_stored("compare-running", size, later)


@pytest.mark.slow
@pytest.mark.parametrize("toggles", [BASELINE, pressed(BASELINE, "b")], ids=["from off", "from on"])
def test_enter_keeps_the_faster_setting_of_an_experiment_that_is_over(toggles):
    async def session():
        app, client = monitor()
        client.session.toggles = toggles
        async with app.run_test(size=SIZES[1]) as pilot:
            await settle(app, pilot)
            play(app, client, ("b",))
            await pilot.press(KEY_OF_SCREEN["compare"])
            assert ("enter  keep on   now: off" in await settle(app, pilot)) == (toggles == BASELINE)
            await pilot.press("enter")
            assert "keep on" not in await settle(app, pilot)
            assert client.session.toggles == pressed(BASELINE, "b")

    asyncio.run(session())


@pytest.mark.slow
def test_an_experiment_of_somebody_else_is_listed_once_it_is_over():
    async def session():
        other, others = monitor()
        async with other.run_test(size=SIZES[1]) as pilot:
            await settle(other, pilot)
            play(other, others, ("9",))
            kept = [to_dict(state) for state in other._experiments.states()]
        app, client = monitor()
        app._read_experiments = lambda: kept
        async with app.run_test(size=SIZES[1]) as pilot:
            await pilot.press(KEY_OF_SCREEN["compare"])
            for _ in range(2):
                for _ in range(8):
                    client.session.toggles = pressed(client.session.toggles, "b")
                    client.session.advance(8)
                assert "experiment…" in await settle(app, pilot)
                client.session.advance(50)
                assert re.search(r"9 all on .*[\d.]+× faster", await settle(app, pilot))
            assert len(app._experiments.states()) == 1

    asyncio.run(session())


@pytest.mark.slow
def test_enter_ends_an_experiment_with_what_is_certain_and_the_better_setting_stays():
    async def session():
        app, client = monitor()
        async with app.run_test(size=SIZES[1], notifications=True) as pilot:
            await settle(app, pilot)
            await pilot.press("a", "b", "enter")
            await pilot.pause()
            await pilot.press("enter")
            assert "no significant difference yet" in await settle(app, pilot)
            deadline = time.monotonic() + 60
            while app._experiments.running.experiment.certain is None:
                assert time.monotonic() < deadline
                client.session.advance(6)
                await pilot.pause(0.02)
            await pilot.press("enter")
            while app._experiments.running is not None:
                assert time.monotonic() < deadline
                client.session.advance(1)
                await pilot.pause(0.02)
            text = await settle(app, pilot)
            assert "ended early with enter: keeping on, which is faster" in " ".join(first_panel(text).split())
            assert client.session.toggles == pressed(BASELINE, "b")
            (kept,) = client.kept
            assert (kept["failure"], kept["accepted"]["batching"]) == ("", True)
            assert kept["replicates"] < 12
            assert to_dict(from_dict(json.loads(json.dumps(kept)))) == kept

    asyncio.run(session())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "keys", "chosen"),
    [
        (("c",), (), ("c",)),
        (("c",), ("c",), ("c",)),
        (("d",), ("b",), ("b",)),
        (("d",), ("b", "p"), ("b", "p")),
        (("9",), (), ("0",)),
    ],
)
def test_what_the_dialog_suggests_is_the_last_change_until_a_key_is_pressed(before, keys, chosen):
    async def session():
        app, client = monitor()
        async with app.run_test(size=SIZES[1]) as pilot:
            await pilot.press(*before)
            client.session.advance(40)
            await settle(app, pilot)
            await pilot.press("a", *keys)
            dialog = app.screen
            assert isinstance(dialog, ExperimentDialog)
            return dialog._chosen

    assert asyncio.run(session()) == chosen


@pytest.mark.slow
def test_a_switch_with_too_few_cycles_before_it_leads_to_an_experiment():
    async def session():
        app, client = monitor(cycles=10)
        async with app.run_test(size=SIZES[1]) as pilot:
            await pilot.press("9")
            client.session.advance(100)
            text = await settle(app, pilot)
            assert "Last key: 9, all on" in text
            assert "Mean times of 7 → 97 cycles" in text
            assert re.search(r"whole cycle .* [\d.]+× faster \(", text)
            assert re.search(r"Cycles are [\d.]+× faster", text)
            await pilot.press("a", "enter")
            assert app._experiments.running.experiment.design.cells == (pressed(BASELINE, "9"), BASELINE)

    asyncio.run(session())


@pytest.mark.slow
def test_results_of_earlier_sittings_are_shown_again_with_one_ratio_each():
    async def session():
        app, client = monitor()
        async with app.run_test(size=SIZES[2]) as pilot:
            await settle(app, pilot)
            play(app, client, ("b",))
            client.session.press("b")
            client.session.advance(40)
            await settle(app, pilot)
            for keys in (("b",), ("b", "p")):
                play(app, client, keys)
            states = app._experiments.states()
            await pilot.press(KEY_OF_SCREEN["compare"])
            shown = await settle(app, pilot)
        kept = [json.loads(json.dumps(to_dict(state))) for state in states]
        again = MonitorApp(client, clock_ns=lambda: client.session.now_ns, tick_s=0.0, experiments=[{}, *kept])
        async with again.run_test(size=SIZES[2]) as pilot:
            await pilot.press(KEY_OF_SCREEN["compare"])
            assert await settle(again, pilot) == shown
        assert [to_dict(from_dict(values)) for values in kept] == kept
        return states[1], shown

    switched_off, shown = asyncio.run(session())
    ratio = switched_off.result.main.ratio.ratio
    assert ratio > 1.1, "told from off to on, though it ran the other way"
    assert f"{ratio:.2f}× faster" in shown
    assert "on→off" not in shown


@pytest.mark.slow
@pytest.mark.parametrize("size", SIZES[:2])
@pytest.mark.parametrize("keys", [("b",), ("9",), ("b", "p", "s")], ids="".join)
@pytest.mark.ci_cases("b-size0", "9-size0", "bps-size0")
def test_an_experiment_is_told_whole_where_there_is_little_room(size, keys):
    async def session():
        app, client = monitor()
        async with app.run_test(size=size) as pilot:
            await pilot.press("2")
            said = [await settle(app, pilot)]
            running = app._experiments.start(app.live, keys, client.session.now_ns)
            said.append(await settle(app, pilot))
            running.experiment.give_up("stopped by hand")
            app._experiments.end(client.session.now_ns)
            said.append(await settle(app, pilot))
            play(app, client, keys)
            assert "…" not in first_panel(await settle(app, pilot))
            await pilot.press("U")
            said.append(await settle(app, pilot))
            return said

    nothing, running, ended_early, ended = (first_panel(text) for text in asyncio.run(session()))
    for text in (nothing, running, ended_early, ended):
        assert "…" not in text
    assert "Each setting keeps a row here" in nothing
    assert "stop it" in running
    assert "ended early: stopped by hand" in ended_early
    assert "what-if at most" in ended
    assert "consensus (QUIC) ÷20" in ended or ("assumptions" in ended and keys != ("b",))


def first_panel(text: str) -> str:
    """Return the joined lines of the experiment's panel, or else of the panel at the upper left."""
    rows = text.split("\n")[1:]
    rows = rows[next((at for at, row in enumerate(rows) if re.match("╭─ (Last e|E)xperiment", row)), 0) :]
    width = rows[0].index("╮")
    inside = itertools.takewhile(lambda row: row[0] == "│", (row[:width] for row in rows[1:]))
    return " ".join(" ".join(row.strip("│ ") for row in inside).split())


@pytest.mark.slow
def test_a_stops_an_experiment_and_puts_the_toggles_back():
    async def session():
        app, client = monitor()
        before = client.session.toggles
        async with app.run_test(size=SIZES[0], notifications=True) as pilot:
            await settle(app, pilot)
            await pilot.press("a", "d", "enter")
            for _ in range(30):
                client.session.advance(5)
                await pilot.pause(0.02)
            await pilot.press("a")
            while app._experiments.running is not None:
                await pilot.pause(0.02)
            text = await settle(app, pilot)
            assert "stopped by hand" in text
            assert client.session.toggles == before
            assert app._experiments.running is None
            assert client.kept[0]["failure"] == "stopped by hand"

    asyncio.run(session())


@pytest.mark.slow
def test_a_click_on_a_tab_shows_its_screen():
    async def session():
        app, _ = monitor()
        async with app.run_test(size=SIZES[0]) as pilot:
            for mode in reversed(KEY_OF_SCREEN):
                await pilot.click(offset=((await settle(app, pilot)).index(mode), 0))
                assert f"[{KEY_OF_SCREEN[mode]} {mode}]" in await settle(app, pilot)
                assert app.current_mode == mode

    asyncio.run(session())


@pytest.mark.slow
def test_looking_back_over_the_sitting_and_returning():
    async def session():
        app, client = monitor(cycles=10)
        async with app.run_test(size=SIZES[1]) as pilot:
            steps = re.findall(r"step ([\d,]+)", await settle(app, pilot))[:1]
            for _ in range(12):
                client.session.advance(40)
                text = await settle(app, pilot)
                steps.append(re.findall(r"step ([\d,]+)", text)[0])
            await pilot.press("left", "left", "left")
            text = await settle(app, pilot)
            assert "FROZEN" in text
            assert f"step {steps[-3]}" in text
            await pilot.press("home")
            assert f"step {steps[0]}" in await settle(app, pilot)
            await pilot.press("right")
            assert f"step {steps[1]}" in await settle(app, pilot)
            client.session.advance(40)
            assert f"step {steps[1]}" in await settle(app, pilot), "the past stands still"
            await pilot.press("end")
            assert "FROZEN" not in await settle(app, pilot)

    asyncio.run(session())


@pytest.mark.slow
def test_looking_back_shows_the_prices_up_to_then():
    async def session():
        app, client = monitor(cycles=10)
        async with app.run_test(size=SIZES[1]) as pilot:
            await pilot.press("4")
            for _ in range(4):
                client.session.advance(40)
                await settle(app, pilot)
            await pilot.press("left", "left")
            await settle(app, pilot)
            past = app.shown()
            assert past.chart.steps[-1] == past.snapshot.cycles[-1].step < client.session.cycles[-1].step
            await pilot.press("right_square_bracket")
            await settle(app, pilot)
            assert app.shown().chart.instrument == app.shown().instrument != past.instrument
            await pilot.press("end")
            await settle(app, pilot)
            assert app.shown().chart.steps[-1] == client.session.cycles[-1].step

    asyncio.run(session())


@pytest.mark.slow
def test_the_history_of_a_long_sitting_is_bounded_and_reaches_its_start():
    session = FakeSession(seed=1, cycles=5)
    builder, history = ViewBuilder(), ViewHistory()
    first = builder.update(session.snapshot(), session.now_ns)
    for second in range(3 * KEPT):
        history.add(replace(first, now_ns=session.now_ns + second * 1_000_000_000))
    assert len(history) <= KEPT
    assert history.at(0).now_ns == session.now_ns
    assert history.at(len(history) - 1).now_ns == session.now_ns + (3 * KEPT - 1) * 1_000_000_000
    history.add(replace(history.at(0), snapshot=replace(history.at(0).snapshot, cycles=())))
    assert len(history.at(0).snapshot.cycles) == 1


def test_a_past_view_has_its_predicted_gains_for_as_long_as_its_cycles_are_kept():
    session, history = FakeSession(seed=1, cycles=5), ViewHistory()
    view = ViewBuilder().update(session.snapshot(), session.now_ns)
    shown = view.gains["quic_consensus"]
    history.add(view)
    assert history.at(0).gains["quic_consensus"] == shown
    history.add(replace(view, snapshot=replace(view.snapshot, cycles=view.snapshot.cycles[-2:])))
    assert str(history.at(0).gains["quic_consensus"].halved) == "–"


def test_results_of_experiments_are_not_packed_anew_each_second():
    session, history = FakeSession(seed=1, cycles=5), ViewHistory()
    first = ExperimentState((), "first", False, 0, 0, 0, None, "stopped by hand", Projection(1.0, ""), 1, 2, ())
    running = replace(first, label="second", running=True)
    history.add(ViewBuilder().update(session.snapshot(), session.now_ns, experiments=(first, running)))
    past = history.at(0)
    assert past.results[0] is first
    assert past.experiment == running


def test_between_ticks_of_the_table_it_stands_unless_a_key_or_other_toggles_ask_for_it():
    session, builder = FakeSession(seed=1, cycles=5), ViewBuilder()

    def cycles_in_table(at_once: bool = False) -> int:
        session.advance(1)
        return builder.update(session.snapshot(), session.now_ns, at_once=at_once).table.cycles

    assert [cycles_in_table() for _ in range(4)] == [6, 6, 8, 8]
    assert [cycles_in_table(at_once=True) for _ in range(2)] == [10, 11]
    assert cycles_in_table() == 11
    session.press("b")
    assert cycles_in_table() == 1


def test_percentiles_are_of_every_cycle_whenever_they_are_first_shown():
    session, builder = FakeSession(seed=1), ViewBuilder()
    for _ in range(COUNTED_AT_ONCE + 20):
        session.advance(1)
        builder.update(session.snapshot(), session.now_ns)
    view = builder.update(session.snapshot(), session.now_ns, with_percentiles=True)
    assert view.histogram_cycles == COUNTED_AT_ONCE + 20
    assert view.heat is not None


@pytest.mark.slow
def test_a_fault_from_the_keyboard_is_named_while_it_is_on():
    async def session():
        app, client = monitor()
        async with app.run_test(size=SIZES[0], notifications=True) as pilot:
            await settle(app, pilot)
            await pilot.press("f", "c")
            assert isinstance(app.screen, FaultDialog), "no node is chosen yet"
            await pilot.press("7", "3")
            await pilot.pause()
            assert "● 3" in " ".join(screen_text(app).split()).replace("●  3", "● 3")
            await pilot.press("c")
            text = await settle(app, pilot)
            assert client.faults == [(3, "cut off")]
            assert "node 3 is cut off" in text.split("\n")[-1]
            assert "fault: node 3 is cut off" in text.split("\n")[-2]
            await pilot.press("f", "1", "k")
            await settle(app, pilot)
            assert client.faults[-1] == (1, "kill")
            client.fault_error = RuntimeError("no such process")
            await pilot.press("f", "0", "p")
            assert "no such process" in await settle(app, pilot)
            await pilot.press("f", "escape")
            await settle(app, pilot)
            assert len(client.faults) == 2

    asyncio.run(session())


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_who_is_in_control_is_shown_and_a_key_changes_it(size):
    async def session():
        app, client = monitor()
        async with app.run_test(size=size, notifications=True) as pilot:
            await settle(app, pilot)
            client.session.in_control = InControl(203, "operator-3", "bob@elsewhere", 1)
            assert "operator-3" in (await settle(app, pilot)).split("\n")[0]
            await pilot.press("C")
            assert "operator-0 (ann@desk) is in control" in await settle(app, pilot)
            client.session.now_ns += 6_000_000_000
            first = (await settle(app, pilot)).split("\n")[0]
            assert "operator" not in first
            assert ("in control" in first) == (size != SIZES[0]), "oneself is no news on a narrow screen"
            mine = client.session.in_control
            client.session.in_control = InControl(203, "operator-3", "bob@elsewhere", 2)
            assert "no longer in control" in await settle(app, pilot)
            app.clear_notifications()
            client.session.in_control = mine
            await settle(app, pilot)
            await pilot.press("C")
            await settle(app, pilot)
            assert client.session.in_control is None
            client.read_only = True
            await pilot.press("C")
            assert "this monitor is read-only" in await settle(app, pilot)

    asyncio.run(session())


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_a_profile_in_a_and_b_is_shown_by_function_and_as_a_flame(size, tmp_path, monkeypatch):
    async def session():
        app, client = monitor()
        app.profiles.directory = tmp_path
        async with app.run_test(size=size, notifications=True) as pilot:
            await settle(app, pilot)
            await pilot.press("5")
            await settle(app, pilot)
            app.action_show_tab("flame")
            assert "follows the cycle through all processes" in await settle(app, pilot)
            app.action_show_tab("heat")
            await pilot.press("2")
            play(app, client, ("b",))
            client.session.advance(60)  # nobody saw it run: for a while it looks like somebody else's
            await settle(app, pilot)
            client.export_gate = asyncio.Event()
            await pilot.press("e")
            assert "profiling for 0 s, now A all off" in await settle(app, pilot)
            client.session.toggles = pressed(BASELINE, "b")
            client.session.advance(60)
            assert re.search(r"profiling for [1-9]\d* s, now B batch", await settle(app, pilot))
            await pilot.press("s")
            assert "s ignored: an A/B profile is running" in await settle(app, pilot)
            await pilot.press("a")
            assert "cannot run an experiment while" in await settle(app, pilot)
            assert client.pressed == []
            client.export_gate.set()
            while "Flame view of the cycle at" not in await settle(app, pilot):
                await pilot.pause(0.02)
            assert re.search(r"▼cycle\._coordinate( | .*\n│ │)-57%", await settle(app, pilot))
            await pilot.press("2", "tab")
            text = await settle(app, pilot)
            assert "_transmit quic.py:260" in text
            assert "-687.5" in text, "(180,000 - 620,000) µs over 640 decisions"
            assert (tmp_path / "20251115-143000" / "diff.csv").exists()

    asyncio.run(session())


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_the_book_of_one_instrument_after_another(size):
    async def session():
        app, client = monitor()
        async with app.run_test(size=size, notifications=True) as pilot:
            await settle(app, pilot)
            await pilot.press("4")
            if size == SIZES[0]:
                assert "Book of" not in await settle(app, pilot)
                await pilot.press("tab", "tab")
            await pilot.press("tab")
            text = await settle(app, pilot)
            first, second = [row.instrument for row in client.snapshot().positions][:2]
            assert f"Book of {first}" in text
            assert "spread" in text
            assert "● 15" in text
            assert app.screen.query_one("LadderPanel").region.right == size[0]
            await pilot.press("]")
            assert f"Book of {second}" in await settle(app, pilot)
            await pilot.press("[", "[")
            last = client.snapshot().positions[-1].instrument
            assert f"Book of {last}" in await settle(app, pilot)

    asyncio.run(session())


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_the_latency_of_one_span_after_another_over_time(size):
    async def session():
        app, _ = monitor()
        async with app.run_test(size=size, notifications=True) as pilot:
            await settle(app, pilot)
            await pilot.press("5")
            text = await settle(app, pilot)
            assert "“whole cycle” over time" in text
            assert "█" in text
            await pilot.press("]")
            assert "“market data” over time" in await settle(app, pilot)
            if size != SIZES[2]:
                await pilot.press("tab")
                text = await settle(app, pilot)
                assert "over time" not in text
                assert "Flame view" in text

    asyncio.run(session())


@pytest.mark.slow
def test_a_factorial_result_tells_its_main_effects_and_a_fault_that_is_over():
    async def session():
        app, client = monitor()
        async with app.run_test(size=SIZES[1]) as pilot:
            await settle(app, pilot)
            started = app._experiments.start(app.live, ("b", "p"), client.session.now_ns)
            started.saw(("fault: node 2 sends 20 ms late",))
            experiment = started.experiment
            while not experiment.finished:
                client.session.toggles = experiment.wanted
                client.session.advance(1)
                experiment.observe(client.session.cycles[-1])
            client.session.toggles = experiment.design.cells[0]
            app._experiments.end(client.session.now_ns)
            await pilot.press("2")
            return experiment.result, await settle(app, pilot)

    result, text = asyncio.run(session())
    for effect in result.main_effects:
        stated = f"{duration_change(*result.side_times_ms(effect))}  {ratio_text(effect.ratio)}"
        assert re.search(f"{name_of(effect.contrast.name)} off → on +{re.escape(stated)}", text)
        assert text.count(stated) == 2, "the table has the same figures"
    assert "fault: node 2 sends 20 ms late" in text


def test_somebody_elses_experiment_is_told_and_measured_by_nobody_else():
    async def session():
        app, client = monitor()
        async with app.run_test(size=SIZES[1]) as pilot:
            await settle(app, pilot)
            experiment = InterleavedExperiment(toggle_design(client.session.toggles, ("b",)))
            while experiment.replicates < 3:
                client.session.toggles = experiment.wanted
                client.session.advance(1)
                experiment.observe(client.session.cycles[-1])
            text = await settle(app, pilot)
            assert "sets the toggles" in text
            assert "experiment…" in text.split("\n")[0]
            assert "Last key" not in text
            await pilot.press("a")
            assert "another operator's experiment is running" in await settle(app, pilot)
            client.session.advance(60)
            assert "sets the toggles" not in await settle(app, pilot)

    asyncio.run(session())


@pytest.mark.slow
def test_keys_pressed_at_the_pace_of_an_experiment_are_not_mistaken_for_one():
    async def session():
        app, client = monitor()
        async with app.run_test(size=SIZES[0]) as pilot:
            for key in "bsmoxzpc":
                await pilot.press(key)
                await settle(app, pilot)
                client.session.advance(20)
                assert f"Last key: {key}" in await settle(app, pilot)

    asyncio.run(session())
