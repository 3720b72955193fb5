"""systemd accepts the units, and reads outside text in them as text."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from core.commands.launch.units import swarm_name, unit_name, unit_text
from core.session.settings import ConfigError

NAMES = ["desk", "my desk %h $HOME ${X} \"a\" 'b' ; é"]


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="needs systemd-analyze")
@pytest.mark.parametrize("name", NAMES)
def test_systemd_accepts_the_units_and_keeps_the_path_whole(tmp_path, name):
    directory, home, files = Path("/srv") / name, Path("/home") / name, []
    for process in ("venue", "gateway", "node-0"):
        files.append(tmp_path / unit_name(swarm_name(directory), process))
        after = ["venue"] if process == "gateway" else []
        options = {"command": [sys.executable, str(directory)], "user": 1000, "after": after, "home": home}
        text = unit_text(swarm_name(directory), directory, process, gpu=process == "node-0", **options)
        files[-1].write_text(text, "utf-8")
    command = ["systemd-analyze", "verify", "--man=no", *files]
    checked = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (checked.returncode, [line for line in checked.stderr.splitlines() if "tradetui" in line]) == (0, [])
    debug = os.environ | {"SYSTEMD_LOG_LEVEL": "debug"}
    parsed = subprocess.run(command, capture_output=True, text=True, env=debug, check=False).stdout
    assert f"ReadWritePaths: -{directory} -{home}\n" in parsed
    assert f"Environment: TRADETUI_HOME={home}\n" in parsed


@pytest.mark.parametrize("gpu", [False, True])
def test_only_a_unit_with_gpu_sees_devices(gpu):
    lines = unit_text("desk", Path("/srv/desk"), "node-0", command=[sys.executable], user=1000, gpu=gpu).splitlines()
    assert ("PrivateDevices=yes" in lines) is not gpu
    assert ("DeviceAllow=char-nvidia* rw" in lines) is gpu


@pytest.mark.parametrize("name", ["a\nExecStartPre=/bin/false", "a\\", "a\udcff"])
def test_text_that_a_unit_cannot_hold_is_refused(name):
    with pytest.raises(ConfigError, match="rename it"):
        unit_text("desk", Path("/srv") / name, "node", command=[sys.executable], user=1000)


def test_sessions_with_similar_names_get_different_units():
    assert swarm_name(Path("/srv/a b")) != swarm_name(Path("/srv/a_b"))
