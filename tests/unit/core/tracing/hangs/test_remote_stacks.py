"""Stacks that are read from a process's memory equal those that Python itself reports."""

from __future__ import annotations

import argparse
import subprocess
import sys

import pytest

from core.tracing.hangs.remote_stacks import line_offset, read_stacks

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")


def test_lines_equal_those_of_python() -> None:
    code = argparse.ArgumentParser.add_argument.__code__
    lines = {start: line for start, _, line in code.co_lines() if line}
    assert {start: code.co_firstlineno + line_offset(code.co_linetable, start) for start in lines} == lines


@pytest.mark.parametrize("name", ["price", "größe", "价格"])
def test_the_stack_of_a_child_is_read(name: str) -> None:
    source = f"import os\ndef {name}(_):\n    os.write(1, b'.'); os.read(0, 1)\nlist(map({name}, [1]))"
    with subprocess.Popen([sys.executable, "-Sc", source], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        assert child.stdout is not None
        child.stdout.read(1)
        assert read_stacks(child.pid) == {child.pid: (("<string>", name, 3), ("<string>", "<module>", 4))}


def test_a_process_that_is_not_python_has_no_stacks() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
        assert read_stacks(child.pid) == {}
