"""A sandbox's orders are priced from its own books, or else the start warns. No test here opens a connection."""

from __future__ import annotations

import pytest

from core.commands.launch.readiness import sandbox_warning
from core.session.settings import load_settings

TESTNET = "https://testnet.binance.vision,wss://stream.testnet.binance.vision"
TESTNET_VENUE = "wss://ws-api.testnet.binance.vision/ws-api/v3"
DEMO = "https://demo-api.binance.com,wss://demo-stream.binance.com"


@pytest.mark.parametrize(
    ("protocol", "venue", "prices"),
    [
        ("binance", TESTNET_VENUE, TESTNET),
        ("binance", "wss://demo-ws-api.binance.com/ws-api/v3", DEMO),
        ("ccxt", "binance:sandbox", TESTNET),
        ("binance", "wss://ws-api.binance.com/ws-api/v3", ""),
        ("ccxt", "binance", ""),
        ("binance", "", ""),
    ],
)
def test_a_binance_sandbox_supplies_its_own_prices(
    monkeypatch: pytest.MonkeyPatch, protocol: str, venue: str, prices: str
) -> None:
    monkeypatch.setattr("core.market.live.opening.open_market", lambda choice, address, *rest, **options: address)
    settings = load_settings(market="binance:BTCUSDT", gateway_protocol=protocol, venue_address=venue)
    assert settings.open_market() == prices
    assert not sandbox_warning(settings)


@pytest.mark.parametrize(
    "flags",
    [
        {"market": "binance:BTCUSDT", "market_address": DEMO, "venue_address": TESTNET_VENUE},
        {"market": "kraken:BTC/USDT", "venue_address": TESTNET_VENUE},
        {"market": "okx:BTC/USDT", "gateway_protocol": "ccxt", "venue_address": "okx:sandbox"},
    ],
)
def test_a_sandbox_with_other_prices_gets_a_warning(flags: dict[str, str]) -> None:
    settings = load_settings(**flags)
    assert settings.price_address == settings.market_address
    assert "orders and stops may never fill" in sandbox_warning(settings)
