"""The flame view after `e`: opening, the cursor, zoom, search and the keys that stay the monitor's."""

from __future__ import annotations

import asyncio
import gc
import re
from dataclasses import replace
from pathlib import Path

import pytest

from core.model.toggles import BASELINE, OPTIMISED
from core.observe.client.profile.gathered import Unsampled
from core.observe.client.profile_snapshot import LeaderProfile, PairDiff, difference, write_pair
from core.timing.stacks import flame
from tests.support.cycle_profile import files_of, write_profile
from tests.support.program import WMA, FakeProgram
from tests.support.tui.fixtures import FOLDED_A, FOLDED_B, FakeSession
from tests.support.tui.pilot import monitor, settle
from tui.actions.profile import profile_shown
from tui.dialogs.help import HelpScreen
from tui.flame_graph import Box, flame_graph
from tui.keys import parse_keys, shown_keys
from tui.view import ProfileShown, ViewBuilder
from tui.widgets.profile.flame import FlamePanel

pytestmark = pytest.mark.slow

FOLDER = Path("profiles/20251115-143000")


def explore(body, folded=FOLDED_B, before=(), shown=None, size=(80, 24)):
    """Press the keys `before`, deliver a profile, and run `body(app, press, pilot)`; `press` returns the screen."""

    async def session():
        app, _ = monitor()
        async with app.run_test(size=size, notifications=True) as pilot:

            async def press(*keys):
                await pilot.press(*keys)
                await settle(app, pilot)
                return await settle(app, pilot)

            await press()
            await press(*before)
            app.call_later(app.profiles.show, FOLDER, shown or flame_graph(ProfileShown("x", flame(folded)), FOLDER))
            await press()
            await body(app, press, pilot)

    asyncio.run(session())


@pytest.mark.parametrize("before", [(), ("space",), ("5", "Z")])
def test_it_opens_after_an_export_and_names_the_folder(before):
    async def body(app, press, pilot):
        text = await press()
        assert f"Open {FOLDER}/report.html" in text
        assert "Hottest functions" in text
        assert "best_matches dtw_batch.py:44" in text
        assert not app.screen.query("Toast")

    explore(body, before=before)


def test_a_new_profile_frees_the_previous_one():
    def boxes() -> int:
        return sum(isinstance(each, Box) and each.names == ["earlier"] for each in gc.get_objects())

    async def body(app, press, pilot):
        for folded in (b"a 5000\nearlier 5000\n", FOLDED_B):
            app.call_later(app.profiles.show, FOLDER, flame_graph(ProfileShown("x", flame(folded)), FOLDER))
            await press()
            assert bool(boxes()) == (folded != FOLDED_B)

    explore(body)


def test_an_open_dialog_stays_open():
    async def body(app, press, pilot):
        assert isinstance(app.screen, HelpScreen)
        assert str(FOLDER) in await press()
        assert "report.html" in await press("escape", "5", "tab")

    explore(body, before=("question_mark",))


def test_the_cursor_moves_and_zooms_and_then_returns_the_arrows_to_the_history():
    async def body(app, press, pilot):
        assert "▶trader._judge" in await press("down", "down", "down", "right")
        assert app.frozen is None
        text = await press("enter")
        assert "zoomed in" in text
        assert "_coordinate" not in text
        assert "zoomed in" not in await press("escape")
        assert "▶" not in await press("escape")
        await press("left")
        assert app.frozen is not None

    explore(body)


def test_a_click_selects_and_a_double_click_zooms():
    async def body(app, press, pilot):
        await pilot.click(FlamePanel, offset=(4, 5))
        assert "▶cycle._coordinate" in await press()
        await pilot.double_click(FlamePanel, offset=(4, 5))
        assert "zoomed in" in await press()

    explore(body)


def test_a_search_marks_boxes_and_leads_to_a_function_too_small_to_draw():
    async def body(app, press, pilot):
        assert "●trader._judge" in await press("slash", *"judge")
        assert "no function matches" in await press("x")
        await press("escape", "slash", *"tiny", "enter")
        assert "▶a.tiny" in await press("enter", "enter")

    explore(body, FOLDED_B + b"run_forever base_events.py:600;tiny a.py:1 10\n")


def test_a_deep_stack_unfolds_and_scrolls_with_the_cursor():
    async def body(app, press, pilot):
        assert "all › 29 more › f29 100%" in await press()
        assert "↓22 more" in await press("full_stop")
        assert "▶f29" in await press(*["down"] * 31)

    explore(body, ";".join(f"f{k}" for k in range(30)).encode() + b" 1000\n")


def test_a_profile_of_an_idle_loop_can_be_explored():
    async def body(app, press, pilot):
        assert "0.0 s busy of 2.0 s" in await press()
        assert "▶" in await press("down", "right", "enter", "down", "full_stop", "up")

    explore(body, b"MainThread;run runners.py:86 2000000\n")


def test_the_users_own_keys_move_the_cursor_and_are_shown():
    async def body(app, press, pilot):
        keymap = parse_keys("next_row=n")
        app.set_keymap(keymap)
        app.own_keys = shown_keys(keymap)
        assert " n  select" in await press()
        assert "▶" in await press("n")

    explore(body)


def test_a_pair_gives_the_change_in_text(tmp_path):
    sides = [LeaderProfile(t, files_of(text), 640) for t, text in ((BASELINE, FOLDED_A), (OPTIMISED, FOLDED_B))]
    write_pair(tmp_path, *sides, difference(*sides))

    async def body(app, press, pilot):
        text = await press()
        assert "▼cycle._coordinate -57%" in text
        assert "│trader._judge ~" in text
        assert "1,921.9 → 828.1 µs per decision" in await press("down", "down", "down")

    explore(body, shown=profile_shown(tmp_path, difference(*sides), OPTIMISED))


def styles_by_label(snapshot, profile) -> dict[str, str]:
    view = replace(ViewBuilder().update(snapshot, snapshot.taken_ns), profile=profile)
    rows = FlamePanel().rows(view, 116, 12)
    return {part.text.strip("│ "): part.style.removesuffix("-pale") for row in rows for part in row}


CYCLE = {
    "orders;gateway;[disk]": 20,
    "orders;gateway;taking orders;check;tally": 10,
    "orders;venue;[network]": 5,
    "consensus (QUIC);node-0 (leader);voting": 15,
}


def test_a_cycles_graph_opens_with_the_answer_and_both_times(tmp_path):
    write_profile(tmp_path, CYCLE, not_sampled={"node-3": Unsampled.SILENT}, former_leader="node-3")

    async def body(app, press, pilot):
        text = await press()
        assert "Slowest stage: orders, 70%. Its main process: gateway, 60% of the cycle." in text
        assert "Largest causes there: disk 40% of the cycle, taking orders 20%." in text
        assert "The profile restarted under a new leader, because node-3 no longer led." in text
        assert "Not sampled: node-3 (no response)." in text
        assert "Cycle: 100 ms sampled (10 cycles), scaled by stage to 50.0 ms unsampled." in text
        assert re.search(r"\[disk\] +20\.00 +20\.00 +40%", text)
        assert "35.00 ms, 70% of the cycle" in await press("down", "down")

    explore(body, shown=profile_shown(tmp_path, None, BASELINE))


def test_a_cycles_boxes_have_the_colours_of_screen_1_and_keep_their_levels(tmp_path):
    write_profile(tmp_path, CYCLE)
    styles = styles_by_label(FakeSession(cycles=1).snapshot(), profile_shown(tmp_path, None, BASELINE))
    assert styles["orders 70%"] == styles["gateway 60%"] == styles["check › tally 20%"] == "flame-orders"
    assert styles["consensus (QUIC) 30%"] == styles["node-0 (leader) 30%"] == styles["voting 30%"] == "flame-consensus"


def test_a_pair_of_cycles_says_what_left_the_path(tmp_path):
    write_profile(tmp_path / "a", CYCLE)
    write_profile(tmp_path / "b", CYCLE | {"orders;gateway;[disk]": 2, "orders;gateway;taking orders;check;tally": 0})

    async def body(app, press, pilot):
        text = await press()
        assert "A cycle takes 50.0 ms in A and 22.0 ms in B (other cycles than on screen 2)." in text
        assert "B removes from the path: disk 18.0 ms, tally 10.0 ms." in text
        assert "▼gate" in text
        assert "Cycle: 50.0 → 22.0 ms, 100 → 44.0 ms sampled." in text

    explore(body, shown=profile_shown(tmp_path, PairDiff(BASELINE, OPTIMISED, 200, 200, ()), OPTIMISED))


def test_one_sampled_cycle_marks_only_the_stages(tmp_path):
    write_profile(tmp_path / "a", CYCLE, cycles=1)
    write_profile(tmp_path / "b", CYCLE | {"orders;gateway;[disk]": 2})

    async def body(app, press, pilot):
        text = await press()
        assert "Sampled 1 cycle of A and 10 of B: too few to compare below the stages." in text
        assert "▼orders" in text
        assert "│gateway ~" in text

    explore(body, shown=profile_shown(tmp_path, PairDiff(BASELINE, OPTIMISED, 20, 200, ()), OPTIMISED))


def test_a_profile_without_a_cycle_says_so(tmp_path):
    write_profile(tmp_path, {"[no cycle ran]": 1}, cycles=0)
    styles = styles_by_label(FakeSession(cycles=1).snapshot(), profile_shown(tmp_path, None, BASELINE))
    assert next(iter(styles)).startswith("No cycle ran while sampling")


def test_a_programs_timed_stage_colours_its_callees():
    snapshot = FakeProgram().advance(20).snapshot()
    file = Path(snapshot.loop.spans[WMA].file)
    stage = f"weighted_average {file.name}:12"
    folded = f"{stage} 300\n{stage};dot maths.py:1 300\nlog bot.py:1 400\n".encode()
    styles = styles_by_label(snapshot, ProfileShown("x", flame(folded)))
    assert styles[f"{file.stem}.weighted_average 60%"] == styles["maths.dot 30%"] != styles["bot.log 40%"]


def test_a_tall_graph_writes_the_class_above_the_function_and_both_lines_select():
    async def body(app, press, pilot):
        assert re.search(r"│NodeEndpoint .*\n.*│\._readable 15%", await press())
        await pilot.click(FlamePanel, offset=(110, 6))
        assert "▶NodeEndpoint" in await press()

    explore(body, b"main a.py:1 850\nNodeEndpoint._readable endpoint.py:1 150\n", size=(120, 40))


def test_a_clock_is_explained_and_a_box_without_a_name_hides_its_callees():
    async def body(app, press, pilot):
        assert "thread_time_ns (a clock: the cost of measuring)" in await press()
        panel = app.screen.query_one(FlamePanel)
        drawn = {box.names[0] for level in panel._drawn.values() for _, _, box in level}
        assert "small" in drawn
        assert "left" not in drawn

    explore(body, b"main;thread_time_ns 960000\nmain;small;left 20000\nmain;small;right 20000\n")
