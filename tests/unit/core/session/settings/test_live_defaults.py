"""The defaults of a live market apply however the settings are built, and yield to what the user wrote."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from core.model.toggles import BASELINE, OPTIMISED, Consensus, parse_toggles
from core.session.settings import Settings, load_settings
from core.session.settings.sources import read_settings, write_settings

MARKET = "binance:BTCUSDT"


def test_only_a_live_market_starts_optimised_and_in_byzantine_mode() -> None:
    assert parse_toggles(Settings(market=MARKET).toggles) == replace(OPTIMISED, consensus=Consensus.BFT)
    assert parse_toggles(Settings().toggles) == BASELINE


def test_toggles_that_the_user_wrote_win(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "desk.toml"
    file.write_text('toggles = "baseline"\n')
    assert load_settings(file, market=MARKET).toggles == "baseline"
    monkeypatch.setenv("TRADETUI_TOGGLES", "baseline")
    assert load_settings(market=MARKET).toggles == "baseline"


@pytest.mark.parametrize(("step", "limit_s"), [("1s", 1), ("1m", 6), ("1d", 30)])
def test_the_time_limit_of_a_strategy_follows_from_the_step(step: str, limit_s: int) -> None:
    assert Settings(market=MARKET, step=step).strategy_time_max_ms == 1_000 * limit_s
    assert Settings(market=MARKET, step=step, strategy_time_max_ms=1_000).strategy_time_max_ms == 1_000


def test_a_session_stores_the_resolved_values(tmp_path: Path) -> None:
    settings = load_settings(market=MARKET, step="1h")
    write_settings(settings, tmp_path / "session.toml")
    assert read_settings(tmp_path / "session.toml").all_values() == settings.all_values()


def test_a_stored_session_keeps_the_defaults_of_its_release(tmp_path: Path) -> None:
    file = tmp_path / "session.toml"
    file.write_text(f'market = "{MARKET}"\nstep = "1h"\n')
    stored = read_settings(file)
    assert (stored.toggles, stored.strategy_time_max_ms) == ("baseline", 1_000)
