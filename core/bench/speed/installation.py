"""Runs modules of this installation of tradetui, or of another one."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from core.runtime.module_command import module_command
from core.runtime.session import SessionError

TIMEOUT_S: Final = 600


@dataclass(frozen=True, slots=True)
class Installation:
    """An installation of tradetui, shown as `name` in results. `python` is its interpreter; None means this one."""

    name: str = "tradetui"
    python: str | None = None

    def command(self, module: str, *arguments: str) -> list[str]:
        """Return the command line that runs `module`."""
        if self.python is None:
            return module_command(module, *arguments)
        return [self.python, "-P", "-m", module, *arguments]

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
            raise SessionError(f"`{' '.join(command)}` exited with code {done.returncode}: {done.stderr[-400:]}")
        return done.stdout

    def compile_kernels(self) -> None:
        """Fill the kernel cache; otherwise a swarm would run on numpy while it is measured. Raises SessionError."""
        self.run("kernels.warm")
