"""Profiling works on a system that refuses priorities, buffer sizes and the limit on core dumps."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from core.observe.program.messages import Try
from core.observe.program.wire import Config
from tests.support.paths import REPOSITORY
from tests.support.profiling.probed import PYTHON, run, started

pytestmark = pytest.mark.slow

REFUSE = "def refuse(*args): raise OSError(22, 'Invalid argument')\n"
NO_PRIORITY = f"{REFUSE}import os\nos.nice = refuse\n"
NO_BUFFER = f"{REFUSE}import _socket\n_socket.socket = type('Socket', (_socket.socket,), dict(setsockopt=refuse))\n"
NO_CORE_LIMIT = """
import resource
def setrlimit(kind, limits, plain=resource.setrlimit):
    if kind == resource.RLIMIT_CORE: raise ValueError("not allowed to raise maximum limit")
    plain(kind, limits)
resource.setrlimit = setrlimit
"""


def test_the_probe_connects_with_the_default_buffer(tmp_path: Path) -> None:
    start = f"{NO_BUFFER}import site; site.main(); import bot"
    assert len(run(tmp_path, "def step(): pass\nstep()", argv=[PYTHON, "-S", "-c", start]).cycles) == 1


@pytest.mark.parametrize("refusal", [NO_PRIORITY, NO_CORE_LIMIT], ids=["priority", "core limit"])
def test_calls_are_still_compared(tmp_path: Path, refusal: str) -> None:
    source = f"""{refusal}
import sys, time
sys.modules["_tradetui_trial"].COPIES_MAX = 1  # Only later copies lower their priority.
def old(): return 1
def new(): return 1
def step(): old()
while True:
    step()
    time.sleep(0.005)
"""
    with started(tmp_path, source, Config(cycles=("bot:step",), tries=(("bot:old", "bot:new"),))) as probed:
        probed.until(lambda: len(probed.of(Try)) >= 2)
    assert [each.report.get("equal") for each in probed.of(Try)[:2]] == [True, True]


def test_the_command_still_dies_of_the_programs_signal() -> None:
    source = f"{NO_CORE_LIMIT}from core.observe.program.signals import end_like\nend_like({-signal.SIGTERM})"
    assert subprocess.run([sys.executable, "-c", source], cwd=REPOSITORY).returncode == -signal.SIGTERM
