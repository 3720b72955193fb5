"""Finds this user's supervised swarms by the command lines of their processes.

This needs no file, so it also finds the swarms whose folder or index entry is gone.
"""

from __future__ import annotations

import contextlib
import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import psutil

from core.session.home import default_home, home_directory

_LAUNCH_PACKAGE: Final = "core.commands.launch"
_SUPERVISOR_MODULES: Final = ("processes", "early_supervisor", "supervisor")


@dataclass(slots=True)
class SwarmProcesses:
    """The process ids of one swarm on this machine."""

    supervisors: list[int] = field(default_factory=list)
    """Empty if the supervisor has died. It may include an early supervisor, which only waits for its session."""
    members: list[int] = field(default_factory=list)


def directory_run_by(pid: int) -> Path | None:
    """Return the session directory if process `pid` is a supervisor or a supervised member; otherwise None."""
    try:
        words = psutil.Process(pid).cmdline()
    except (psutil.Error, OSError, ValueError, OverflowError):
        return None
    if "-m" not in words[:4]:
        return None
    module, *arguments = words[words.index("-m") + 1 :] or [""]
    package, _, name = module.rpartition(".")
    if package != _LAUNCH_PACKAGE:
        return None
    match arguments:
        case [_, directory, *_] if name == "process" and os.path.isabs(directory):
            return Path(directory)
        case [directory, *_] if name in _SUPERVISOR_MODULES and os.path.isabs(directory):
            return Path(directory)
    return None


def scan_processes() -> dict[Path, SwarmProcesses]:
    """Return the processes that were started with this home directory, by session directory."""
    found: dict[Path, SwarmProcesses] = {}
    try:
        pids = psutil.pids()
    except (OSError, IndexError):  # /proc is missing or empty.
        return found
    for pid in pids:
        directory = directory_run_by(pid)
        with contextlib.suppress(psutil.Error, OSError):  # The process has ended, or belongs to another user.
            if directory is None or not _shares_home(psutil.Process(pid), directory):
                continue
            # Forked members have their supervisor's command line, but only the supervisor leads the process session.
            is_supervisor = os.getsid(pid) == pid
            processes = found.setdefault(directory, SwarmProcesses())
            if is_supervisor:
                processes.supervisors.append(pid)
            else:
                processes.members.append(pid)
    return found


def _shares_home(process: psutil.Process, directory: Path) -> bool:
    if process.uids().real != os.getuid():
        return False
    root = f"/proc/{process.pid}/root"
    if os.path.exists(root) and not os.path.samefile(root, "/"):  # In a container, equal paths are other folders.
        return False
    environment = process.environ()
    home = environment.get("TRADETUI_HOME")
    if not home:
        is_default = home_directory() == default_home().resolve()
        return is_default and environment.get("HOME") == os.environ.get("HOME")
    if not os.path.isabs(home):
        if directory.is_relative_to(home_directory()):  # A node may have changed its working directory.
            return True
        home = os.path.join(process.cwd(), home)
    return Path(home).resolve() == home_directory()
