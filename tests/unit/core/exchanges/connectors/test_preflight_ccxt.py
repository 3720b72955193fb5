"""`tradetui doctor --venue` and a session's first holdings at an exchange of ccxt's, by OKX's documented answers."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from rich.console import Console

from core.commands.doctor.venue import doctor_venue
from core.commands.launch.start import check_data, take_from_exchange
from core.exchanges.connectors.clock_skew import SKEW_MS_MAX
from core.exchanges.connectors.factory import look_at
from core.exchanges.connectors.view import view_exchange
from core.session.settings import ConfigError, Settings, load_settings

ccxt = pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")


def instrument(base: str, tick: str, lot: str, **more: str) -> dict[str, str]:
    terms = {"instId": f"{base}-USDT", "baseCcy": base, "quoteCcy": "USDT", "tickSz": tick, "lotSz": lot, "minSz": lot}
    return {"instType": "SPOT", "state": "live", "maxLmtSz": "9999999", "listTime": "1"} | terms | more


def balance(asset: str, free: str, locked: str) -> dict[str, str]:
    return {
        "ccy": asset,
        "availBal": free,
        "availEq": free,
        "frozenBal": locked,
        "eq": str(float(free) + float(locked)),
    }


ANSWERS: dict[str, list[dict[str, Any]]] = {
    "public/instruments": [instrument("BTC", "0.1", "0.0001"), instrument("ETH", "0.01", "0.001")],
    "account/balance": [{"uTime": "1", "details": [balance("USDT", "9000", "1000"), balance("BTC", "0.25", "0")]}],
    "account/trade-fee": [{"instType": "SPOT", "maker": "-0.0008", "taker": "-0.001", "category": "1", "ts": "1"}],
}
LAST = {"BTC-USDT": "60000", "ETH-USDT": "3000"}


class Okx:
    """In place of the connection: nothing is dialled."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.clock_delay_s = 0.0
        self.clock_ahead_ms = 0

    async def fetch(self, url: str, method: str = "GET", headers: object = None, body: str | None = None) -> Any:
        parts = urlsplit(url)
        path, asked = parts.path.removeprefix("/api/v5/"), parse_qs(parts.query)
        self.asked.append(f"{method} {path}")
        if path == "public/time":
            await asyncio.sleep(self.clock_delay_s)
            return {"code": "0", "data": [{"ts": str(time.time_ns() // 1_000_000 + self.clock_ahead_ms)}]}
        if path == "market/ticker":
            name = asked["instId"][0]
            return {"code": "0", "data": [{"instType": "SPOT", "instId": name, "last": LAST[name], "ts": "1"}]}
        rows = ANSWERS.get(path, []) if asked.get("instType", ["SPOT"]) == ["SPOT"] else []
        return {"code": "0", "data": rows}


@pytest.fixture(name="okx")
def _okx(monkeypatch: pytest.MonkeyPatch) -> Okx:
    found = Okx()
    monkeypatch.setattr(ccxt.okx, "fetch", lambda exchange, *args, **named: found.fetch(*args, **named))
    monkeypatch.setattr(ccxt.okx, "enableRateLimit", False, raising=False)
    for name in ("KEY", "SECRET", "PASSPHRASE"):
        monkeypatch.setenv(f"TRADETUI_VENUE_API_{name}", name)
    return found


def settings_at(folder: Path, **more: Any) -> Settings:
    lines = [
        f"{day // 28 + 2001}-{day // 28 % 12 + 1:02d}-{day % 28 + 1:02d},{name},{close + day % 50:.2f}"
        for day in range(600)
        for name, close in (("BTCUSDT", 60_000.25), ("ETHUSDT", 3_000.5))
    ]
    panel = folder / "panel.csv"
    panel.write_text("\n".join(["date,instrument,close", *lines]) + "\n", encoding="utf-8")
    return load_settings(data=str(panel), **({"gateway_protocol": "ccxt", "venue_address": "okx:sandbox"} | more))


@pytest.mark.slow
def test_doctor_tells_the_exchange_s_rules_and_orders_nothing(tmp_path: Path, okx: Okx) -> None:
    console = Console(width=200, record=True)
    assert doctor_venue(settings_at(tmp_path), console)
    text = " ".join(console.export_text().split())
    assert "10000 USDT, 0.25 BTC" in text
    assert "they are watched and need a running swarm" in text
    assert "an order to buy 0.0083 at 60000 meets the exchange's rules; 0.25 can be sold" in text
    assert "commission 0.0800% as maker, 0.1000% as taker" in text
    assert not [each for each in okx.asked if "order" in each or not each.startswith("GET")]


@pytest.mark.slow
def test_a_session_can_start_with_all_that_the_account_holds(tmp_path: Path, okx: Okx) -> None:
    given = settings_at(tmp_path)
    given = given.model_copy(update={"existing_holdings": "trade"})
    settings, traded = take_from_exchange(given, check_data(given), print)
    assert (settings.account, settings.starting_cash, settings.starting_holdings) == (
        "spot",
        10_000.0,
        "BTCUSDT=0.25@60000",
    )
    steps = [lots * size for lots, size in zip(traded.order_lots, traded.lot_sizes, strict=True)]
    assert steps == pytest.approx([0.0001, 0.001])


@pytest.mark.slow
def test_an_exchange_that_counts_finer_than_we_can_is_traded_in_coarser_lots(
    tmp_path: Path, okx: Okx, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In steps of 1E-8 BTC, at a tick of 0.01, an account could have 112,590 of cash."""
    fine = [instrument("BTC", "0.01", "0.00000001"), instrument("ETH", "0.01", "0.00000001")]
    monkeypatch.setitem(ANSWERS, "public/instruments", fine)
    monkeypatch.setitem(ANSWERS, "account/balance", [{"uTime": "1", "details": [balance("USDT", "2000000", "0")]}])
    given = settings_at(tmp_path)
    settings, _ = take_from_exchange(given, check_data(given), print)
    assert settings.lot_sizes == "BTCUSDT=0.000001,ETHUSDT=0.00001"


@pytest.mark.slow
def test_a_wrong_clock_is_refused_but_a_slow_response_is_not(tmp_path: Path, okx: Okx) -> None:
    given = settings_at(tmp_path)
    traded = check_data(given)
    okx.clock_delay_s = 2.2 * SKEW_MS_MAX / 1e3
    assert view_exchange(given, traded).clock_skew.error_ms > SKEW_MS_MAX

    okx.clock_delay_s = 0.0
    okx.clock_ahead_ms = 3_600_000
    with pytest.raises(ConfigError, match="synchronise this machine's clock"):
        view_exchange(given, traded)


@pytest.mark.slow
def test_what_cannot_be_asked_is_refused_with_the_reason(
    tmp_path: Path, okx: Okx, monkeypatch: pytest.MonkeyPatch
) -> None:
    given = settings_at(tmp_path)
    with monkeypatch.context() as patched:
        patched.delenv("TRADETUI_VENUE_API_PASSPHRASE")
        with pytest.raises(ConfigError, match='requires "password" credential'):
            take_from_exchange(given, check_data(given), print)
    monkeypatch.setitem(ANSWERS, "public/instruments", [instrument("BTC", "0.1", "0.0001")])
    with pytest.raises(ConfigError, match="okx does not trade ETHUSDT"):
        take_from_exchange(given, check_data(given), print)
    with pytest.raises(ConfigError, match="must name an exchange"):
        look_at(settings_at(tmp_path, venue_address=""), [])
