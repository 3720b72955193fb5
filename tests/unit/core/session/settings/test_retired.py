"""A retired setting is read from stored sessions, and refused for new ones."""

from __future__ import annotations

import argparse

import pytest

from core.commands.launch.required import check_required
from core.commands.settings_flags import add_settings_flags, settings_of
from core.model.rules import NEWEST_RULES
from core.session.settings import ConfigError, load_settings, read_settings, read_toml, write_settings
from core.session.store.creation import create_session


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


def test_a_new_session_accepts_only_the_quic_library_that_remains_and_does_not_store_it(tmp_path):
    with pytest.raises(ConfigError, match=r"`quic` is retired.*remove the setting"):
        create_session(load_settings(quic="qh3"), tmp_path / "refused")
    session = create_session(load_settings(quic="aioquic"), tmp_path / "accepted")
    assert "quic" not in read_toml(session.settings_file)


def test_a_retired_setting_is_refused_before_anything_starts():
    with pytest.raises(ConfigError, match="remove the setting `rules = 7`"):
        check_required(load_settings(rules=7))


def test_a_session_that_a_later_release_has_upgraded_is_refused(tmp_path):
    path = tmp_path / "session.toml"
    path.write_text(f"rules = {NEWEST_RULES + 1}\nfirst_rules = 7\n")
    with pytest.raises(ConfigError, match="needs a newer release"):
        read_settings(path, to_run=False)


@pytest.mark.parametrize("address", ["", "tcp://127.0.0.1:9"])
def test_a_new_session_refuses_fix_and_names_the_remedy(address, tmp_path):
    settings = load_settings(gateway_protocol="fix", venue_address=address, fix_sender="DESK-7")
    with pytest.raises(ConfigError, match=r"FIX has been removed.*remove gateway_protocol and venue_address"):
        check_required(settings)
    session = create_session(load_settings(fix_sender="DESK-7"), tmp_path / "session")
    assert session.settings(to_run=True).gateway_protocol == "binance"
