"""Programs written against an earlier release go on importing what they import."""

from __future__ import annotations

import importlib
import subprocess
import sys

import pytest

import core.former_names
import net.former_names


@pytest.mark.parametrize("table", [core.former_names, net.former_names])
def test_an_old_path_gives_the_same_module_object(table: object) -> None:
    divided = table.ELSEWHERE
    packages = {old.rpartition(".")[0] for old in table.MOVED}
    for old, new in table.MOVED.items():
        if old not in divided and old not in packages:
            assert importlib.import_module(old) is importlib.import_module(new), old
            assert importlib.import_module(new).__spec__.name == new, old


def run(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, *words], capture_output=True, text=True, encoding="utf-8")


@pytest.mark.slow
def test_old_paths_of_net_work_without_core() -> None:
    code = "import sys, net.batch, net.raft; print(net.raft.RaftCore.__name__, 'core' in sys.modules)"
    assert run("-c", code).stdout == "RaftCore False\n"


@pytest.mark.slow
def test_a_module_that_moved_can_be_run_by_its_old_path() -> None:
    ended = run("-m", "core.supervisor", "/nowhere")
    assert "core/launch/supervisor.py" in ended.stderr


def test_what_never_was_is_not_found() -> None:
    for name in ("core.never", "net.never", "core.orders.never"):
        with pytest.raises(ModuleNotFoundError):
            importlib.import_module(name)
