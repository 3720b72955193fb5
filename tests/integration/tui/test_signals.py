"""Screen 7 on a swarm, and on its recording."""

from __future__ import annotations

import asyncio

import pytest

from core.observe.recorder.recording import SessionRecording
from core.observe.recorder.replay import Replay
from tests.support.tui.pilot import SIZES, screen_text
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until
from tui.app import FRAME_S, MonitorApp

pytestmark = [pytest.mark.slow, pytest.mark.virtual]


async def shown(app: MonitorApp, step: int, key: str = "") -> str:
    """Press `key`, and return the screen once all its panels show `step`."""
    if key:
        app.simulate_key(key)

    def is_drawn() -> bool:
        # `screen_text` would reject a screen whose layout is still changing.
        text = "".join(strip.text for strip in app.screen._compositor.render_strips())
        return all(each in text for each in (f"Step {step},", "Upper: AAPL", "DTW distance", "momentum", "Risk: the"))

    await until(is_drawn, what=f"step {step} on the screen", every_s=FRAME_S)
    return screen_text(app)


def panels(text: str) -> list[str]:
    """Return the lines with an instrument or a gauge, without the chart, which is a line shorter in a replay."""
    return [line.partition("││")[0] for line in text.split("\n") if line.startswith("│") and line[1:30].strip()]


def test_the_screen_shows_a_steps_fills_live_and_the_same_in_a_replay(tmp_path):
    async def watch():
        async with virtual_swarm(tmp_path, toggles="optimised", pace="1/s", pattern_count=50) as swarm:
            await swarm.cycles(5)
            await swarm.rest()
            app = MonitorApp(swarm.client, tick_s=FRAME_S)
            async with app.run_test(size=SIZES[2]):
                last = swarm.client.cycles[-1].step
                await shown(app, last, "7")
                live = await shown(app, last - 1, "left")
            orders = [order for order in swarm.snapshot().orders if order.step == last - 1 and order.filled_quantity]
        assert orders
        assert f"Instruments: {len(orders)} traded" in live
        for order in orders:
            row = next(line for line in panels(live) if line[3:].startswith(f"{order.instrument} "))
            assert f"{'bought' if order.side == 'buy' else 'sold'} {order.filled_quantity:,.0f} " in row

        replay = Replay(SessionRecording(swarm.session.recording_file, read_only=True), speed=0.0)
        replay.seek(replay.last_ns)
        app = MonitorApp(replay, clock_ns=lambda: replay.now_ns, tick_s=FRAME_S)
        async with app.run_test(size=SIZES[2]):
            await shown(app, last, "7")
            assert panels(await shown(app, last - 1, "left")) == panels(live)
            app.action_seek_to(replay.cycles[-2].started_ns - 1)
            await shown(app, last - 2)
            await shown(app, last - 1, "right")
            assert replay.cycles[-1].step == last - 1, "the replay has moved on by one step"
        await replay.close()

    asyncio.run(watch())
