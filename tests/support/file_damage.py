"""Damages a file in the ways that a power cut can."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Final


def _zeros_inside(data: bytes) -> bytes:
    tenth = len(data) // 10
    return data[:tenth] + bytes(tenth) + data[2 * tenth :]


DAMAGES: Final[dict[str, Callable[[bytes], bytes]]] = {
    "empty": lambda data: b"",
    "truncated": lambda data: data[: len(data) // 2],
    "zeros inside": _zeros_inside,
    "zeros at the end": lambda data: data[: len(data) // 2].ljust(len(data), b"\0"),
    "garbage": lambda data: Random(1).randbytes(len(data)),
}


def damage(file: Path, kind: str) -> None:
    """Overwrite `file` with the damage that `kind` names in `DAMAGES`."""
    file.write_bytes(DAMAGES[kind](file.read_bytes()))
