"""Links touch private fields of aioquic: the transport's tests, on every version that it says it knows."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import aioquic
import pytest

from net.transport.connection import SUPPORTED_AIOQUIC
from tests.support.installing import uv
from tests.support.paths import REPOSITORY

TESTS = (
    "tests/unit/net/transport/test_one_rtt.py",
    "tests/unit/net/transport/test_late_acks.py",
    "tests/integration/net/test_quic_attacks.py::test_this_aioquic_is_known_and_has_the_private_fields_that_one_file_touches",
    "tests/integration/net/test_quic.py::test_24_mebibytes_pass_over_one_link",
    "tests/integration/net/test_quic_reconnect.py",
    "tests/integration/net/test_http.py",
)
ALIKE = {"1.9.1"}
"""Its code is that of 1.9.2."""
*BETWEEN, NEWEST = [version for version in SUPPORTED_AIOQUIC if version not in {aioquic.__version__, *ALIKE}]
"""CI runs the pinned version and the newest one, which is what pip installs; `make prove` runs the rest."""


@pytest.mark.slow
@pytest.mark.parametrize("version", [NEWEST, *(pytest.param(each, marks=pytest.mark.prove) for each in BETWEEN)])
@pytest.mark.full  # It repeats tests that CI runs with the locked version.
def test_the_transport_runs_on_another_known_version(version: str, tmp_path: Path) -> None:
    packages = (f"aioquic=={version}", "pylsqpack>=1.1.1,<2")
    uv("pip", "install", "--python", sys.executable, "--no-deps", "--target", tmp_path, *packages)
    path = os.pathsep.join(filter(None, (str(tmp_path), os.environ.get("PYTHONPATH"))))
    tests = subprocess.run(
        (sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *TESTS),
        cwd=REPOSITORY,
        env=os.environ | {"PYTHONPATH": path},
        capture_output=True,
        text=True,
    )
    assert tests.returncode == 0, tests.stdout
