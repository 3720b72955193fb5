"""Stacks that are read from a process's memory equal those that Python itself reports."""

from __future__ import annotations

import argparse
import os
import random
import subprocess
import sys

import pytest

from core.timing.hangs.remote_stacks import BYTES_MAX, DEPTH_MAX, READS_MAX, RemoteFrame, line_offset, read_stacks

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


def stacks_of_child(source: str) -> list[tuple[RemoteFrame, ...]]:
    """Return the stacks of a program once it has called `wait`."""
    source = f"import os\ndef wait(): os.write(1, b'.'); os.read(0, 1)\n{source}"
    with subprocess.Popen([sys.executable, "-Sc", source], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        assert child.stdout is not None
        assert child.stdout.read(1)
        return list(read_stacks(child.pid).values())


def test_a_deep_stack_keeps_its_inner_frames() -> None:
    (stack,) = stacks_of_child("def down(n): down(n - 1) if n else wait()\ndown(900)")
    assert [each.function for each in stack] == ["wait"] + ["down"] * (DEPTH_MAX - 1)


def test_the_limit_on_bytes_applies_to_all_frames_together() -> None:
    source = f"exec(compile('(lambda: (lambda: wait())())()', 'x' * {BYTES_MAX // 2}, 'exec'))"
    assert stacks_of_child(source) == []


@pytest.mark.parametrize("seed", range(5))
def test_garbage_in_memory_raises_nothing_and_ends(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(seed)
    pread = os.pread
    answers = [b""]

    def garbled(descriptor: int, size: int, address: int) -> bytes:
        answers.append(pread(descriptor, size, address))
        if chance.random() < 0.01:
            return chance.choice([chance.randbytes(size), chance.choice(answers)[:size]])
        return answers[-1]

    monkeypatch.setattr(os, "pread", garbled)
    for _ in range(10):
        del answers[1:]
        read_stacks(os.getpid())
        assert 1 < len(answers) < 2 * READS_MAX
