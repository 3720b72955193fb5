"""A stored session keeps its meaning when a setting is added or a default changes."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.session.settings import Settings, read_settings
from core.session.settings.stored_defaults import STORED_DEFAULTS


def test_every_setting_has_a_value_for_the_sessions_that_lack_it() -> None:
    missing = Settings.model_fields.keys() - STORED_DEFAULTS.keys()
    assert not missing, "add to STORED_DEFAULTS the value with which earlier sessions behave as they did"


def test_a_missing_setting_does_not_get_the_default_of_today(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Settings.model_fields["step"], "default", "1d")
    file = tmp_path / "session.toml"
    file.write_text("nodes = 5\n", encoding="utf-8")
    settings = read_settings(file)
    assert (settings.nodes, settings.existing_holdings, settings.step) == (5, "trade", "1s")
    assert settings.all_values() == {name: STORED_DEFAULTS[name] for name in Settings.model_fields} | {"nodes": 5}
