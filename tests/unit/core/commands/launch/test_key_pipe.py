"""The venue's keys reach a supervisor through a pipe, and not through its environment."""

from __future__ import annotations

import os

import pytest

from core.commands.launch.key_pipe import PIPE_VARIABLE, key_pipe, read_keys, supervisor_options
from core.session.process.module_command import KEY_VARIABLES, SECRET_VARIABLE


def test_a_supervisor_finds_the_keys_only_in_its_pipe(monkeypatch: pytest.MonkeyPatch) -> None:
    keys = {name: f"made up\n{name} \udcff" for name in KEY_VARIABLES}  # A PEM key has several lines.
    for name, value in keys.items():
        monkeypatch.setenv(name, value)
    with supervisor_options() as options:
        assert options["env"].keys().isdisjoint(KEY_VARIABLES)
        assert read_keys(os.dup(int(options["env"][PIPE_VARIABLE]))) == keys


def test_keys_that_overfill_the_pipe_are_refused() -> None:
    too_long = pytest.raises(OSError, match=f"too long; check {SECRET_VARIABLE}")
    with too_long, key_pipe({SECRET_VARIABLE: "x" * 2_000_000}):
        pass
