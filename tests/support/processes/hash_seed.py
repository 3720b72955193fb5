"""Computes what a process with another hash seed would."""

import subprocess
import sys


def hash_of(text: str, *, seed: str) -> str:
    command = [sys.executable, "-S", "-c", f"print(hash({text!r}))"]
    return subprocess.check_output(command, env={"PYTHONHASHSEED": seed}, encoding="utf-8").strip()
