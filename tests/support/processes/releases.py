"""Runs the code of an earlier release in other processes."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import REPOSITORY

FOUND = """
import asyncio, json, pathlib
from core.commands.hosts.founding import init_swarm
from core.runtime.settings import load_settings
from tests.support.processes.joined_hosts import FOUNDERS, found_swarm
settings = json.loads(sys.argv[1])
operator = init_swarm(load_settings(**settings), pathlib.Path(sys.argv[2]))
asyncio.run(found_swarm(operator, [*FOUNDERS, "gateway"], venue_keys=settings["venue_keys"]))
"""
FOUNDER_NAMES = ("node-0", "node-1", "node-2", "node-3", "gateway", "gateway-1")


def checkout(commit: str, variable: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the source of a release: the folder that `variable` names, or else `commit` from the history."""
    if named := os.environ.get(variable):
        return Path(named).resolve()
    archive = subprocess.run(["git", "-C", REPOSITORY, "archive", commit], capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"commit {commit} is not in this checkout; set {variable} to a checkout of it")
    folder = tmp_path_factory.mktemp("old-release")
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    # Otherwise, the processes that start together would each compile the same modules.
    subprocess.run(python_of(folder, "import core.node.node, core.gateway.process"), check=True)
    return folder


def python_of(release: Path, code: str) -> tuple[str, ...]:
    """Return the command that runs `code` with the packages of `release`, and this environment's libraries."""
    check = f"import core; assert core.__file__.startswith({str(release)!r})"
    return sys.executable, "-c", f"import sys; sys.path.insert(0, {str(release)!r}); {check}\n{code}"


def tradetui_of(release: Path) -> tuple[str, ...]:
    """Return the release's command `tradetui`. It reports this installation's version, but its own `rules_known`."""
    return python_of(release, "from tui.entry import main; main()")
