"""A swarm trades on a system that refuses every optional call, as sandboxes do."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest

from tests.support.installing import run
from tests.support.paths import REPOSITORY

REFUSALS = """
import errno, fcntl, os, pathlib, resource, socket, termios

def refuse(owner, name, applies=lambda *_: True):
    original = getattr(owner, name, None)

    def call(*arguments):
        if applies(*arguments):
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
        return original(*arguments)

    setattr(owner, name, call)

for name in ("nice", "sched_setscheduler", "sched_setaffinity", "posix_fallocate"):
    refuse(os, name)
refuse(resource, "setrlimit")
refuse(fcntl, "ioctl", lambda file, request, *_: request == termios.FIONREAD)
refuse(pathlib.Path, "write_bytes", lambda path, _: path.is_relative_to("/proc"))
refuse(socket.socket, "setsockopt", lambda sock, level, option, _: option in (socket.SO_RCVBUF, socket.SO_SNDBUF))
"""


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    (tmp_path / "sitecustomize.py").write_text(REFUSALS, encoding="utf-8")
    return os.environ | {"PYTHONPATH": str(tmp_path), "TRADETUI_PATTERN_COUNT": "50"}


@pytest.mark.swarm
def test_a_swarm_trades_and_no_process_fails(environment: dict[str, str], tmp_path: Path) -> None:
    session = tmp_path / "session"
    arguments = ["run", "--cycles", "3", "--pace", "5/s", "--session", str(session)]
    assert "3 cycles in" in run([sys.executable, "-m", "tui.entry", *arguments], env=environment)
    assert not [log.name for log in session.glob("log/*.log") if b"Invalid argument" in log.read_bytes()]


@pytest.mark.slow
def test_doctor_names_what_is_refused(environment: dict[str, str]) -> None:
    code = "from core.commands.doctor.tuning import describe_tuning; print(describe_tuning())"
    finding = run([sys.executable, "-c", code], env=environment)
    assert "no batch scheduling" in finding
    assert "no large socket buffers" in finding


def test_when_idle_runs_its_command(environment: dict[str, str]) -> None:
    assert "done" in run([sys.executable, REPOSITORY / ".ci/when-idle", "echo", "done"], env=environment)


def test_the_probes_benchmark_runs_unpinned(environment: dict[str, str]) -> None:
    workload = REPOSITORY / "tests/bench/probe/workload.py"
    run(["sh", "-c", '"$0" -P "$1" functions 1 1 1 0 </dev/null', sys.executable, workload], env=environment)
