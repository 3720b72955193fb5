"""The wheel works on every supported Python. These tests need `python3.11` and so on in PATH, and a package index."""

from __future__ import annotations

import os
import shutil
import subprocess
from functools import cache
from importlib import metadata
from pathlib import Path

import pytest

from tests.support.installing import build_wheel, environment_on_our_dependencies, run, uv
from tests.support.paths import REPOSITORY
from tests.support.tiers import sized
from tests.support.tui.installed import use_every_monitor, use_main_monitors

pytestmark = [pytest.mark.pythons, pytest.mark.swarm, pytest.mark.timeout(900)]

VERSIONS = ("3.11", "3.12", "3.13", "3.14")
CCXT_TESTS = "tests/integration/gateway/test_ccxt_conformance.py"


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    return build_wheel(tmp_path_factory.mktemp("dist"))


def install(version: str, wheel: Path, folder: Path) -> Path:
    """Install the wheel and its locked dependencies in a new environment, and return that environment's Python."""
    found = shutil.which(f"python{version}")
    # pyenv has a command for every installed version, which fails unless that version is selected.
    if found is None or subprocess.run([found, "--version"], capture_output=True).returncode != 0:
        pytest.skip(f"python{version} is not in PATH")
    uv("venv", "--python", found, folder)
    python = folder / "bin/python"
    uv("pip", "install", "--python", python, "--no-deps", "--requirements", REPOSITORY / "requirements.lock", wheel)
    assert run([python, "--version"]).startswith(f"Python {version}.")
    return python


@pytest.fixture(scope="module")
def installed(wheel, tmp_path_factory):
    """Return a function that installs the wheel on a version of Python once, and returns that Python."""
    return cache(lambda version: install(version, wheel, tmp_path_factory.mktemp("environment")))


@pytest.mark.parametrize("version", VERSIONS)
def test_every_monitor_works_in_a_terminal(version, installed, tmp_path):
    python = installed(version)
    if version in sized(["3.13"], full=VERSIONS):
        use_every_monitor(python.with_name("tradetui"), tmp_path)
        run([python.with_name("tradetui"), "doctor", "--warm"], cwd=tmp_path, env=os.environ | {"PYTHONPATH": ""})
    else:
        use_main_monitors(python.with_name("tradetui"), tmp_path)


@pytest.mark.full  # A new release of ccxt can make it fail without any commit.
def test_every_exchange_conforms_with_the_newest_ccxt(tmp_path):
    """The main suite runs the same tests with the locked ccxt, which is the lowest that we allow."""
    lowest = metadata.version("ccxt")
    assert f'"ccxt>={lowest}"' in (REPOSITORY / "pyproject.toml").read_text(encoding="utf-8")
    python = environment_on_our_dependencies(tmp_path / "environment")
    uv("pip", "install", "--python", python, f"ccxt>{lowest}")
    tests = [python, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--fail-on-skip", CCXT_TESTS]
    run(tests, cwd=REPOSITORY, env=os.environ | {"PYTHONPATH": ""})
