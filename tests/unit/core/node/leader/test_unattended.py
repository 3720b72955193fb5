"""The pace of a demonstration with and without a monitor, in virtual time."""

import asyncio
import contextlib
from unittest.mock import AsyncMock

import numpy as np
import pytest

from core.model.state.signed_changes import TradingState
from core.node.leader.unattended import CAPTION
from core.session.settings import Settings
from core.session.store import Session
from core.session.store.attendance import Attendance
from tests.support.leader_loop import leader_loop
from tests.support.simulation.virtual_network import run_virtually
from tests.support.state.generations import Log

CYCLE_S = 0.1


class Demonstration:
    def __init__(self, folder):
        self.attendance = Attendance(Session(folder))
        self.attendance.require()
        self.state = Log().state
        self.events = []
        self.starts_s = []
        self.went_straight_on = []
        self.leader = leader_loop(Settings(), self.state, event=self._event, attendance=self.attendance)
        self.leader._resend_open_orders = AsyncMock()
        self.leader._trade = self._trade

    def _event(self, severity, text):
        self.events.append(text)

    async def _trade(self, step):
        self.starts_s.append(asyncio.get_running_loop().time())
        await asyncio.sleep(CYCLE_S)
        self.went_straight_on.append(self.leader._goes_straight_on())

    @contextlib.contextmanager
    def trading(self):
        self.leader.start()
        try:
            yield
        finally:
            self.leader.stop()


def test_the_leader_slows_down_until_a_monitor_attaches(tmp_path):
    swarm = Demonstration(tmp_path)

    async def run():
        with swarm.trading():
            with swarm.attendance.attending():
                await asyncio.sleep(1)
                assert swarm.leader.captions == ()
            await asyncio.sleep(33)
            assert swarm.leader.captions == (CAPTION,)
            assert swarm.leader.activity == f"leading, {CAPTION}"
            with swarm.attendance.attending():
                await asyncio.sleep(2)
                assert swarm.leader.captions == ()
                assert swarm.leader.activity == "leading"

    run_virtually(run())
    intervals_s = np.diff(swarm.starts_s)
    is_pause = intervals_s > 1.5 * CYCLE_S
    assert intervals_s[is_pause] == pytest.approx([10, 10, 10, 3], abs=0.6)
    assert swarm.went_straight_on[: len(is_pause)] == list(~is_pause), "no order stays unconfirmed during a pause"
    assert swarm.events == [f"the demonstration is {CAPTION}", "the demonstration runs at full speed again"]


def test_a_halt_during_a_pause_prevents_the_next_cycle(tmp_path):
    swarm = Demonstration(tmp_path)

    async def run():
        with swarm.trading():
            await asyncio.sleep(2)
            swarm.state.trading = TradingState.HALTED
            await asyncio.sleep(20)

    run_virtually(run())
    assert len(swarm.starts_s) == 1
