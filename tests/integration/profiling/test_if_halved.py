"""`if_halved` of real programs, against what they gain when a stage is really halved."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.support.profiling.command import TRADETUI, result_in
from tests.support.profiling.overlapping import generate

pytestmark = pytest.mark.slow

BESIDE = """
import asyncio, time

def short():
    pass

def long():
    time.sleep(0.2)

async def tick():
    await asyncio.gather(asyncio.to_thread(long), asyncio.to_thread(short))

async def main():
    for _ in range(5):
        await tick()

asyncio.run(main())
"""

BUSY_QUEUE = """
import queue, sys

class Items(queue.Queue):
    def _put(self, item):
        self.is_wrapped = sys._getframe(2).f_code.co_name != "tick"

items = Items()

def tick():
    for item in range(10_000):
        items.put(item)

tick()
while items.is_wrapped:
    tick()
"""


def profile(folder, *flags):
    command = (TRADETUI, "profile", "--cycle", "bot:tick", *flags, "--json", "result.json", "--", sys.executable)
    return subprocess.run((*command, "bot.py"), cwd=folder, capture_output=True, check=True, text=True).stderr


def profiled_spans(folder, *flags):
    profile(folder, *flags)
    return result_in(folder)["spans"]


def test_only_the_longer_of_two_branches_gains(tmp_path):
    (tmp_path / "bot.py").write_text(BESIDE, encoding="utf-8")
    spans = profiled_spans(tmp_path, "--span", "bot:short", "--span", "bot:long")
    assert spans["bot:long"]["if_halved"] > spans["bot:short"]["if_halved"]
    assert not spans["bot:long"]["if_halved_is_bound"]


@pytest.mark.prove
def test_generated_programs_gain_what_was_predicted(tmp_path):
    """The programs sleep, so this needs an idle machine."""
    errors = {}
    bounds = 0
    for seed in range(30):
        program = generate(seed)
        program.write(tmp_path)
        spans = profiled_spans(tmp_path, "--cycles", "25")
        for stage, gain in program.measured_gains(tmp_path).items():
            span = spans[f"bot:{stage}"]
            error = gain / span["if_halved"] - 1.0
            bounds += span["if_halved_is_bound"]
            errors[seed, stage] = max(0.0, error) if span["if_halved_is_bound"] else abs(error)
    assert {key: error for key, error in errors.items() if error > 0.05} == {}
    assert bounds <= len(errors) / 5


def test_a_busy_queue_gets_its_own_functions_back(tmp_path):
    (tmp_path / "bot.py").write_text(BUSY_QUEUE, encoding="utf-8")
    assert "used too often" in profile(tmp_path)
