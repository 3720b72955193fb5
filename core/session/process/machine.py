"""Describes this machine, so that a measurement can be stored with its hardware and packages."""

from __future__ import annotations

import platform
from importlib import metadata
from pathlib import Path

from core.model.cores import usable_cores

PACKAGES = ("tradetui", "textual", "numpy", "numba", "aioquic", "msgpack", "pycapnp", "pyinstrument")


def machine() -> dict[str, object]:
    described = _first_processor()
    return {
        "processor": described.get("model name") or platform.processor(),
        "processor_kind": _processor_kind(described),
        "cores": usable_cores(),
        "python": platform.python_version(),
        "system": platform.platform(),
        "packages": {name: metadata.version(name) for name in PACKAGES},
    }


def _first_processor() -> dict[str, str]:
    """Return the fields of the first processor in /proc/cpuinfo; empty on systems other than Linux."""
    try:
        first = Path("/proc/cpuinfo").read_text(encoding="utf-8").partition("\n\n")[0]
    except OSError:
        return {}
    return {name.strip(): value.strip() for name, _, value in (line.partition(":") for line in first.splitlines())}


def _processor_kind(described: dict[str, str]) -> str:
    """Return a text like `family 25, model 17, AVX-512`. In a virtual machine, the CPU's name alone is ambiguous."""
    flags = described.get("flags", "").split()
    vectors = [name for flag, name in (("avx512f", "AVX-512"), ("avx2", "AVX2")) if flag in flags]
    numbers = [
        f"{name.removeprefix('cpu ')} {described[name]}" for name in ("cpu family", "model") if name in described
    ]
    return ", ".join(numbers + vectors[:1])
