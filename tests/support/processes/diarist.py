"""A strategy that leaves output behind in every way that needs Python's normal shutdown."""

from __future__ import annotations

import gzip
import os
from pathlib import Path

import pytest

STRATEGY = """\
import atexit, gzip, logging.handlers, os, pathlib
from tradetui import Strategy, parameter

folder = pathlib.Path(os.environ["DIARIES"], str(os.getpid()))


def written(name, opener=open):
    folder.mkdir(exist_ok=True)
    file = opener(folder / name, "at", encoding="utf-8")
    file.write("saved")
    return file


class Diarist(Strategy):
    bars = parameter(1)

    def start(self, market):
        global shared
        shared = written("global")
        self.file = written("instance")
        self.packed = written("packed", gzip.open)
        self.cycle = [written("cycle")]
        self.cycle.append(self.cycle)
        atexit.register(lambda: written("handler").close())
        target = logging.FileHandler(folder / "logging", encoding="utf-8")
        logger = logging.getLogger("diarist")
        logger.addHandler(logging.handlers.MemoryHandler(1000, target=target))
        logger.warning("saved")

    def signals(self, market):
        return [1.0] * len(market)
"""
SITE_CUSTOMIZE = """\
import atexit, os, pathlib

@atexit.register
def save():
    folder = pathlib.Path(os.environ["DIARIES"], str(os.getpid()))
    if folder.exists():
        (folder / "site").write_text("saved", encoding="utf-8")
"""


def write_diarist(folder: Path, monkeypatch: pytest.MonkeyPatch, more: str = "") -> Path:
    """Write the strategy followed by the code `more`, give new processes a `sitecustomize`, and return the file."""
    for name in ("site", "diaries", "project"):
        (folder / name).mkdir()
    (folder / "site/sitecustomize.py").write_text(SITE_CUSTOMIZE, encoding="utf-8")
    monkeypatch.setenv("PYTHONPATH", str(folder / "site"), prepend=os.pathsep)
    monkeypatch.setenv("DIARIES", str(folder / "diaries"))
    strategy = folder / "project/diarist.py"
    strategy.write_text(STRATEGY + more, encoding="utf-8")
    return strategy


def complete_diaries(folder: Path) -> set[int]:
    """Check that no process which started the strategy has lost output, and return the ids of those processes."""
    diaries = list((folder / "diaries").iterdir())
    for diary in diaries:
        for name in ("global", "instance", "cycle", "handler", "logging", "site"):
            assert "saved" in (diary / name).read_text(encoding="utf-8"), diary / name
        assert b"saved" in gzip.decompress((diary / "packed").read_bytes())
    return {int(diary.name) for diary in diaries}
