"""Libraries whose private parts we use: the installed versions are known, and another gets the plain path."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.version import Version

from core.commands.doctor.machine import _vectors
from core.session.process import libraries
from core.session.process.libraries import KNOWN_VERSIONS, fast_path, path_taken
from core.session.settings import Settings
from kernels.instruction_sets import available
from kernels.simd import INSTRUCTIONS
from net.transport.connection import LinkConnection
from net.transport.fast_path import PLAIN_LIBRARIES, connection_type
from net.transport.one_rtt.writing import SteadyConnection
from tests.support.paths import REPOSITORY

PRIVATE_PARTS = {
    "aiohttp": "net/transport/proxy_connector.py",
    "aioquic": "net/transport/connection.py",
    "numba": "kernels/compiled.py",
    "pycapnp": "net/wire/capnp_columns.py",
    "pyinstrument": "core/observe/program/samples.py",
    "textual": "tui/textual_mends.py",
    "textual-serve": "tui/web/server.py",
}
"""The libraries whose private methods or formats we use, each with the main file that does."""


def allowed_versions(library: str) -> SpecifierSet:
    project = tomllib.loads((REPOSITORY / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    requirements = map(Requirement, project["dependencies"])
    return next(each.specifier for each in requirements if each.name == library)


@pytest.mark.parametrize("library", PRIVATE_PARTS)
def test_a_library_with_private_parts_in_use_is_bounded_and_locked_within_its_bounds(library: str) -> None:
    allowed = allowed_versions(library)
    assert "<" in {each.operator for each in allowed}, f"a later release may break {PRIVATE_PARTS[library]}"
    locks = "".join(file.read_text(encoding="utf-8") for file in REPOSITORY.glob("requirements*.lock"))
    (locked,) = re.findall(rf"^{library}==(\S+)", locks, re.MULTILINE)
    assert locked in allowed


@pytest.mark.parametrize("library", KNOWN_VERSIONS)
def test_the_bounds_allow_every_known_version_and_no_later_series(library: str) -> None:
    allowed = allowed_versions(library)
    assert [each for each in KNOWN_VERSIONS[library] if each not in allowed] == []
    newest = max(map(Version, KNOWN_VERSIONS[library]))
    assert f"{newest.major}.{newest.minor + 1}" not in allowed


@pytest.mark.parametrize("library", KNOWN_VERSIONS)
def test_the_installed_version_is_known(library: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Where it is not: run the library's tests on it, and add it to the versions that are known."""
    monkeypatch.delenv(PLAIN_LIBRARIES, raising=False)
    assert fast_path(library)
    assert path_taken(library).endswith(", fast path")


def test_the_doctor_names_the_vectors_taken_and_how_to_force_each_other() -> None:
    taken, _, others = _vectors(Settings()).partition("; to force another instruction set: ")
    assert taken.startswith(f"{INSTRUCTIONS.name}, {INSTRUCTIONS.lanes} patterns")
    assert [other.split(" with ")[0] for other in others.split(", ")] == [
        each.name for each in available() if each is not INSTRUCTIONS
    ]


@pytest.mark.parametrize("library", KNOWN_VERSIONS)
def test_another_version_takes_the_plain_path_and_says_so(library: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(libraries, "version", lambda name: "99.0")
    assert not fast_path(library)
    assert path_taken(library).startswith("99.0, plain path")
    assert KNOWN_VERSIONS[library][-1] in path_taken(library)


def test_links_take_the_path_of_the_version_and_of_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(PLAIN_LIBRARIES, raising=False)
    assert connection_type() is SteadyConnection
    monkeypatch.setenv(PLAIN_LIBRARIES, "numba,aioquic")
    assert connection_type() is LinkConnection
    monkeypatch.delenv(PLAIN_LIBRARIES)
    monkeypatch.setattr("aioquic.__version__", "99.0")
    assert connection_type() is LinkConnection


@pytest.mark.slow
def test_screens_draw_without_private_parts_of_textual() -> None:
    code = "from tui.panel_screen import PanelScreen; import sys; PanelScreen(); print('textual' in sys.modules,"
    code += " 'tui.panel_compositor' in sys.modules)"
    for plain, reaches_in in (("textual", "False"), ("", "True")):
        environment = os.environ | {PLAIN_LIBRARIES: plain}
        done = subprocess.run([sys.executable, "-c", code], env=environment, capture_output=True, text=True, check=True)
        assert done.stdout.split() == ["True", reaches_in]
