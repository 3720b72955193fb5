"""A swarm runs without the functions and files that only Linux has. This simulates macOS and does not replace it."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest

from core.session.process.module_command import module_command
from tests.support.installing import run
from tests.support.tiers import sized

WITHOUT_LINUX = """
import errno, fcntl, os, select, sys

import psutil  # It has an implementation for each system, so it alone may read /proc here.

for name in dir(os):
    if name.startswith(("fdatasync", "pidfd", "P_PIDFD", "posix_fa", "SCHED_BATCH", "SCHED_IDLE", "sched_set",
                        "sched_getaffinity", "sched_param", "pipe2", "eventfd", "memfd", "O_TMPFILE",
                        "O_PATH", "O_NOATIME", "getrandom", "splice", "copy_file_range", "waitid")):
        delattr(os, name)
del select.epoll
if "tempfile" in sys.modules:  # A .pth file, such as that of numba-cuda, has imported it while `O_TMPFILE` existed.
    sys.modules["tempfile"]._O_TMPFILE_WORKS = False
if hasattr(os, "process_cpu_count"):  # Python 3.13 defines it like this where `sched_getaffinity` is missing.
    os.process_cpu_count = os.cpu_count


def hide_proc(event, arguments):
    path = str(arguments[0]) if event in ("open", "os.listdir", "os.scandir") else ""
    if path.startswith(("/proc", "/sys/")) and path != os.environ.get("READABLE"):
        frame = sys._getframe()
        while frame and not frame.f_globals.get("__name__", "").startswith("psutil"):
            frame = frame.f_back
        if frame is None:
            raise FileNotFoundError(errno.ENOENT, "No such file or directory", path)


def control(descriptor, command, *arguments, original=fcntl.fcntl):
    if command != fcntl.F_FULLFSYNC:
        return original(descriptor, command, *arguments)
    open(os.path.join(os.path.dirname(__file__), f"synced-{os.getpid()}"), "w").close()
    return os.fsync(descriptor)


def stat(path, original=os.stat, **options):
    hide_proc("open", (path,))
    return original(path, **options)


sys.addaudithook(hide_proc)
fcntl.F_FULLFSYNC, fcntl.fcntl, os.stat = 51, control, stat
"""
FINDS_ITSELF = """
import os, sys
from tests.bench.overhead.monitor import resident_mb
from core.node.operators import process_use
from core.session.process.process_care import processor_s
from core.session.store import is_alive

pid = os.getpid()
print(is_alive(pid, "marker"), min(resident_mb(pid), process_use().memory_mb, processor_s(pid)) > 0)
"""


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    (tmp_path / "sitecustomize.py").write_text(WITHOUT_LINUX, encoding="utf-8")
    return os.environ | {"PYTHONPATH": str(tmp_path), "TRADETUI_HOME": str(tmp_path / "home")}


@pytest.mark.swarm
# Without this file the processor has another name, so all kernels are compiled again.
@pytest.mark.parametrize("readable", ["/proc/cpuinfo", ""])
def test_a_swarm_trades_and_syncs_fully(readable: str, environment: dict[str, str], tmp_path: Path) -> None:
    environment["READABLE"] = readable
    environment |= sized({"TRADETUI_TOGGLES": "optimised", "TRADETUI_PATTERN_COUNT": "50"}, full={})
    cycles = sized("3", full="20")
    trade = ("run", "--cycles", cycles, "--durability", "strict", "--session", str(tmp_path / "session"))
    assert f"{cycles} cycles in" in run([*module_command("tui.cli.commands", *trade)], env=environment)
    assert len(list(tmp_path.glob("synced-*"))) >= 4
    run([*module_command("tui.cli.commands", "verify", str(tmp_path / "session"))], env=environment)


@pytest.mark.slow
def test_processes_are_found_and_measured(environment: dict[str, str]) -> None:
    assert run([sys.executable, "-c", FINDS_ITSELF, "marker"], env=environment) == "True True\n"
