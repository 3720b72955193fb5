"""A swarm trades in a network namespace whose loopback has only ::1."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from core.session.process.module_command import module_command
from net.identity import Roster

SETUP = 'ip link set lo up && ip address del 127.0.0.1/8 dev lo && ip -6 address show lo | grep -q ::1 && exec "$@"'
IPV6_ONLY = ("unshare", "--map-root-user", "--net", "sh", "-c", SETUP, "sh")


@pytest.mark.slow
@pytest.mark.swarm
def test_a_swarm_trades_without_ipv4(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if not shutil.which("unshare") or subprocess.run([*IPV6_ONLY, "true"], check=False).returncode:
        pytest.skip("needs unshare, ip, IPv6 and permission to create a network namespace")
    monkeypatch.setenv("TRADETUI_HTTP_PORT", "18080")
    command = module_command("tui.entry", "run", "--cycles", "3", "--session", str(tmp_path / "session"))
    done = subprocess.run([*IPV6_ONLY, *command], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    assert {entry.address[0] for entry in Roster.load(tmp_path / "session" / "roster.toml") if entry.address} == {"::1"}
