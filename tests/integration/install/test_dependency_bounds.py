"""A smoke test on the lowest and on the newest dependencies that `pyproject.toml` allows. It needs a package index."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from net.extras import REQUIREMENTS
from tests.support.installing import build_wheel, empty_environment, outside, run, uv
from tests.support.paths import REPOSITORY
from tests.support.tui.installed import use_every_monitor

pytestmark = pytest.mark.prove

LIBRARY_TESTS = (
    "tests/unit/core/exchanges/connectors/ccxt/test_exchange.py",
    "tests/unit/core/exchanges/connectors/test_preflight_ccxt.py",
    "tests/unit/core/timing/test_otlp.py",
    "tests/integration/market/test_live_ccxt.py",
    "tests/integration/commands/test_mine_dask.py::test_dask_with_a_worker_killed_midway_gives_the_same_library",
    "tests/tui/test_monitor.py::test_the_main_screen_shows_what_it_must",
)
"""They use the libraries that a run without a screen does not."""
OF_THE_LOCKED_CCXT = f"{LIBRARY_TESTS[0]}::test_the_page_shows_what_ccxt_sends_today"
"""That page lists the endpoints of the locked version, and another version may use others."""


@pytest.fixture(scope="module", params=["lowest-direct", "highest"])
def python(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp(request.param)
    python = empty_environment(folder / "environment")
    install = ("pip", "install", "--python", python)
    extras = [f"--extra={extra}" for extra in REQUIREMENTS]
    # An old release may have no wheel for this Python. The oldest feedparser needs sgmllib3k, which has none at all.
    wheels = ("--only-binary=:all:", "--no-binary=sgmllib3k")
    uv(*install, *wheels, "--resolution", request.param, "--requirements", REPOSITORY / "pyproject.toml", *extras)
    if request.param == "highest":
        # The newest ccxt pins its own dependencies, so uv prefers an older one. pip takes the newest.
        uv(*install, "--upgrade-package", "ccxt", "ccxt")
    uv(*install, build_wheel(folder / "dist"), "pytest<9", "pytest-timeout", "hypothesis", "greenlet")
    run([python.with_name("tradetui"), "doctor", "--warm"], timeout_s=900, **outside(folder))
    return python


@pytest.mark.swarm
def test_the_allowed_versions_trade_and_report(python: Path, tmp_path: Path) -> None:
    tradetui, options = python.with_name("tradetui"), outside(tmp_path)
    (tmp_path / "settings.toml").write_text('toggles = "optimised"\n', encoding="utf-8")
    trade = [tradetui, "run", "--cycles", "40", "--config", "settings.toml", "--session", "session"]
    assert "40 cycles in" in run(trade, **options)
    run([tradetui, "verify", "session"], **options)
    run([tradetui, "report", "session", "--html", "report.html"], **options)
    assert "<svg" in (tmp_path / "report.html").read_text(encoding="utf-8")


@pytest.mark.swarm
def test_the_allowed_versions_open_every_monitor(python: Path, tmp_path: Path) -> None:
    use_every_monitor(python.with_name("tradetui"), tmp_path)


@pytest.mark.swarm
def test_the_allowed_versions_pass_the_tests_of_the_libraries(python: Path) -> None:
    tests = [python, "-m", "pytest", "-q", "-p", "no:cacheprovider", *LIBRARY_TESTS, "--deselect", OF_THE_LOCKED_CCXT]
    run(tests, timeout_s=1800, cwd=REPOSITORY, env=os.environ | {"PYTHONPATH": ""})


@pytest.mark.parametrize("platform", ["aarch64-manylinux_2_28", "aarch64-apple-darwin"])
def test_every_dependency_has_a_wheel_for_arm(platform: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MACOSX_DEPLOYMENT_TARGET", "15.0")
    wheels_only = ("--python-version", "3.11", "--python-platform", platform, "--only-binary", ":all:")
    assert "numba==" in uv("pip", "compile", *wheels_only, REPOSITORY / "pyproject.toml")
