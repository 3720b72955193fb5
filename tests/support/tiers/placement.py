"""Decides on which machine, in which stage and in which tier a test runs."""

from __future__ import annotations

from enum import StrEnum

import pytest

from tests.support.tiers import is_full
from tests.support.tiers.real_swarms import REAL_SWARMS

EVERY_PYTHON = "tests/integration/install/test_every_python.py"
COMPUTING = (
    "tests/fuzz/",
    "tests/property/",
    "tests/simulation/",
    "tests/unit/core/analysis/",
    "tests/unit/core/backtest/",
    "tests/unit/core/state/",
    "tests/unit/core/strategy/test_trader_replay.py",
    "tests/unit/kernels/",
    "tests/unit/net/consensus/simplex/",
)
"""These tests wait for nothing in real time, so they can use the processor time that the other tests leave idle."""


class Stage(StrEnum):
    """One run of pytest in the Makefile. Every test is in exactly one stage."""

    QUICK = "quick"
    SWARMS = "swarms"
    PYTHONS = "pythons"
    WAITING = "waiting"
    VIRTUAL = "virtual"
    COMPUTING = "computing"


def _has(test: pytest.Item, marker: str) -> bool:
    return test.get_closest_marker(marker) is not None


def name_of(test: pytest.Item) -> str:
    """Return the test's node id, without the group that pytest-xdist appends."""
    return f"{test.parent.nodeid}::{test.name}"


def is_virtual(test: pytest.Item) -> bool:
    """Return whether the test runs in virtual time."""
    if _has(test, "swarm") and test.config.getoption("--real-processes"):
        return False
    if _has(test, "real") and (is_full() or name_of(test) in REAL_SWARMS):
        return False
    return _has(test, "virtual")


def stage_of(test: pytest.Item) -> Stage:
    if test.nodeid.startswith(EVERY_PYTHON):
        return Stage.PYTHONS
    if is_virtual(test):
        return Stage.VIRTUAL
    if _has(test, "swarm"):
        return Stage.SWARMS
    if not _has(test, "slow"):
        return Stage.QUICK
    if test.nodeid.startswith(COMPUTING):
        return Stage.COMPUTING
    return Stage.WAITING


def may_hold(file: str, stage: Stage) -> bool:
    """Return False if the file's path alone shows that the stage runs none of its tests."""
    if stage is Stage.PYTHONS:
        return file == EVERY_PYTHON
    if stage is Stage.COMPUTING:
        return file.startswith(COMPUTING)
    if stage is Stage.SWARMS and not is_full():
        return any(name.startswith(f"{file}::") for name in REAL_SWARMS)
    return True


def is_in_short_tier(test: pytest.Item) -> bool:
    if stage_of(test) is Stage.SWARMS:
        return name_of(test) in REAL_SWARMS
    return not (_has(test, "full") or _has(test, "prove"))
