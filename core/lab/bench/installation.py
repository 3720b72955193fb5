"""Runs modules of this installation of tradetui, or of another one."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from core.session.process.module_command import module_command
from core.session.settings import ConfigError
from core.session.store import SessionError

TIMEOUT_S: Final = 600


@dataclass(frozen=True, slots=True)
class Installation:
    """An installation of tradetui, shown as `name` in results. `python` is its interpreter; None means this one."""

    name: str = "tradetui"
    python: str | None = None

    def command(self, module: str, *arguments: str) -> list[str]:
        if self.python is None:
            return module_command(module, *arguments)
        return [self.python, "-P", "-m", module, *arguments]

    def swarm_command(self, directory: Path, settings: Mapping[str, object] | None) -> list[str]:
        """Return the command that runs a session until its standard input closes; with `settings`, a new session."""
        arguments = (str(directory), json.dumps(settings))
        if self.python is None:
            return module_command("core.lab.bench.speed.swarm_process", *arguments)
        return [self.python, "-P", str(Path(__file__).parent / "speed" / "swarm_process.py"), *arguments]

    def run(self, module: str, *arguments: str, environment: Mapping[str, str] | None = None) -> str:
        """Run `module` and return its output. Raises SessionError if it fails."""
        command = self.command(module, *arguments)
        try:
            done = subprocess.run(
                command, env=environment, capture_output=True, timeout=TIMEOUT_S, encoding="utf-8", check=False
            )
        except subprocess.TimeoutExpired:
            raise SessionError(f"`{' '.join(command)}` did not finish within {TIMEOUT_S} s") from None
        if done.returncode:
            package = module.partition(".")[0]
            if f"No module named '{package}'" in done.stderr:
                raise SessionError(
                    f"tradetui is not installed for {command[0]}: install the release to measure with "
                    f"`{command[0]} -m pip install FOLDER_OR_WHEEL`, or give another virtual environment"
                )
            raise SessionError(f"`{' '.join(command)}` exited with code {done.returncode}: {done.stderr[-400:]}")
        return done.stdout

    def compile_kernels(self) -> None:
        """Fill the kernel cache; otherwise a swarm would run on numpy while it is measured. Raises SessionError."""
        self.run("kernels.warm")


def python_of(installation: str) -> str:
    """Return the Python interpreter of another installation.

    Raises ConfigError if there is none, or if PYTHONPATH would make it run another copy of tradetui.
    """
    for folder in filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep)):
        if Path(folder, "core", "node").is_dir():
            raise ConfigError(f"both installations would run the tradetui in {folder}; remove it from PYTHONPATH")
    path = Path(shutil.which(installation) or installation).expanduser().absolute()
    if path.is_dir():
        candidates = [path / "bin" / "python", path / ".venv" / "bin" / "python"]
    else:
        # pipx and uv link to the program from another folder. A link to Python must not be followed: it would leave
        # the virtual environment.
        candidates = [path if path.name.startswith("python") else path.resolve().with_name("python")]
    for candidate in candidates:
        if path.exists() and shutil.which(candidate):
            return str(candidate)
    raise ConfigError(f"no Python environment found at {installation}: give a virtual environment, or a program in it")
