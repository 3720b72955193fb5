"""The command that messages give for a missing extra."""

from __future__ import annotations

import shlex
import sys
import tomllib

import pytest

from net.extras import REQUIREMENTS, install_command
from tests.support.paths import REPOSITORY


def test_the_requirements_are_those_of_pyproject() -> None:
    extras = tomllib.loads((REPOSITORY / "pyproject.toml").read_text(encoding="utf-8"))["project"][
        "optional-dependencies"
    ]
    del extras["peers"]  # only for benchmarks, which run without it
    assert {extra: requirement.split() for extra, requirement in REQUIREMENTS.items()} == extras


@pytest.mark.parametrize(
    ("has_pip", "installer"),
    [
        (True, ["/my env/python", "-m", "pip", "install"]),
        (False, ["uv", "pip", "install", "--python", "/my env/python"]),
    ],
)
def test_the_command_installs_into_this_environment(
    has_pip: bool, installer: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "executable", "/my env/python")
    monkeypatch.setattr("net.extras.find_spec", lambda name: has_pip)
    assert shlex.split(install_command("feather")) == [*installer, REQUIREMENTS["feather"]]
