"""The monitor keeps no more than it can show."""

from __future__ import annotations

import gc
import pickletools
import weakref
import zlib
from dataclasses import replace

from core.model.traced_cycles import compressed
from core.observe.client.slow_cycle_trace import slow_cycle_trace
from core.observe.report.results.conclusion import conclusion_text
from core.timing.stacks import SESSION_FILE, flame_of_session
from tests.support.cycle_profile import files_of
from tests.support.tui.fixtures import FOLDED_A, FakeSession
from tests.support.tui.pilot import SIZES, drive, settle
from tui.history import INTERVAL_NS, ViewHistory
from tui.view import ProfileShown, View, ViewBuilder


def view_after_two_keys(cycles_per_setting: int) -> View:
    session = FakeSession(cycles=cycles_per_setting)
    for key in "bs":
        session.press(key)
        session.advance(cycles_per_setting)
    return ViewBuilder().update(replace(session.snapshot(), traced=None, orders=()), session.now_ns)


def packed_objects(view: View) -> int:
    history = ViewHistory()
    history.add(view)
    packed, *_ = history._packed[0]
    return sum(operation.name == "MEMOIZE" for operation, *_ in pickletools.genops(zlib.decompress(packed)))


def test_a_past_view_does_not_grow_with_the_cycles_behind_its_results():
    assert packed_objects(view_after_two_keys(120)) < 1.1 * packed_objects(view_after_two_keys(60))


def test_a_past_view_keeps_its_conclusion_after_its_cycles_are_gone():
    view = view_after_two_keys(60)
    history = ViewHistory()
    history.add(view)
    history.add(replace(view, snapshot=replace(view.snapshot, cycles=())))
    shown = conclusion_text(view.conclusion(), view.snapshot.loop)
    assert shown.total
    assert shown.bottleneck
    assert conclusion_text(history.at(0).conclusion(), view.snapshot.loop) == shown


def test_past_views_share_one_copy_of_their_profile():
    view = ViewBuilder().update(FakeSession(cycles=5).snapshot(), 0)
    profile = ProfileShown("a profile", flame_of_session(files_of(FOLDED_A)[SESSION_FILE]))
    history = ViewHistory()
    for second, shown in enumerate([None, profile, profile]):
        history.add(replace(view, now_ns=second * INTERVAL_NS, profile=shown))
    assert [history.at(position).profile for position in range(3)] == [None, profile, profile]
    assert len({id(packed_profile) for _, packed_profile, _ in history._packed}) == 2
    assert packed_objects(replace(view, profile=profile)) == packed_objects(view)


def test_compressed_traces_are_shown_and_exported_alike():
    async def body(app, client, pilot):
        client.freeze_snapshot()
        traced = client.fixed.traced
        await pilot.press("6", "W")
        shown = await settle(app, pilot)
        assert "critical path" in shown
        client.fixed = replace(client.fixed, traced=tuple(map(compressed, traced)))
        app.screen.selection.is_selected = False
        await settle(app, pilot)
        await pilot.press("W")
        assert await settle(app, pilot) == shown
        assert app.screen.selection.shown.trace in client.fixed.traced
        assert slow_cycle_trace(client.fixed.traced) == slow_cycle_trace(traced)

    drive(SIZES[0], body)


def test_the_lines_of_a_closed_dialog_are_freed():
    async def body(app, client, pilot):
        await pilot.press("question_mark")
        await settle(app, pilot)
        lines = weakref.WeakSet(widget._styles_cache for widget in app.screen.query("*"))
        assert lines
        await pilot.press("escape")
        await settle(app, pilot)
        gc.collect()
        assert not lines

    drive(SIZES[0], body, cycles=5)
