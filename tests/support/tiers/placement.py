"""Decides on which machine, in which stage and in which tier a test runs."""

from __future__ import annotations

from enum import StrEnum

import pytest

from tests.support.paths import REPOSITORY
from tests.support.tiers import is_full
from tests.support.tiers.real_swarms import REAL_SWARMS

EVERY_PYTHON = "tests/integration/install/test_every_python.py"
COMPUTING = (
    "tests/fuzz/",
    "tests/property/",
    "tests/simulation/",
    "tests/unit/bench/kernels/",
    "tests/unit/core/observe/analysis/",
    "tests/unit/core/commands/backtest/",
    "tests/unit/core/model/state/",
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


def _is_listed(test: pytest.Item) -> bool:
    return name_of(test) in REAL_SWARMS or test.parent.nodeid in REAL_SWARMS


def is_virtual(test: pytest.Item) -> bool:
    """Return whether the test runs in virtual time."""
    if _has(test, "swarm") and test.config.getoption("--real-processes"):
        return False
    if _has(test, "real") and (is_full() or _is_listed(test)):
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
    """Return False if it is clear without importing the file that the stage runs none of its tests."""
    if stage is Stage.PYTHONS:
        return file == EVERY_PYTHON
    if stage is Stage.COMPUTING:
        return file.startswith(COMPUTING)
    if stage is Stage.WAITING:
        return not file.startswith(COMPUTING)
    if stage is Stage.VIRTUAL:
        return b"virtual" in (REPOSITORY / file).read_bytes()
    if stage is Stage.SWARMS and not is_full():
        return any(name.partition("::")[0] == file for name in REAL_SWARMS)
    return True


def is_in_short_tier(test: pytest.Item) -> bool:
    if stage_of(test) is Stage.SWARMS:
        return _is_listed(test)
    if _has(test, "full") or _has(test, "prove"):
        return False
    cases = _ci_cases(test)
    return not cases or name_of(test) in cases


def _ci_cases(test: pytest.Item) -> list[str]:
    """Return the node ids of the cases that the marker `ci_cases` names on the test's function."""
    marker = test.get_closest_marker("ci_cases")
    if marker is None:
        return []
    return [f"{test.parent.nodeid}::{test.originalname}[{case}]" for case in marker.args]


def unknown_names(every_test: list[pytest.Item]) -> list[str]:
    """Return the tests that CI should run by name, but that do not exist. A renamed test must not leave CI silently."""
    wanted = set(REAL_SWARMS)
    known = set()
    for test in every_test:
        known.update((name_of(test), test.parent.nodeid))
        wanted.update(_ci_cases(test))
    return sorted(wanted - known)
