"""Orders leave this machine only with `--live`, a typed confirmation, and keys that nobody else may read."""

from __future__ import annotations

import asyncio
import os
import shutil
from pathlib import Path

import pytest

from core.commands.launch.start import start_swarm
from core.exchanges.connectors import live_venue
from core.exchanges.connectors.factory import make_connector
from core.exchanges.connectors.live_venue import (
    confirm_live,
    give_leave,
    needs_leave,
    take_leave_away,
    venue_address,
    venue_credentials,
    why_kept_here,
)
from core.exchanges.connectors.settings import GatewaySettings
from core.model.scale import MarketScale
from core.session.credentials import CredentialsError
from core.session.process.module_command import environment_of
from core.session.settings import ConfigError, Settings, load_settings
from core.session.store import Session, SessionError, create_session
from tests.support.venue.exchange_session import running_exchange

FAR = "wss://ws-api.testnet.example/ws-api/v3"
"""A name that nobody can ever have; a sandbox by `sandbox`."""
SCALE = MarketScale.of(["S0"], "0.01", "1")


@pytest.fixture(autouse=True)
def sandbox(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live_venue, "SANDBOX_HOSTS", ("ws-api.testnet.example", "elsewhere.example"))


def settings(address: str, protocol: str = "binance", **more: str) -> Settings:
    return load_settings(venue_address=address, gateway_protocol=protocol, **more)


@pytest.mark.parametrize(
    ("protocol", "address", "leaves"),
    [
        ("binance", "", False),
        ("binance", "ws://127.0.0.1:9000/ws-api/v3", False),
        ("binance", "ws://localhost:9000", False),
        ("binance", "ws://[::1]:9000", False),
        ("binance", FAR, True),
        ("binance", "wss://10.0.0.1:9000", True),
        ("binance", "ws://localhost.example:9000", True),
        ("binance", "ws://127.0.0.1.example:9000", True),
        ("ccxt", "", False),
        ("ccxt", "kraken", True),
        ("ccxt", "binance:sandbox", True),
    ],
)
def test_what_is_beyond_this_machine(protocol: str, address: str, leaves: bool) -> None:
    assert needs_leave(settings(address, protocol)) == leaves


@pytest.mark.parametrize(
    ("protocol", "address"),
    [
        ("binance", "https://x:1"),
        ("binance", "ws://user:pw@x:1"),
        ("binance", "ws://:1"),
        ("binance", "ws://x:port"),
        ("binance", "x:1"),
        ("ccxt", "wss://x"),
        ("ccxt", "kraken:live"),
    ],
)
def test_a_bad_address_is_refused_by_name(protocol: str, address: str) -> None:
    with pytest.raises(ConfigError, match="venue_address"):
        venue_address(settings(address, protocol))


def test_a_real_exchange_by_ccxt_gets_no_recorded_prices() -> None:
    """Only the rule is asked: no connector is made that could dial."""
    assert "do not leave this machine" in why_kept_here(settings("kraken", "ccxt"))
    assert why_kept_here(settings("okx:sandbox", "ccxt")) == ""


@pytest.mark.slow
def test_orders_priced_from_a_recording_stay_here(tmp_path: Path) -> None:
    """Whatever a person confirms, and whoever starts the gateway."""
    far = settings("wss://exchange.example", "binance")
    with pytest.raises(ConfigError, match=r"^orders priced from recorded data do not leave this machine, except to an"):
        confirm_live(far, live=True, ask=never)
    session = create_session(far, tmp_path / "session")
    give_leave(session, far, live=True)
    with pytest.raises(SessionError, match="except to an exchange's sandbox"):
        make_connector(session, far, SCALE, GatewaySettings(tmp_path / "gateway"))
    confirm_live(settings("okx:sandbox", "ccxt"), live=True, ask=lambda question: "okx:sandbox")


BINANCE_US = "wss://ws-api.binance.us/ws-api/v3"


@pytest.mark.parametrize(
    ("market", "market_address", "protocol", "venue", "goes"),
    [
        ("binance:BTCUSDT", "", "binance", "wss://ws-api.binance.com/ws-api/v3", True),
        ("binance:BTCUSDT", "", "ccxt", "binance", True),
        ("kraken:BTC/USD", "", "ccxt", "kraken", True),
        ("binance:BTCUSDT", "", "ccxt", "okx:sandbox", True),
        ("binance:BTCUSDT", "http://127.0.0.1:9000", "binance", "ws://127.0.0.1:9001", True),
        ("binance:BTCUSDT", "https://api.binance.us,wss://stream.binance.us:9443", "binance", BINANCE_US, True),
        ("binance:BTCUSDT", "https://api.binance.us", "binance", "wss://ws-api.binance.com/ws-api/v3", False),
        ("binance:BTCUSDT", "https://api.binance.us,ws://stream.binance.us", "binance", BINANCE_US, False),
        ("binance:BTCUSDT", "https://api.binance.us,wss://stream.example", "binance", BINANCE_US, False),
        ("binance:BTCUSDT", "https://testnet.binance.vision", "ccxt", "binance", False),
        ("binance:BTCUSDT", "", "binance", BINANCE_US, False),
        ("binance:BTCUSDT", "", "ccxt", "kraken", False),
        ("kraken:BTC/USD", "", "binance", "wss://ws-api.binance.com/ws-api/v3", False),
        ("binance:BTCUSDT", "http://127.0.0.1:9000", "binance", "wss://ws-api.binance.com/ws-api/v3", False),
        ("binance:BTCUSDT", "", "binance", "wss://ws-api.binance.com.example", False),
        ("binance:BTCUSDT", "", "binance", "wss://notbinance.com.example", False),
    ],
)
def test_orders_go_to_the_exchange_that_their_prices_come_from(
    market: str, market_address: str, protocol: str, venue: str, goes: bool
) -> None:
    """Only the rule is asked: no connector is made that could dial."""
    chosen = settings(venue, protocol, market=market, market_address=market_address)
    priced_by = market_address or market.partition(":")[0]
    refusal = "" if goes else f"orders priced from {priced_by} can only be sent to that exchange, not to {venue}"
    assert why_kept_here(chosen) == refusal
    if refusal:
        with pytest.raises(ConfigError, match="can only be sent to that exchange"):
            confirm_live(chosen, live=True, ask=never)


@pytest.mark.slow
def test_no_gateway_of_a_live_market_connects_to_another_exchange(tmp_path: Path) -> None:
    """The prices are of an exchange on this machine, the venue has a name that nobody can ever have."""

    async def sitting() -> None:
        async with running_exchange(tmp_path / "exchange", "--bar", "1s") as (_, address):
            market = {"market": "binance:AAPL", "market_address": f"http://{address}"}
            far, here = (settings(venue, **market) for venue in ("wss://exchange.example", f"ws://{address}"))
            session = await asyncio.to_thread(create_session, far, tmp_path / "session")
            give_leave(session, far, live=True)
            chosen = GatewaySettings(tmp_path / "gateway")
            with pytest.raises(SessionError, match=f"priced from http://{address} can only be sent to that exchange"):
                make_connector(session, far, SCALE, chosen)
            assert make_connector(session, here, SCALE, chosen).replays is False

    asyncio.run(sitting())


def never(question: str) -> str:
    raise AssertionError("nobody is to be asked")


def test_the_address_must_be_typed() -> None:
    confirm_live(settings("ws://127.0.0.1:1"), live=False, ask=never)
    with pytest.raises(ConfigError, match="add --live"):
        confirm_live(settings(FAR), live=False, ask=never)
    with pytest.raises(ConfigError, match="needs a terminal"):
        confirm_live(settings(FAR), live=True)
    for typed in ("", "y", "yes", FAR[:-1]):
        with pytest.raises(ConfigError, match="so nothing was started"):
            confirm_live(settings(FAR), live=True, ask=lambda question, typed=typed: typed)  # type: ignore[misc]
    asked: list[str] = []

    def answer(question: str) -> str:
        asked.append(question)
        return f" {FAR} "

    confirm_live(settings(FAR), live=True, ask=answer)
    assert FAR in asked[0]


def test_the_confirmation_lists_the_holdings_that_may_be_sold() -> None:
    chosen = settings(FAR).model_copy(update={"existing_holdings": "trade", "starting_holdings": "BTCUSDT=0.5@60000"})
    asked = []
    confirm_live(chosen, live=True, ask=lambda question: asked.append(question) or FAR)
    assert "0.5 BTCUSDT" in asked[0]


def test_nothing_starts_and_no_gateway_connects_without_the_leave(tmp_path: Path) -> None:
    far = settings(FAR)
    session = create_session(far, tmp_path / "session")
    with pytest.raises(SessionError, match="nothing is started"):
        start_swarm(far, owned=True, session=session)
    assert session.read_swarm() is None
    chosen = GatewaySettings(tmp_path / "gateway")
    with pytest.raises(SessionError, match="--live"):
        make_connector(session, far, SCALE, chosen)
    give_leave(session, far, live=True)
    assert session.live_file.stat().st_mode & 0o777 == 0o600
    shutil.rmtree(session.folder("gateway"))  # the permission outlasts a gateway's disk
    assert make_connector(session, far, SCALE, chosen).replays is False
    with pytest.raises(SessionError, match="--live"):
        make_connector(session, settings("wss://elsewhere.example"), SCALE, chosen)
    take_leave_away(session)
    with pytest.raises(SessionError, match="--live"):
        make_connector(session, far, SCALE, chosen)
    give_leave(session, far, live=True)
    with pytest.raises(SessionError):
        give_leave(session, far, live=False)
    assert not session.live_file.exists(), "an old leave is no leave"


def test_keys_come_from_the_environment_or_a_file_of_mode_600(tmp_path: Path) -> None:
    session, file = Session(tmp_path), tmp_path / "keys.json"
    with pytest.raises(CredentialsError, match="TRADETUI_VENUE_API_KEY"):
        venue_credentials(settings(FAR), session, {"TRADETUI_VENUE_API_KEY": "k"})
    found = venue_credentials(
        settings(FAR), session, {"TRADETUI_VENUE_API_KEY": "k", "TRADETUI_VENUE_API_SECRET": "very-secret"}
    )
    assert (found.api_key, found.secret) == ("k", "very-secret")
    assert "very-secret" not in repr(found)
    file.write_text('{"api_key": "k", "secret": "very-secret"}', encoding="utf-8")
    file.chmod(0o640)
    from_file = settings(FAR, venue_keys=str(file))
    with pytest.raises(CredentialsError, match="chmod 600") as refused:
        venue_credentials(from_file, session, {})
    assert "very-secret" not in str(refused.value)
    file.chmod(0o600)
    assert venue_credentials(from_file, session, {}).secret == "very-secret"


def test_only_the_gateway_process_is_given_the_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_VENUE_API_SECRET", "very-secret")
    assert environment_of("gateway")["TRADETUI_VENUE_API_SECRET"] == "very-secret"
    for name in ("node-0", "venue", "recorder"):
        assert "very-secret" not in environment_of(name).values()
    assert os.environ["TRADETUI_VENUE_API_SECRET"] == "very-secret"


def test_the_address_is_read_from_the_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("builtins.input", lambda question: FAR)
    confirm_live(settings(FAR), live=True)
    monkeypatch.setattr("builtins.input", lambda question: "yes")
    with pytest.raises(ConfigError, match="so nothing was started"):
        confirm_live(settings(FAR), live=True)
