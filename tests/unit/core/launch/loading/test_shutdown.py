"""Python's shutdown is skipped only if nothing depends on it."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.support.paths import REPOSITORY

SCRIPT = """
import gc, os
from core.launch.loading.shutdown import ShutdownCheck
check = ShutdownCheck()
gc.freeze()
{statement}
print(check.is_needed())
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "is_needed"),
    [
        ("open(os.devnull, 'wb').close()", False),
        ("prices = open(os.devnull, 'rb')", False),
        ("log = open(os.devnull, 'wb')", True),
        ("log = open(1, 'wb', closefd=False)", True),
        ("log = open(os.devnull, 'wb'); log.close()", False),
        ("rows = (row for row in 'ab'); next(rows)", True),
        ("rows = (row for row in 'ab'); list(rows)", False),
        ("class Model: pass", False),
        ("class Model: __del__ = print", True),
    ],
)
def test_an_open_file_or_a_finaliser_needs_the_shutdown(statement, is_needed):
    command = [sys.executable, "-c", SCRIPT.format(statement=statement)]
    assert subprocess.check_output(command, cwd=REPOSITORY, encoding="utf-8").strip() == str(is_needed)
