"""Installing as people do: by make from the locks, whatever was released since, and from a built wheel."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.specifiers import SpecifierSet

from tests.support.installing import environment_on_our_dependencies, packages_of, run, uv
from tests.support.paths import REPOSITORY
from tests.support.processes.package_index import NEWER, offer, serving

STRATEGY = """\
import numpy as np
from tradetui import Market, Strategy


class Mine(Strategy):
    def signals(self, market):
        with self.span("compare"):
            return np.sign(market.closes[:, -1] - market.closes[:, -2])
"""
INSTALLED = (
    "import importlib.metadata as m, json, re;"
    "print(json.dumps({re.sub('[-_.]+', '-', d.name).lower(): d.version for d in m.distributions()}))"
)


def _path_with(name: str, folder: Path) -> str:
    """The PATH with uv or without; uv may come with the environment that runs the tests."""
    found = shutil.which("uv", path=f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")
    folders = [each for each in os.environ["PATH"].split(os.pathsep) if not Path(each, "uv").exists()]
    if name == "uv":
        if found is None:
            pytest.skip("uv is not installed here")
        folder.mkdir()
        (folder / "uv").symlink_to(found)
        folders.insert(0, str(folder))
    return os.pathsep.join(folders)


def _environment(installer: str, address: str, folder: Path) -> dict[str, str]:
    """Variables under which make, uv and pip know no other index, no settings and no cache of this machine."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("PIP_", "UV_", "MAKE"))}
    kept |= {"PATH": _path_with(installer, folder / "bin"), "PYTHON": sys.executable, "PYTHONPATH": ""}
    kept |= {"HOME": str(folder), "XDG_CACHE_HOME": str(folder / "cache"), "TRADETUI_HOME": str(folder / "home")}
    return kept | {
        "PIP_CONFIG_FILE": os.devnull,
        "PIP_INDEX_URL": address,
        "UV_NO_CONFIG": "1",
        "UV_DEFAULT_INDEX": address,
    }


@pytest.mark.slow
@pytest.mark.parametrize("installer", ["uv", "pip"])
@pytest.mark.ci_cases("uv")
def test_make_installs_what_the_locks_pin_whatever_was_released_since(installer, tmp_path):
    checkout, index = tmp_path / "checkout", tmp_path / "index"
    index.mkdir()
    for package in ("tui", "core", "net", "kernels"):
        (checkout / package).mkdir(parents=True)
    for folder in ("core/public", "core/strategy", "core/timing/probe"):  # the package `tradetui` is made of them
        shutil.copytree(REPOSITORY / folder, checkout / folder)
    installed_files = ("core/own_packages.py", "core/own_packages.pth", "tui/script.py")
    for file in ("Makefile", "pyproject.toml", "README.md", "LICENSE", *installed_files):
        shutil.copy(REPOSITORY / file, checkout / file)
    shutil.copytree(REPOSITORY / ".ci", checkout / ".ci")
    pinned: dict[str, str] = {}
    for lock in ("requirements.lock", "requirements-tests.lock"):
        text, pins = offer((REPOSITORY / lock).read_text(encoding="utf-8"), index)
        (checkout / lock).write_text(text, encoding="utf-8")
        pinned |= pins
    # an installation that was broken off
    (checkout / ".venv/bin").mkdir(parents=True)
    (checkout / ".venv/bin/python").write_text("half of it", encoding="utf-8")

    with serving(index) as (address, asked):
        environment = _environment(installer, address, tmp_path)
        run(["make", ".venv/.ready"], cwd=checkout, env=environment)
        run(["make", ".venv/.ready-tests"], cwd=checkout, env=environment)
        assert f"/textual/textual-{pinned['textual']}-py3-none-any.whl" in asked
        assert not [path for path in asked if NEWER in path]

        # the newer releases are there for whoever does not install from the lock
        pip = ["uv", "pip"] if installer == "uv" else [checkout / ".venv/bin/python", "-m", "pip"]
        run([*pip, "install", "--no-deps", "--target", tmp_path / "loose", "textual"], env=environment)
        assert (tmp_path / f"loose/textual-{NEWER}.dist-info").exists()

    installed = json.loads(run([checkout / ".venv/bin/python", "-I", "-c", INSTALLED]))
    assert installed.pop("tradetui")
    assert {name: version for name, version in installed.items() if name in pinned} == pinned
    assert set(installed) - set(pinned) <= {"pip"}  # what venv itself brings


@pytest.mark.swarm
def test_a_clone_trades_whatever_was_released_since(tmp_path):
    checkout, index = tmp_path / "checkout", tmp_path / "index"
    index.mkdir()
    run(["git", "clone", "--quiet", REPOSITORY, checkout])
    text, _ = offer((REPOSITORY / "requirements.lock").read_text(encoding="utf-8"), index, whole=True)
    (checkout / "requirements.lock").write_text(text, encoding="utf-8")
    with serving(index) as (address, asked):
        environment = _environment("uv", address, tmp_path)
        run(["make", ".venv/.ready"], cwd=checkout, env=environment)
        assert not [path for path in asked if NEWER in path]
    assert "5 cycles in" in run([checkout / ".venv/bin/tradetui", "run", "--cycles", "5"], env=environment)


@pytest.mark.swarm
def test_wheel_and_source_archive_trade_outside_the_checkout(tmp_path):
    """The wheel is built from the source archive, and installed beside the dependencies that are installed here."""
    environment = os.environ | {"PYTHONPATH": ""}
    dist, elsewhere = tmp_path / "dist", tmp_path / "elsewhere"
    run([sys.executable, "-m", "hatchling", "build", "--target", "sdist", "--directory", dist], cwd=REPOSITORY)
    (archive,) = dist.iterdir()
    shutil.unpack_archive(archive, dist, filter="data")
    source = dist / archive.name.removesuffix(".tar.gz")
    run([sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", dist], cwd=source)

    python = environment_on_our_dependencies(elsewhere)
    (wheel,) = dist.glob("*.whl")
    uv("pip", "install", "--python", python, "--no-deps", "--offline", wheel)
    packages = packages_of(python)

    environment |= {"TRADETUI_HOME": str(tmp_path / "home")}
    where = run([python, "-c", "import core; print(core.__path__[0])"], cwd=tmp_path, env=environment)
    assert Path(where.strip()) == packages / "_tradetui/core"

    # other distributions with our names, and a project with a `core/` of its own and a strategy in it
    for name in ("core", "kernels", "net", "tui"):
        (packages / name).mkdir()
        (packages / name / "__init__.py").write_text("raise ImportError('not this one')\n", encoding="utf-8")
    project = tmp_path / "project"
    (project / "core").mkdir(parents=True)
    (project / "core/__init__.py").write_text("raise ImportError('not this one')\n", encoding="utf-8")
    (project / "mine.py").write_text(STRATEGY, encoding="utf-8")
    said = run([python, "-c", "import mine; print(mine.Mine().signals(mine.Market([[1, 2]])))"], cwd=project)
    assert said == "[1.]\n"
    trade = [elsewhere / "bin/tradetui", "run", "--cycles", "5", "--strategy", "mine.py", "--json", "run.json"]
    said = run(trade, cwd=project, env=environment)
    assert "5 cycles in" in said
    spans = json.loads((project / "run.json").read_text(encoding="utf-8"))["spans"]
    assert (spans["mine"]["count"], spans["mine/compare"]["count"]) == (5, 5)


def _failed_installation(checkout: Path, environment: dict[str, str]) -> list[str]:
    """Run the installer beside a working .venv, check that it fails and keeps that, and return its messages."""
    shutil.copytree(REPOSITORY / ".ci", checkout / ".ci")
    (checkout / ".venv").mkdir()
    (checkout / ".venv/.ready").touch()
    done = subprocess.run([checkout / ".ci/install"], env=environment, capture_output=True, encoding="utf-8")
    assert done.returncode == 1
    assert list(checkout.glob(".venv*/*")) == [checkout / ".venv/.ready"]
    return done.stderr.splitlines()


def _pretending(statement: str, folder: Path) -> dict[str, str]:
    """Return variables under which Python first runs `statement`, and no installer can reach an index."""
    (folder / "sitecustomize.py").write_text(f"import sys; {statement}", encoding="utf-8")
    return os.environ | {"PYTHON": sys.executable, "PYTHONPATH": str(folder), "UV_OFFLINE": "1", "PIP_NO_INDEX": "1"}


@pytest.mark.parametrize(("minor", "problem"), [(9, "too old"), (10, "too old"), (15, "no wheel for Python 3.15")])
def test_make_and_pip_refuse_the_same_pythons(minor: int, problem: str, tmp_path: Path) -> None:
    (sentence,) = _failed_installation(tmp_path, _pretending(f"sys.version_info = (3, {minor})", tmp_path))
    assert problem in sentence
    assert "make run PYTHON=" in sentence
    project = tomllib.loads((REPOSITORY / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    assert f"3.{minor}" not in SpecifierSet(project["requires-python"])


def test_make_on_windows_recommends_wsl(tmp_path: Path) -> None:
    (sentence,) = _failed_installation(tmp_path, _pretending("sys.platform = 'win32'", tmp_path))
    assert "install WSL 2" in sentence


@pytest.mark.slow
@pytest.mark.parametrize("installer", ["uv", "pip"])
@pytest.mark.ci_cases("uv")
def test_a_dependency_without_a_wheel_is_named_and_not_built(installer: str, tmp_path: Path) -> None:
    archive = tmp_path / "index/native/native-1.0.tar.gz"
    archive.parent.mkdir(parents=True)
    archive.touch()
    pin = f"native==1.0 ; sys_platform != 'win32' --hash=sha256:{'0' * 64}\n"
    (tmp_path / "requirements.lock").write_text(pin, encoding="utf-8")
    with serving(tmp_path / "index") as (address, asked):
        _, sentence = _failed_installation(tmp_path, _environment(installer, address, tmp_path))
    assert "no wheel of native" in sentence
    assert f"/native/{archive.name}" not in asked
