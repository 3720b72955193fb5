"""The top line, `tradetui status` and the recorder say the same about a swarm whose venue rejects every order."""

from __future__ import annotations

import asyncio
import time

import pytest

from core.observe.recorder.notify.watch import STANDS_LOOKS, AlertWatch
from tests.support.status import read_status
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until
from tui.view import ViewBuilder
from tui.widgets.chrome import trading_word

pytestmark = [pytest.mark.slow, pytest.mark.virtual]


def test_nobody_says_trading_while_the_venue_rejects_every_order(tmp_path):
    async def watch():
        flags = {"toggles": "b,m=raft", "pace": "4/s", "pattern_count": 50, "venue_reject_rate": 1.0}
        async with virtual_swarm(tmp_path, **flags) as swarm:
            await until(lambda: swarm.snapshot().are_orders_refused, what="ten steps with rejected orders")
            recorder = AlertWatch()
            sent = []
            for _ in range(STANDS_LOOKS):
                await swarm.cycles(1)
                sent += recorder.look(swarm.snapshot(), (), time.time_ns())
            view = ViewBuilder().update(swarm.snapshot(), time.time_ns())
            status = await read_status(swarm.session)
        assert (trading_word(view), status["state"], recorder.is_trading) == ("orders blocked", "not trading", False)
        alert = f"no order can leave: {status['reason']}"
        assert alert in [each.text for each in view.alerts]
        assert alert in [each.text for each in sent]

    asyncio.run(watch())
