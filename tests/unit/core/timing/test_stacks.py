"""The names of sampled frames."""

from __future__ import annotations

import time
from dataclasses import dataclass

import pytest
from pyinstrument import Profiler

from core.timing.stacks import flame_of_session, fold, with_class


def test_a_malformed_session_is_refused():
    with pytest.raises(ValueError, match="cannot read the profile's samples"):
        flame_of_session(b'{"frame_records": 1}')


@dataclass
class Slow:
    def __post_init__(self) -> None:
        time.sleep(0.003)


def test_a_sampled_method_is_named_with_its_class_but_not_in_the_saved_stacks():
    with Profiler(interval=0.001, async_mode="disabled") as profiler:
        Slow()
    records = profiler.last_session.frame_records
    shown = [(list(map(with_class, stack)), seconds) for stack, seconds in records]
    assert b";Slow.__init__;Slow.__post_init__ test_stacks.py:" in fold(shown)
    assert b";__init__;__post_init__ test_stacks.py:" in fold(records)
