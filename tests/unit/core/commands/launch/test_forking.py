"""Processes that are forked: children of who asked for them, with pipes, a log and an end of their own."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.commands.launch.forking import Forking

SUPERVISOR = """
import asyncio, os, signal, sys
from core.commands.launch.forking import Forking

vars(os).pop("pidfd_open", None)  # as in conda's Python
supervisor = os.getpid()
begun = Forking.begin()
if isinstance(begun, str):
    print("log of", begun, file=sys.stderr)
    print(begun, os.getppid() == supervisor, flush=True)
    if begun == "fails":
        raise ValueError
    sys.stdin.read()
    sys.exit()

async def work():
    with open(sys.argv[1], "ab") as log:
        one, killed, fails = await asyncio.gather(*(begun.start(name, log) for name in ("one", "killed", "fails")))
        assert [await each.stdout.readline() for each in (one, killed, fails)] == [
            b"one True\\n", b"killed True\\n", b"fails True\\n"
        ]
        killed.kill()
        assert [await killed.wait(), await fails.wait()] == [-signal.SIGKILL, 1]
        os.kill(begun.pid, signal.SIGKILL)
        try:
            await begun.start("late", log)
        except OSError:
            print("refused")
        begun.end()
        assert one.returncode is None, "what was forked lives on"
        one.terminate()
        assert await one.wait() == -signal.SIGTERM

asyncio.run(work())
"""


@pytest.mark.skipif(sys.platform != "linux", reason="processes are forked on Linux alone")
def test_forked_processes_live_and_end_as_others_do(tmp_path: Path) -> None:
    log = tmp_path / "log"
    command = [sys.executable, "-c", SUPERVISOR, str(log)]
    # Without a buffer, each line would be written in pieces, and the children's pieces could mix.
    buffered = os.environ | {"PYTHONUNBUFFERED": ""}
    ended = subprocess.run(command, capture_output=True, text=True, encoding="utf-8", timeout=60, env=buffered)
    assert (ended.returncode, ended.stdout, ended.stderr) == (0, "refused\n", "")
    said = log.read_text(encoding="utf-8")
    assert {"log of one", "log of killed", "log of fails", "ValueError"} <= set(said.splitlines())


STOPPED_WHILE_LOADING = """
import signal, sys
from pathlib import Path
from core.commands.launch import processes
from core.session.store import market as session_market
from core.session.store import Session

session_market.share_market = lambda *_: (signal.raise_signal(signal.SIGTERM), print("loaded", flush=True))
processes._load_market(Session(Path(sys.argv[1])), b"")
print("went on")
"""


@pytest.mark.slow
def test_a_stop_while_the_market_loads_ends_the_supervisor_afterwards(tmp_path):
    ended = subprocess.run([sys.executable, "-c", STOPPED_WHILE_LOADING, tmp_path], capture_output=True)
    assert (ended.returncode, ended.stdout) == (-signal.SIGTERM, b"loaded\n")


def test_forking_is_skipped_where_its_socket_type_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.commands.launch.forking.can_fork", lambda: True)
    monkeypatch.setattr("ctypes.CDLL", lambda _: Mock(prctl=lambda *_: 0))
    monkeypatch.setattr("socket.socketpair", Mock(side_effect=OSError("Protocol not supported")))
    assert Forking.begin() is None
