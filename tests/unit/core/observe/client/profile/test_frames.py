from __future__ import annotations

import pytest

from core.observe.client.profile import frames
from core.observe.client.profile.frames import relative_frame, work_of
from tests.support.cycle_profile import LOOP, ROOT, frame
from tests.support.paths import REPOSITORY

DELIVERY = ["net/transport/endpoint.py:_readable", "net/transport/link.py:receive", "core/node/router.py:route"]


def work(*places: str) -> list[str]:
    stack = [relative_frame(each, ROOT) for each in (*LOOP, *map(frame, places))]
    return [each.partition("\0")[0] for each in work_of(stack)]


def test_an_idle_loop_has_no_work():
    assert work() == []


def test_the_frames_that_deliver_a_message_give_way_to_a_plain_name():
    assert work(*DELIVERY, "core/node/judge.py:deliver", "<built-in>:sign") == ["opinions", "deliver", "sign"]


def test_the_transports_own_work_keeps_its_functions():
    assert work(*DELIVERY[:2]) == ["QUIC transport", "_readable", "receive"]


def test_a_wire_for_faults_and_a_call_of_the_base_class_are_left_out():
    sending = ["core/node/faults.py:broadcast", "net/transport/resting.py:flush", "net/transport/endpoint.py:flush"]
    assert work("core/node/opinions.py:ask", *sending) == ["ask", "flush"]


def test_a_timer_is_shown_only_where_it_is_the_work():
    assert work("core/model/state/machine.py:apply", "core/timing/tracer.py:timed") == ["apply", "timed"]
    assert work("core/timing/cycle_trace.py:wrapped", "core/model/state/machine.py:apply") == ["apply"]


@pytest.mark.parametrize(
    "paths", [frames.GROUPS, frames._PASSERS[1:], frames._TIMERS, frames._NETWORK, frames._CALLERS, [frames.SYNC_FILE]]
)
def test_every_named_file_exists(paths):
    assert [path for path in paths if not (REPOSITORY / path).exists()] == []
