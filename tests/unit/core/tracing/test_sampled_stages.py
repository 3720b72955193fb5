"""The stage to which a sample of the leader belongs, and the names of its frames."""

from __future__ import annotations

import json
import time
from dataclasses import dataclass

import pytest
from pyinstrument import Profiler

from core.tracing.sampled_stages import SOURCES, flame_by_stage
from core.tracing.stacks import fold, with_class
from tests.support.paths import REPOSITORY

ROOT = "/home/kernels/site-packages/_tradetui/"
LOOP = ["MainThread\x00<thread>\x001", "run\x00/usr/lib/asyncio/runners.py\x0086\x01cRunner"]


def sampled(*files: str):
    """Return the stage's frame for one sample that passes through `files`, outermost first."""
    stack = [*LOOP, *("\0".join(("work", ROOT + file, "7")) for file in files)]
    start = ["\0".join(("profile_loop", f"{ROOT}core/tracing/sampling.py", "1"))]
    (stage,) = flame_by_stage(json.dumps({"frame_records": [(stack, 0.5)], "start_call_stack": start}).encode()).below
    return stage


@pytest.mark.parametrize(
    ("files", "stage"),
    [
        (["net/transport/endpoint.py", "../aioquic/connection.py"], "network"),
        (["net/transport/endpoint.py", "net/consensus/replica/shell.py", "kernels/checksums.py"], "consensus"),
        (["core/node/cycle.py", "core/strategy/trader.py"], "analysis"),
        (["core/node/judge.py", "core/strategy/judgement.py"], "consensus"),
        (["kernels/dtw_batch.py"], "analysis"),
        (["core/node/execution.py", "net/wire/codec.py"], "orders"),
        (["core/node/leader.py"], "other"),
    ],
)
def test_a_sample_belongs_to_its_innermost_known_file(files, stage):
    frame = sampled(*files)
    assert (frame.name, frame.total_us) == (stage, 500_000)
    assert frame.below[0].name == f"work {files[0].rpartition('/')[2]}:7"


def test_an_idle_loop_keeps_the_frame_that_identifies_it():
    assert sampled().below[0].name == "Runner.run runners.py:86"


def test_every_source_exists():
    assert [path for paths in SOURCES.values() for path in paths if not (REPOSITORY / path).exists()] == []


def test_a_malformed_session_is_refused():
    with pytest.raises(ValueError, match="cannot read the profile's samples"):
        flame_by_stage(b'{"frame_records": 1}')


@dataclass
class Slow:
    def __post_init__(self) -> None:
        time.sleep(0.003)


def test_a_sampled_method_is_named_with_its_class_but_not_in_the_saved_stacks():
    with Profiler(interval=0.001, async_mode="disabled") as profiler:
        Slow()
    records = profiler.last_session.frame_records
    shown = [(list(map(with_class, stack)), seconds) for stack, seconds in records]
    assert b";Slow.__init__;Slow.__post_init__ test_sampled_stages.py:" in fold(shown)
    assert b";__init__;__post_init__ test_sampled_stages.py:" in fold(records)
