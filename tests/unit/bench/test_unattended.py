"""Which processes `python -m tests.bench idle` and `memory` measure."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

from core.session.store import ProcessState, SupervisorStatus
from tests.bench.unattended import _started_process_ids


def test_a_recorder_that_starts_late_is_measured() -> None:
    states = [SupervisorStatus(1, 0, "", True, (ProcessState("recorder", pid, "starting", 0),)) for pid in (0, 7, 7)]
    session = Mock(running=Mock(side_effect=states))
    assert asyncio.run(_started_process_ids(session)) == {"recorder": 7}
