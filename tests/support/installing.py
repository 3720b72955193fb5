"""Builds virtual environments and installs tradetui into them."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from importlib.metadata import distribution
from pathlib import Path
from typing import Any

import pytest

from tests.support.paths import REPOSITORY


def run(command: list[str | Path], timeout_s: float = 280, **options: Any) -> str:
    """Run a command that must succeed, and return its output."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, encoding="utf-8", **options)
    assert done.returncode == 0, f"{command}: exit code {done.returncode}\n{done.stdout}\n{done.stderr}"
    return done.stdout


def uv(*arguments: str | Path) -> str:
    """Run uv from this environment or from PATH, or skip the test if there is none."""
    found = shutil.which("uv", path=f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")
    if found is None:
        pytest.skip("uv is not installed here")
    return run([found, *arguments], env=os.environ | {"PYTHONPATH": "", "UV_PYTHON_DOWNLOADS": "never"})


def build_wheel(folder: Path) -> Path:
    """Build the checkout's wheel into `folder`."""
    run([sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", folder], cwd=REPOSITORY)
    (wheel,) = folder.glob("*.whl")
    return wheel


def empty_environment(folder: Path, *options: str) -> Path:
    """Create a virtual environment and return its Python."""
    uv("venv", "--python", sys.executable, *options, folder)
    return folder / "bin/python"


def environment_on_our_dependencies(folder: Path, *options: str) -> Path:
    """Create a virtual environment that sees this one's dependencies but not its tradetui, and return its Python."""
    python = empty_environment(folder, *options)
    # A path file adds the folder without reading that folder's own path files, which lead to the checkout.
    (packages_of(python) / "zzz_dependencies.pth").write_text(str(distribution("numpy").locate_file("")), "utf-8")
    return python


def packages_of(python: Path) -> Path:
    """Return the environment's site-packages."""
    (folder,) = python.parents[1].glob("lib/python*/site-packages")
    return folder


def outside(folder: Path) -> dict[str, Any]:
    """Return options for `run` under which neither the checkout nor the user's sessions are seen."""
    return {"cwd": folder, "env": os.environ | {"PYTHONPATH": "", "TRADETUI_HOME": str(folder / "home")}}
