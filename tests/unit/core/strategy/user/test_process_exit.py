"""A process that has run the user's code loses none of its output, and ends in limited time."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import REPOSITORY

PROGRAM = """
import atexit, gc, sys, threading
from core.strategy.user import process_exit

process_exit.THREADS_MAX_S = {threads_s}
process_exit.HANDLERS_MAX_S = {handlers_s}
forever = threading.Event().wait
with process_exit.limited_exit(print):
    process_exit.note_user_code()
    file = open(sys.argv[1], "w", encoding="utf-8")
    atexit.register(file.write, "last words")
    {statement}
    sys.exit(7)
"""

pytestmark = pytest.mark.slow


def run(file: Path, statement: str, threads_s: float = 60, handlers_s: float = 60) -> subprocess.CompletedProcess[str]:
    program = PROGRAM.format(statement=statement, threads_s=threads_s, handlers_s=handlers_s)
    command = [sys.executable, "-c", program, str(file)]
    ended = subprocess.run(command, cwd=REPOSITORY, capture_output=True, encoding="utf-8", timeout=60)
    assert ended.returncode == 7, ended.stderr
    return ended


@pytest.mark.parametrize(
    "statement",
    [
        "cycle = [file]; cycle.append(cycle); gc.freeze()",
        "threading.Thread(target=lambda held: forever(), args=[file], daemon=True).start()",
    ],
)
def test_a_file_that_python_would_not_flush_is_flushed(tmp_path: Path, statement: str) -> None:
    ended = run(tmp_path / "diary", statement)
    assert (tmp_path / "diary").read_text(encoding="utf-8") == "last words"
    assert ended.stdout + ended.stderr == ""


def test_a_lingering_thread_is_named_and_the_handlers_still_run(tmp_path: Path) -> None:
    ended = run(tmp_path / "diary", "threading.Thread(target=forever, name='uploader').start()", threads_s=0.3)
    assert "threads (uploader) still ran" in ended.stdout
    assert (tmp_path / "diary").read_text(encoding="utf-8") == "last words"


def test_a_handler_that_hangs_is_interrupted_and_the_others_still_run(tmp_path: Path) -> None:
    ended = run(tmp_path / "diary", "atexit.register(forever)", threads_s=0.01, handlers_s=1)
    assert "an atexit handler still ran" in ended.stdout
    assert (tmp_path / "diary").read_text(encoding="utf-8") == "last words"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has /dev/full")
def test_a_flush_that_fails_is_reported() -> None:
    assert "cannot flush /dev/full at exit" in run(Path("/dev/full"), "pass").stderr
