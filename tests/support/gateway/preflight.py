"""Settings for a session that trades at a scripted exchange."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.session.settings import Settings, load_settings
from tests.support.gateway.scripted_exchange import KEYS, ScriptedExchange


def settings_at(
    exchange: ScriptedExchange, folder: Path, monkeypatch: pytest.MonkeyPatch, symbols: int = 2
) -> Settings:
    """Shared by the small panel and the exchange."""
    monkeypatch.setenv("TRADETUI_VENUE_API_KEY", KEYS.api_key)
    monkeypatch.setenv("TRADETUI_VENUE_API_SECRET", KEYS.secret)
    lines = [
        f"{day // 28 + 2001}-{day // 28 % 12 + 1:02d}-{day % 28 + 1:02d},S{at},{1 + (day * (at + 3)) % 10 / 100:.2f}"
        for day in range(600)
        for at in range(symbols)
    ]
    panel = folder / "panel.csv"
    panel.write_text("\n".join(["date,instrument,close", *lines]) + "\n", encoding="utf-8")
    return load_settings(data=str(panel), venue_address=f"ws://127.0.0.1:{exchange.port}")
