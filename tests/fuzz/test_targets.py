"""Replays what the fuzzers found, runs each target briefly from a fixed seed, and for ten minutes in `make prove`."""

from __future__ import annotations

import subprocess
import sys
import tracemalloc
from importlib.util import find_spec
from pathlib import Path
from random import Random

import pytest

from tests.fuzz import targets
from tests.fuzz.mutations import mutate_bytes

FOUND = Path(__file__).with_name("found")
ALLOCATED_BYTES_MAX = 16 << 20


@pytest.mark.slow
@pytest.mark.parametrize("path", sorted(FOUND.glob("*/*")), ids=lambda path: f"{path.parent.name}-{path.name}")
def test_an_input_that_once_failed(path: Path) -> None:
    target = targets.load(path.parent.name)
    tracemalloc.start()
    try:
        target.check(path.read_bytes())
        assert tracemalloc.get_traced_memory()[1] < ALLOCATED_BYTES_MAX
    finally:
        tracemalloc.stop()


@pytest.mark.slow
@pytest.mark.parametrize("name", targets.NAMES)
def test_seeds_are_accepted_and_their_mutations_break_nothing(name: str) -> None:
    target, random = targets.load(name), Random(1)
    seeds = target.seeds()
    assert [seed for seed in seeds if not target.check(seed)] == []
    for _ in range(20 if name == "market_file" else 400):
        target.check(random.choice((target.mutate, mutate_bytes))(random.choice(seeds), random))


@pytest.mark.prove
@pytest.mark.timeout(900)
@pytest.mark.skipif(find_spec("atheris") is None, reason="atheris is not installed")
@pytest.mark.parametrize("name", targets.NAMES)
def test_ten_minutes_of_fuzzing_find_nothing(name: str, tmp_path: Path) -> None:
    command = [sys.executable, "-m", "tests.fuzz.run", name, str(tmp_path)]
    done = subprocess.run(command, cwd=FOUND.parents[2], capture_output=True, text=True, errors="replace", check=False)
    print(done.stdout)
    assert done.returncode == 0, f"the failing inputs are in {tmp_path}\n{done.stderr[-2_000:]}"
