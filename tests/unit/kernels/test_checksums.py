"""Damaged files in the kernel cache are detected, reported and compiled again."""

from __future__ import annotations

import os
import pickle
import subprocess
import sys
from pathlib import Path

import pytest

from kernels import cache
from kernels.checksums import add_checksum, is_intact
from tests.support.file_damage import DAMAGES, damage
from tests.support.paths import REPOSITORY

PICKLE = pickle.dumps(b"machine code" * 1_000)
USE_KERNEL = """
import numpy as np
from kernels import cache, philox
print(philox.philox(*np.arange(6, dtype=np.uint64)))
print("compiled" if philox.philox.stats.cache_misses else "loaded", cache.is_compiled("philox"))
cache.mark_compiled("philox")
"""


@pytest.fixture(params=[("f.nbi", 2), ("f.1.nbc", 1)], ids=["index", "data"])
def file(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    name, pickles = request.param
    path: Path = tmp_path / name
    path.write_bytes(PICKLE * pickles)
    return path


def python(code: str, folder: Path, plain: str = "") -> subprocess.CompletedProcess[str]:
    environment = os.environ | {cache.VARIABLE: str(folder), "TRADETUI_PLAIN_LIBRARIES": plain}
    done = subprocess.run(
        [sys.executable, "-c", code],
        env=environment,
        cwd=REPOSITORY,
        capture_output=True,
        check=False,
        encoding="utf-8",
    )
    assert done.returncode == 0, done.stderr
    return done


def test_a_file_is_intact_before_while_and_after_its_checksum_is_written(file: Path) -> None:
    size = file.stat().st_size
    add_checksum(file)
    complete = file.read_bytes()
    add_checksum(file)
    assert file.read_bytes() == complete
    for written in range(size, len(complete) + 1):
        file.write_bytes(complete[:written])
        assert is_intact(file)


@pytest.mark.parametrize("kind", DAMAGES)
def test_damage_is_detected_and_never_gets_a_new_checksum(file: Path, kind: str) -> None:
    add_checksum(file)
    damage(file, kind)
    assert not is_intact(file)
    add_checksum(file)
    assert not is_intact(file)


@pytest.mark.slow
@pytest.mark.parametrize("plain", ["", "numba"])
@pytest.mark.ci_cases("")
def test_a_damaged_kernel_is_compiled_again_with_one_warning(tmp_path: Path, plain: str) -> None:
    result = python(USE_KERNEL, tmp_path, plain).stdout.splitlines()[0]
    for pattern, kind in (("*.nbc", "zeros inside"), ("*.nbi", "empty")):
        (file,) = tmp_path.rglob(pattern)
        damage(file, kind)
        repairing = python(USE_KERNEL, tmp_path, plain)
        assert repairing.stdout.splitlines() == [result, "compiled False"]
        assert repairing.stderr.splitlines() == [cache.DAMAGE_WARNING]
    later = python(USE_KERNEL, tmp_path, plain)
    assert later.stdout.splitlines() == [result, "loaded True"]
    assert not later.stderr


@pytest.mark.slow
def test_other_programs_files_in_the_users_directory_are_left_alone(tmp_path: Path) -> None:
    theirs = tmp_path / "project_0123" / "f.nbi"
    theirs.parent.mkdir()
    theirs.touch()
    assert not python("from kernels import cache; cache.remove_damaged()", tmp_path).stderr
    assert theirs.exists()


@pytest.mark.slow
def test_a_starting_swarm_reports_damage_that_another_process_found(tmp_path: Path) -> None:
    (tmp_path / "kernels").mkdir()
    (tmp_path / "kernels" / "f.nbi").touch()
    python("from kernels import cache; cache.remove_damaged()", tmp_path)
    start = f"""
from pathlib import Path
from core.commands.launch.system_warnings import report_damaged_cache
from core.session.store import create_session
from core.session.settings import Settings
from kernels.warm import compile_all
session = create_session(Settings(), Path({str(tmp_path / "session")!r}))
report_damaged_cache(session)
compile_all(print, ())
report_damaged_cache(session)
print([event.text for event in session.read_events()[0]])
"""
    done = python(start, tmp_path)
    assert done.stdout.count(cache.DAMAGE_WARNING) == 1
    assert done.stderr.splitlines() == [cache.DAMAGE_WARNING]
