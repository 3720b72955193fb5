"""Runs the code of an earlier release in other processes."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from core.session.store import Session
from tests.support.paths import REPOSITORY

COMMITS = {5: "36c91ca0", 6: "d9ad9309", 7: "32748b16"}
"""By the newest log version that a release knows: release 0.5 has version 5."""
_FOUND = """
import asyncio, json, pathlib
from core.commands.hosts.admitting import admit
from core.commands.hosts.founding import found, init_swarm, invite
from core.commands.hosts.joining import accept
from core.runtime.hosts.invitation import decode_invitation
from core.runtime.session import Session
from core.runtime.settings import load_settings
from tests.support.processes.joined_hosts import join, quiet
folder, settings, roles = json.loads(sys.argv[1])
operator = init_swarm(load_settings(**settings), pathlib.Path(folder))
for host, own_roles in roles.items():
    for role in own_roles:
        request = join(operator, Session(pathlib.Path(host)), role, venue_keys=settings["venue_keys"])
        asyncio.run(admit(operator, request, "", 0, quiet))
found(operator)
for host in roles:
    accept(Session(pathlib.Path(host)), *decode_invitation(invite(operator)[1]), "", {}, quiet)
"""


def checkout(rules: int, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the source of release 0.`rules`: the folder that `RELEASE_0_N` names, or else its commit."""
    commit = COMMITS[rules]
    variable = f"RELEASE_0_{rules}"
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


async def found_with(
    release: Path, operator: Session, settings: dict[str, Any], roles: list[list[str]]
) -> list[Session]:
    """Let `release` found a swarm, with a host for each list in `roles`, and return the hosts."""
    hosts = [Session(operator.directory.with_name(f"host-{number}")) for number in range(len(roles))]
    by_folder = {str(host.directory): own for host, own in zip(hosts, roles, strict=True)}
    plan = json.dumps((str(operator.directory), settings, by_folder))
    await asyncio.to_thread(subprocess.run, [*python_of(release, _FOUND), plan], check=True)
    return hosts
