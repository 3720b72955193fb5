"""A retired setting is read from stored sessions, and refused for new ones."""

from __future__ import annotations

import argparse

import pytest

from core.commands.settings_flags import add_settings_flags, settings_of
from core.runtime.session.creation import create_session
from core.runtime.settings import ConfigError, load_settings, read_settings, write_settings


@pytest.mark.parametrize("source", ["flag", "variable", "file"])
def test_a_new_session_refuses_the_fast_path_and_names_its_replacement(source, tmp_path, monkeypatch):
    config = tmp_path / "tradetui.toml"
    config.write_text("fast_path = true\n" if source == "file" else "")
    if source == "variable":
        monkeypatch.setenv("TRADETUI_FAST_PATH", "true")
    parser = argparse.ArgumentParser()
    add_settings_flags(parser)
    arguments = parser.parse_args(["--config", str(config), *(["--fast-path"] if source == "flag" else [])])
    with pytest.raises(ConfigError, match="take the toggle `o`"):
        create_session(settings_of(arguments), tmp_path / "session")
    assert not (tmp_path / "session").exists()


@pytest.mark.parametrize("was_on", [False, True])
def test_a_settings_file_names_the_fast_path_only_if_the_session_began_with_it(was_on, tmp_path):
    path = tmp_path / "session.toml"
    write_settings(load_settings(fast_path=was_on), path)
    assert ("fast_path" in path.read_text()) is was_on
    assert read_settings(path).fast_path is was_on
