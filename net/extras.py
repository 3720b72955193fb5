"""The command that installs an optional dependency into the running environment."""

from __future__ import annotations

import shlex
import sys
from importlib.util import find_spec
from typing import Final

REQUIREMENTS: Final = {
    "ccxt": "ccxt>=4.5.64 protobuf>=5.29.3",
    "feather": "pyarrow>=17",
    "gpu": "numba-cuda[cu13]>=0.30.4,<0.31",
    "mining": "distributed>=2025.1",
    "otel": "opentelemetry-proto>=1.30",
}
"""What each extra in `pyproject.toml` installs, separated by spaces. A test keeps the two equal."""


def install_command(extra: str) -> str:
    """Return a shell command that installs what `extra` needs.

    It names the dependency and not `tradetui[extra]`, which pip would look for in a package index.
    """
    return f"{installer()} {shlex.join(REQUIREMENTS[extra].split())}"


def installer() -> str:
    """Return the start of a shell command that installs packages into the running environment."""
    python = shlex.quote(sys.executable)
    # An environment that uv made has no pip.
    return f"{python} -m pip install" if find_spec("pip") else f"uv pip install --python {python}"
