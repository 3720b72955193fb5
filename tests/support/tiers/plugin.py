"""The options `--full` and `--stage`, with which the Makefile selects tests."""

from __future__ import annotations

import os

import pytest

from tests.support.tiers import FULL_VARIABLE, is_full
from tests.support.tiers.placement import Stage, is_in_short_tier, may_hold, stage_of

COLLECTED = pytest.StashKey[list[pytest.Item]]()
"""The tests that were collected, before those of other stages were left out."""


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="run the full tier: every case at full size, over QUIC")
    parser.addoption(
        "--stage", choices=[stage.value for stage in Stage], help="run only the tier's tests of this stage"
    )


def pytest_configure(config):
    if config.getoption("--full"):
        os.environ[FULL_VARIABLE] = "1"


def pytest_ignore_collect(collection_path, config):
    """Do not import files that cannot hold a test of the chosen stage: importing all of them takes many seconds."""
    stage = config.getoption("--stage")
    if stage is None or not collection_path.match("test_*.py"):
        return None
    file = collection_path.relative_to(config.rootpath).as_posix()
    return None if may_hold(file, Stage(stage)) else True


def pytest_collection_modifyitems(config, items):
    """Keep the tests of the chosen stage and tier. Without `--stage`, every test that was asked for runs."""
    stage = config.getoption("--stage")
    if stage is None:
        return
    config.stash[COLLECTED] = list(items)
    kept = []
    others = []
    for test in items:
        if stage_of(test) == stage and (is_full() or is_in_short_tier(test)):
            kept.append(test)
        else:
            others.append(test)
    config.hook.pytest_deselected(items=others)
    items[:] = kept


def pytest_sessionfinish(session, exitstatus):
    """Accept an empty stage if only some folders were asked for."""
    has_paths = session.config.args_source is pytest.Config.ArgsSource.ARGS
    if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and session.config.getoption("--stage") and has_paths:
        session.exitstatus = pytest.ExitCode.OK
