"""The seek bar on a real recording."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from core.model.records import EventRow, Severity
from core.model.toggles import OPTIMISED
from core.observe.recorder.recording import Moment, SessionRecording
from core.observe.recorder.replay import Replay
from tests.support.recorded.sitting import load
from tests.support.sessions.recorded import recorded_session
from tests.support.tui.pilot import SIZES, settle
from tui.app import SEEK_NS, MonitorApp


@pytest.mark.slow
@pytest.mark.parametrize("size", SIZES[:2])
@pytest.mark.ci_cases("size0")
def test_the_bar_shows_position_and_marks_and_a_click_seeks(size, tmp_path):
    recording = SessionRecording(recorded_session(tmp_path / "session").recording_file)
    first_ns, last_ns = recording.span_ns()
    killed = EventRow((first_ns + last_ns) // 2, Severity.WARNING, "monitor", "injected fault: node 1 was killed")
    recording.append([Moment(replace(load()[0], taken_ns=last_ns), events=(killed,))])
    replay = Replay(recording, speed=0.0)

    async def session():
        app = MonitorApp(replay, clock_ns=lambda: replay.now_ns, tick_s=0.0)
        async with app.run_test(size=size) as pilot:
            row = size[1] - 2
            bar = (await settle(app, pilot)).split("\n")[row]
            assert bar.startswith(f" paused  0:00 / 0:{(last_ns - first_ns) // 10**9:02} ●─")
            await pilot.click(offset=(bar.index("×"), row))
            assert replay.now_ns == killed.time_ns
            assert (await settle(app, pilot)).split("\n")[row].index("━●") == bar.index("×") - 1
            await pilot.click(offset=(bar.index("─9") + 1, row))
            assert [each.toggles == OPTIMISED for each in replay.cycles[-2:]] == [False, True]
            await pilot.press("ctrl+end")
            assert (await settle(app, pilot)).split("\n")[row].split()[0] == "end"
        await replay.close()

    asyncio.run(session())


@pytest.mark.slow
def test_space_pauses_a_replay_across_seeks_and_notes_still_expire(tmp_path, monkeypatch):
    clock_s = [0.0]
    recording = SessionRecording(recorded_session(tmp_path / "session").recording_file)
    replay = Replay(recording, speed=2.0, clock=lambda: clock_s[0])
    middle_ns = (replay.first_ns + replay.last_ns) // 2
    replay.seek(middle_ns)
    monkeypatch.setattr("tui.monitor_base.NOTE_S", 0.001)

    async def session():
        app = MonitorApp(replay, clock_ns=lambda: replay.now_ns, tick_s=0.0)
        async with app.run_test(size=SIZES[0]) as pilot:
            await settle(app, pilot)
            await pilot.press("space", "right_square_bracket")
            clock_s[0] += 60
            await pilot.pause(0.01)
            assert " paused " in await settle(app, pilot)
            assert (replay.now_ns, app.note) == (middle_ns, "")
            for key, expected_ns in (("left", middle_ns - SEEK_NS), ("right", middle_ns)):
                await pilot.press(key)
                clock_s[0] += 60
                assert " paused " in await settle(app, pilot)
                assert replay.now_ns == app.shown().now_ns == expected_ns
            await pilot.press("space")
            clock_s[0] += 0.25
            assert replay.now_ns == middle_ns + 500_000_000
        await replay.close()

    asyncio.run(session())
