"""New objects stay out of the pages of old ones."""

from __future__ import annotations

import subprocess
import sys

import pytest

PROGRAM = """
import sys
from core.commands.launch.heap_gaps import fill_heap_gaps

size = int(sys.argv[2])
old = [bytes(size) for _ in range(5_000)]
del old[::5]
old_pages = {id(each) // 4096 for each in old}
if sys.argv[1] == "filled":
    fill_heap_gaps()
new = [bytes(size) for _ in range(1_000)]
print(len(old_pages & {id(each) // 4096 for each in new}))
"""


def pages_with_old_and_new_objects(gaps: str, size_bytes: int = 300) -> int:
    return int(subprocess.check_output([sys.executable, "-c", PROGRAM, gaps, str(size_bytes)]))


def test_new_objects_avoid_the_pages_of_old_ones_once_the_gaps_are_filled() -> None:
    assert pages_with_old_and_new_objects("filled") < 10 < 300 < pages_with_old_and_new_objects("open")


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux forks the members")
def test_large_objects_avoid_them_too_although_they_come_from_the_c_heap() -> None:
    assert pages_with_old_and_new_objects("filled", 700) < 30 < 300 < pages_with_old_and_new_objects("open", 700)
