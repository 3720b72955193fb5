"""Old module paths keep working wherever Python takes a module's name as text."""

from __future__ import annotations

import pickle
import subprocess
import sys

import pytest

from core.launch import sweep_run
from core.market.files import recording
from core.runtime.module_command import module_command


@pytest.mark.slow
def test_the_command_line_runs_by_its_old_path() -> None:
    old, new = (
        subprocess.run(module_command(module, "--help"), capture_output=True, text=True, encoding="utf-8")
        for module in ("tui.commands", "tui.cli.commands")
    )
    assert (old.returncode, old.stderr) == (0, "")
    assert old.stdout == new.stdout


@pytest.mark.slow
def test_a_module_run_by_its_old_path_knows_its_file() -> None:
    code = "import runpy; print(runpy.run_module('core.bench.sweep_run', alter_sys=True)['__file__'])"
    ran = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, encoding="utf-8")
    assert ran.stdout.strip() == sweep_run.__file__, ran.stderr


def test_a_pickle_that_names_an_old_path_loads() -> None:
    assert pickle.loads(b"ccore.market.recording\nRecording\n.") is recording.Recording


def test_a_patch_by_an_old_path_reaches_the_moved_module(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.market.recording.finish", print)
    assert recording.finish is print
