"""A process of ours runs our code, whatever lies in the folder that it is started from."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from core.session.process.module_command import environment_of, module_command
from core.session.settings import load_settings, write_settings
from core.session.store import Session
from tests.support.paths import REPOSITORY


@pytest.mark.slow
def test_packages_of_the_current_folder_are_not_taken_for_ours(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for package in ("core", "kernels", "net", "tui"):
        (tmp_path / package).mkdir()
        (tmp_path / package / "__init__.py").write_text("raise SystemExit('a stranger')", encoding="utf-8")
    monkeypatch.chdir(tmp_path)
    session = Session(tmp_path.resolve() / "session")
    session.directory.mkdir()
    write_settings(load_settings(), session.settings_file)
    with session.supervised():
        command = module_command("core.commands.launch.supervisor", str(session.directory))
        ended = subprocess.run(command, capture_output=True, text=True, encoding="utf-8")
    assert ended.stderr.startswith(f"supervisor: {session.directory} is already running under a supervisor process")


def test_a_checkout_that_is_not_installed_is_still_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(REPOSITORY)
    assert "-P" not in module_command("core.commands.launch.supervisor")


@pytest.mark.parametrize(("chosen", "used"), [("", "0"), ("7", "7"), ("random", "random")])
def test_members_get_a_fixed_hash_seed_unless_the_user_chose_one(chosen, used, monkeypatch) -> None:
    monkeypatch.setenv("PYTHONHASHSEED", chosen)
    assert environment_of("node-1")["PYTHONHASHSEED"] == used
