"""The two tiers of tests: the short one of CI, and the full one of `make check-full` (docs/internals/testing.md)."""

from __future__ import annotations

import os
from typing import TypeVar

Size = TypeVar("Size")

FULL_VARIABLE = "FULL_TESTS"
"""`pytest --full` sets this environment variable, so that a pytest which a test starts runs the same tier."""


def is_full() -> bool:
    """Return whether the full tier is running."""
    return os.environ.get(FULL_VARIABLE) == "1"


def sized(short: Size, *, full: Size) -> Size:
    """Choose between a test's size in CI and its size in the full tier."""
    return full if is_full() else short
