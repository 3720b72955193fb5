"""An end that nobody ordered raises an alert, and `status` and `sessions` say how a swarm ended and what it left."""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path

import pytest

from core.session.store import stop_session
from core.session.store.ending import Ending
from core.session.store.use import is_in_use
from tests.support.agreement.rig import HOLD_WITH_STOP, RAFT, steady, trading
from tests.support.processes.swarm import process_ids
from tests.support.status import read_status
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

LEFT = "still open: 100 AAAUSDT; AAAUSDT: a stop order for 100 at 95 rests at the venue"
ENDS = {
    "the supervisor and the recorder are killed": (("recorder", "supervisor"), signal.SIGKILL, Ending.CRASHED),
    "the supervisor is killed": (("supervisor",), signal.SIGKILL, Ending.CRASHED),
    "the machine shuts down": (None, signal.SIGTERM, Ending.INTERRUPTED),
    "the machine loses power": (None, signal.SIGKILL, Ending.CRASHED),
    "somebody stops it": ((), signal.SIGTERM, Ending.STOPPED),
}


@pytest.mark.parametrize("end", ENDS)
@pytest.mark.ci_cases("the supervisor and the recorder are killed")
def test_an_end_says_what_is_left(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, end: str) -> None:
    names, number, ending = ENDS[end]

    async def main() -> None:
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, HOLD_WITH_STOP, RAFT) as rig:
            session = rig.swarm.session
            await asyncio.sleep(2)
            pids = process_ids(session) | {"supervisor": session.running().supervisor_pid}
            rig.alerts.clear()
            for name in pids if names is None else names:
                os.kill(pids[name], number)
            if ending is Ending.STOPPED:
                await stop_session(session)
            await until(lambda: not is_in_use(session.directory), what="the end of every process")

            if end in ("somebody stops it", "the machine loses power"):
                assert rig.alerts == []
            else:
                (alert,) = rig.alerts
                assert "nobody ordered it" in alert
                assert LEFT in alert
            status = await read_status(session)
            assert (status["state"], status["ended"]) == ("not trading", ending)
            assert LEFT in "; ".join(status["warnings"])
            (position,) = status["last_known"]["positions"]
            assert (position["quantity"], position["protection"], position["resting_price"]) == (100, "resting", 95)

    asyncio.run(main())
