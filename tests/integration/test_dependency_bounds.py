"""A smoke test on the lowest and on the newest dependencies that `pyproject.toml` allows. It needs a package index."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from net.extras import REQUIREMENTS
from tests.support.installing import ROOT, build_wheel, empty_environment, outside, run, uv

pytestmark = pytest.mark.prove

TESTS = (
    "tests/unit/test_qh3_events.py",
    "tests/unit/test_ccxt_exchanges.py",
    "tests/unit/test_ccxt_look.py",
    "tests/unit/test_otlp.py",
    "tests/integration/test_live_ccxt.py",
    "tests/integration/test_mining_dask.py",
    "tests/tui/test_screens.py",
)
"""They use the libraries that a run without a screen does not."""


@pytest.mark.swarm
@pytest.mark.parametrize("resolution", ["lowest-direct", "highest"])
def test_the_allowed_versions_trade_and_report(resolution: str, tmp_path: Path) -> None:
    python = empty_environment(tmp_path / "environment")
    install = ("pip", "install", "--python", python)
    extras = [f"--extra={extra}" for extra in REQUIREMENTS]
    uv(*install, "--resolution", resolution, "--requirements", ROOT / "pyproject.toml", *extras)
    if resolution == "highest":
        # The newest ccxt pins its own dependencies, so uv prefers an older one. pip takes the newest.
        uv(*install, "--upgrade-package", "ccxt", "ccxt")
    uv(*install, build_wheel(tmp_path / "dist"), "pytest<9", "pytest-timeout", "hypothesis")

    tradetui, options = python.with_name("tradetui"), outside(tmp_path)
    run([tradetui, "doctor", "--warm"], timeout_s=900, **options)
    for quic in ("aioquic", "qh3"):
        (tmp_path / "settings.toml").write_text(f'quic = "{quic}"\ntoggles = "optimised"\n', encoding="utf-8")
        trade = [tradetui, "run", "--cycles", "20", "--config", "settings.toml", "--session", quic]
        assert "20 cycles in" in run(trade, **options)
        run([tradetui, "verify", quic], **options)
    run([tradetui, "report", "qh3", "--html", "report.html"], **options)
    assert "<svg" in (tmp_path / "report.html").read_text(encoding="utf-8")
    tests = [python, "-m", "pytest", "-q", "-p", "no:cacheprovider", *TESTS]
    run(tests, timeout_s=1800, cwd=ROOT, env=os.environ | {"PYTHONPATH": ""})


@pytest.mark.parametrize("platform", ["aarch64-manylinux_2_28", "aarch64-apple-darwin"])
def test_every_dependency_has_a_wheel_for_arm(platform: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MACOSX_DEPLOYMENT_TARGET", "15.0")
    wheels_only = ("--python-version", "3.11", "--python-platform", platform, "--only-binary", ":all:")
    assert "numba==" in uv("pip", "compile", *wheels_only, ROOT / "pyproject.toml")
