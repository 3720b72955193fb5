"""The listener's folder and socket."""

from __future__ import annotations

import json
import socket
import tempfile
from pathlib import Path

import pytest

from core.observe.program.messages import Closed, Notice
from core.observe.program.wire import Config, Listener, isolating_flag


def test_a_peer_that_is_no_probe_is_reported_and_dropped() -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as parent, socket.socket(socket.AF_UNIX) as peer:
        listener = Listener(Path(parent, "probe"), Config())
        path = Path(json.loads((listener.folder / "probe.json").read_text())["socket"])
        assert path.parent.stat().st_mode & 0o077 == 0
        peer.connect(str(path))
        peer.sendall(b"something else")
        assert [type(message) for _, message in listener.poll()] == [Notice, Closed]
        listener.close()
        assert not path.exists()


@pytest.mark.parametrize(
    ("command", "flag"),
    [
        ("python -I bot.py", "-I"),
        ("/usr/bin/python3.9 -uE bot.py", "-E"),
        ("python -W ignore -S -m bot", "-S"),
        ("python -Wignore::ImportWarning bot.py -I", ""),
        ("python -m bot -E", ""),
        ("freqtrade -S", ""),
    ],
)
def test_options_that_keep_the_probe_out(command: str, flag: str) -> None:
    assert isolating_flag(command.split()) == flag
