"""The cycle screen as a user drives it, and what the other screens say about slow cycles and waiting."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import replace
from itertools import groupby

import pytest
from msgspec.structs import replace as replace_trace

from core.model.spans import NAMES
from core.model.traced_cycles import CycleCause, Segment, StageCall, slowest
from tests.support.tui.fixtures import FakeSession
from tests.support.tui.pilot import drive, settle
from tui.view import ViewBuilder
from tui.widgets.cycle.strip import LABEL_CELLS, StripPanel
from tui.widgets.waterfall import WaterfallPanel

pytestmark = pytest.mark.slow


def on_screen(body, size=(120, 40), cycles=300):
    """Run `body(app, session, press)` on screen 6. `press(*keys)` returns the screen's text after those keys."""

    async def run(app, client, pilot):
        async def press(*keys):
            await pilot.press(*keys)
            return await settle(app, pilot)

        press.pilot = pilot
        await press("6")
        await body(app, client.session, press)

    drive(size, run, cycles=cycles)


def number(text: str) -> int:
    return int(re.search(r"Cycle ([\d,]+) took", text)[1].replace(",", ""))


def slow_numbers(session) -> list[int]:
    return [each.cycle for each in session.snapshot().traced if each.verdict]


def test_the_screen_follows_the_latest_slow_cycle_until_one_is_selected():
    async def body(app, session, press):
        before = slow_numbers(session)
        assert number(await press()) == before[-1]
        assert number(await press("{")) == before[-2]
        session.advance(200)
        session.snapshot()
        session.tracer.kept = tuple(each for each in session.tracer.kept if each.cycle > before[-1])
        text = await press()
        assert number(text) == before[-2]
        assert "for its disk, and the quorum needed its vote" in text
        assert number(await press("escape")) == slow_numbers(session)[-1]
        assert "no later slow cycle is kept" in await press("}")

    on_screen(body)


def test_w_walks_down_the_slowest_cycles_from_any_screen_even_without_their_records():
    async def body(app, session, press):
        ranked = [each.cycle for each in slowest(session.snapshot().traced)]
        while len(session.cycles) > 2:
            session.cycles.popleft()
        assert [number(await press("1", "W")), number(await press("W"))] == ranked[:2]

    on_screen(body)


@pytest.mark.parametrize("size", [(80, 24), (100, 30), (120, 40), (200, 50)])
@pytest.mark.ci_cases("size0")
def test_causes_that_a_members_system_hides_are_named(size):
    async def body(app, session, press):
        assert "/proc" not in await press("W")
        limits = {"without_schedstat": ("node-2", "gateway"), "without_syscall": ("node-2", "gateway", "venue")}
        session.tracer.kept = tuple(replace_trace(each, **limits) for each in session.tracer.kept)
        for keys, figures in ((("escape", "W"), "critical path:"), (("left",), "leader node")):
            for key in keys:
                text = " ".join((await press(key)).replace("│", " ").split())
            assert figures in text
            assert (
                "Cannot detect in node 2 and the gateway (no schedstat in /proc): another thread, waiting for a CPU, "
                "process frozen. May miss in 3 processes (no syscall in /proc): disk, network, lock or sleep."
            ) in text

    on_screen(body, size)


def test_a_cycle_without_a_trace_says_why_and_shows_its_record():
    async def body(app, session, press):
        slow = number(await press())
        text = await press("left_square_bracket", "left")
        assert number(text) == slow - 2
        assert "it was not slow" in text
        assert "leader node 2  rounds 20" in text
        assert re.search(r"voting +[\d.]+ ms ━", text)
        session.tracer.kept = None
        assert "earlier releases record none" in await press("escape")
        assert "earlier releases record none" in await press("1")

    on_screen(body)


def test_a_click_selects_a_bar_or_the_slowest_cycle_of_a_range():
    async def body(app, session, press):
        strip = app.screen.query_one(StripPanel)
        room = strip.size.width - LABEL_CELLS
        await press.pilot.click(strip, offset=(2 + LABEL_CELLS + room - 5, 3))
        assert number(await press()) == session.cycle - 4
        first = slow_numbers(session)[0]
        await press.pilot.click(strip, offset=(2 + LABEL_CELLS + (first - 1) // 3, 1))
        assert number(await press()) == first

    on_screen(body)


def test_the_timeline_zooms_and_pans_within_the_cycle():
    async def body(app, session, press):
        selection = app.screen.selection
        _, whole = selection.window
        assert "zoomed to" in await press("plus", "plus")
        await press(*["right"] * 9)
        assert selection.window == pytest.approx((0.75 * whole, whole), abs=2)
        await press.pilot.click(WaterfallPanel, offset=(45, 1))
        assert selection.window[1] - selection.window[0] == pytest.approx(whole / 8, abs=2)
        await press(*["plus"] * 20, "escape")
        assert (selection.window, selection.is_selected) == ((0, whole), True)

    on_screen(body)


def test_a_past_view_shows_the_cycles_of_its_time():
    async def body(app, session, press):
        then = slow_numbers(session)
        session.advance(2_100)
        session.snapshot()
        session.tracer.kept = tuple(each for each in session.tracer.kept if each.cycle > 300)
        await press()
        text = await press("ctrl+home")
        assert "FROZEN" in text
        assert number(text) == then[-1]
        assert "a usual cycle" in text

    on_screen(body)


def test_skipped_cycles_threads_and_a_strategys_parts_are_shown_as_plain_text():
    async def body(app, session, press):
        last = next(each for each in reversed(session.snapshot().traced) if each.verdict)
        end_ns = last.path[-1].end_ns
        odd = replace_trace(
            last,
            cycle=session.cycle,
            skipped=7,
            others=(Segment(0, end_ns, CycleCause.COMPUTING, "node-2", "[/b]\x1b[2Jfeed"),),
            stages=(StageCall("mine", 1, 0, end_ns), StageCall("mine/[red]part", 2, 0, end_ns // 2)),
        )
        session.tracer.kept = (*session.tracer.kept, odd)
        assert "feed" in await press(), "details get the rows that are left over"
        panel = app.screen.query_one(WaterfallPanel)
        crowded = "".join(part.text for row in panel.rows(panel._view, 116, 12) for part in row)
        assert "feed" not in crowded, "a thread that is off the critical path is a detail"
        text = await press("U")
        for expected in ("at least 7 more not traced", " [/b]?[2Jfeed", "  [red]part"):
            assert expected in text

    on_screen(body)


def test_rows_that_do_not_fit_are_counted_and_reachable():
    async def body(app, session, press):
        text = await press("U")
        assert "more rows" in text
        assert "order_validation" not in text
        assert "order_validation" in await press("down", "end")

    on_screen(body, size=(80, 24))


def test_screens_5_and_6_lead_with_a_sentence_and_show_identifiers_only_unfolded():
    async def body(app, session, press):
        for key, answer in (("6", "Cycle "), ("5", "Largest part: ")):
            text = await press(key)
            assert text.split("\n")[2].startswith(f"│ {answer}")
            assert [name for name in NAMES if name in text] == []
            assert "pattern_matching_dtw" in await press("U")
            await press("U")

    on_screen(body)


def test_a_slowdown_under_overload_names_no_stage():
    snapshot = FakeSession(cycles=500).snapshot()
    slower = (
        replace(each, wall_ms=3 * each.wall_ms, exclusive_ms=3 * each.exclusive_ms, run_queue_ms=2 * each.wall_ms)
        for each in snapshot.cycles[160:]
    )
    view = ViewBuilder().update(replace(snapshot, cycles=(*snapshot.cycles[:160], *slower)), snapshot.taken_ns)
    (alert,) = view.alerts
    assert re.fullmatch(r"drift: cycle time .* ms\)", alert.text)


def test_an_overloaded_machine_is_named_with_the_slowest_stage():
    async def body(app, session, press):
        assert "start here" in await press("5")
        session.advance(40)
        for at in range(-40, 0):
            each = session.cycles[at]
            session.cycles[at] = replace(each, run_queue_ms=0.6 * each.wall_ms, cpu_ms=0.2 * each.wall_ms)
        for key in "51":
            text = await press(key)
            assert "cycles wait 60% of their time for a CPU" in text
            assert re.search("start here|Slowest: ", text)

    on_screen(body)


def test_a_snapshot_keeps_the_screen_and_names_the_file_of_its_cycles():
    async def body(app, session, press):
        await press("e")
        while not app._notifications:
            await press.pilot.pause(0.02)
        assert "slow_cycles.json" in next(iter(app._notifications)).message
        assert app.current_mode == "cycle"

    on_screen(body)


def plant(session, *path: tuple[int, CycleCause, str, str]) -> None:
    """Add a slow cycle whose critical path consists of (ms, cause, process, thread)."""
    last = next(each for each in reversed(session.snapshot().traced) if each.verdict)
    segments, parts_ms, at_ns = [], Counter(), 0
    for ms, *rest in path:
        segments.append(Segment(at_ns, at_ns := at_ns + ms * 1_000_000, *rest, where="feed:parse:18"))
        parts_ms[rest[0]] += ms
    session.cycles[-1] = replace(session.cycles[-1], wall_ms=at_ns / 1e6)
    changed = {"ms": at_ns / 1e6, "path": tuple(segments), "others": (), "parts_ms": dict(parts_ms)}
    session.tracer.kept = (*session.tracer.kept, replace_trace(last, cycle=session.cycle, **changed))


def test_a_small_legend_explains_the_largest_causes_and_counts_the_rest(monkeypatch):
    monkeypatch.setenv("NO_COLOR", "1")

    async def body(app, session, press):
        large = {CycleCause.GIL: 290, CycleCause.LOCK_OR_SLEEP: 230, CycleCause.CPU_QUEUE: 170}
        plant(session, *((large.get(cause, 100), cause, "gateway", "") for cause in CycleCause))
        legend = (await press()).partition("on/off path:")[2]
        assert legend.startswith("  Tt another thread  Ll lock or sleep  Qq waiting for a CPU")
        explained = re.findall(r"(?:▇▂|\b[GTEQDNLCFU][gteqdnlcfu]) ", legend)
        assert f"+{len(CycleCause) - len(explained)} more (?)" in legend

    on_screen(body, size=(80, 24))


def test_the_culprits_lane_stays_in_view_when_a_row_is_selected():
    async def body(app, session, press):
        plant(session, (7, CycleCause.COMPUTING, "node-2", ""), (162, CycleCause.GIL, "gateway", "background"))
        for text in (await press(), await press("down")):
            assert re.search(r"gateway: background +162 ms", text)
            assert "more rows" in text

    on_screen(body, size=(80, 24))


def test_enter_splits_a_lanes_time_by_cause_and_place():
    async def body(app, session, press):
        held = (81, CycleCause.GIL, "gateway", "background")
        plant(session, held, (7, CycleCause.DISK, "node-2", ""), held)
        await press()
        text = await press("down", "enter")
        assert re.search(r"162 ms another thread · gateway · background · feed:parse:18.*\n.*7.00 ms disk", text)
        await press("escape")
        app.screen.query_one(WaterfallPanel).filter("background")
        text = await press("enter")
        assert "Time on path: gateway: background" in text
        assert "disk · node 2" not in text

    on_screen(body)


def test_sorting_keeps_lanes_apart_from_stages():
    async def body(app, session, press):
        table = app.screen.query_one(WaterfallPanel).table
        await press("down")
        for column in ("name", "ms"):
            assert f"sorted by {column}" in await press("greater_than_sign")
            groups = groupby(each.key.kind.replace("thread", "node") for each in table.rows)
            assert [kind for kind, _ in groups] == ["path", "node", "span"]
        assert "│ voting" in await press(), "a sorted stage is not indented under another"
        stages_ms = [each.busy_ms for each in table.rows if each.key.kind == "span"]
        assert stages_ms == sorted(stages_ms, reverse=True)

    on_screen(body)


def test_the_labels_say_what_w_does_next_and_which_bars_the_scale_is_for():
    async def body(app, session, press):
        assert "W  slowest" in await press()
        text = await press("W")
        assert "W  next slowest" in text
        assert f"detail scale {slowest(session.snapshot().traced)[0].ms:.0f} ms" in text
        assert re.search(r"\noverview .*\ndetail ", text)
        assert "W  slowest" in await press("left")

    on_screen(body, size=(80, 24))


def test_a_live_timeline_runs_from_the_close_to_the_acknowledgement():
    async def body(app, session, press):
        session.advance(1)
        for at, each in enumerate(list(session.cycles)):
            session.cycles[at] = replace(each, bars_ms=2_000.0, acknowledged_ms=5_000.0, exchange_ms=1_000.0)
        assert re.search(r"close to order +5.00 s +waiting for bars.*gateway.*exchange", await press())
        assert app.screen.selection.window == (-2e9, 3e9)
        assert "╷0 ms" in await press("plus", "left", "left", "left")
        assert app.screen.selection.window == (-2e9, 0.5e9)

    on_screen(body)


def test_rows_are_hidden_only_if_the_timeline_is_full():
    async def body(app, session, press):
        text = await press()
        assert "Cycles: none unusually slow" in text
        assert "more rows" in text
        panel = app.screen.query_one(WaterfallPanel)
        assert all(panel.rows(panel._view, *panel.content_size))

    on_screen(body, cycles=12)
