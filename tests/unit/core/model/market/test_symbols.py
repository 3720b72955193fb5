"""Every place that takes a symbol accepts it as people write it."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

from core.exchanges.connectors.factory import make_connector
from core.exchanges.connectors.settings import GatewaySettings
from core.market.choices import Wanted
from core.market.live.live_market import LiveMarket, parse_market
from core.market.load import load_market
from core.market.units import units_for
from core.model.market.spec import Instruments
from core.model.market.symbols import resolve_symbol, sorted_symbols
from core.model.scale import MarketScale
from core.session.genesis import starting_portfolio
from core.session.settings import load_settings
from core.session.store import Session, create_session
from core.strategy.api import Market
from core.strategy.user.answers import checked_answer

SYMBOLS = ("ETHUSDT", "BTCUSDT", "小猫USDT")
SPELLINGS = pytest.mark.parametrize(("name", "at"), [("BTC/USDT", 1), ("btcusdt", 1), ("小猫/usdt", 2)])


def test_an_exact_name_wins_and_an_ambiguous_one_is_not_guessed() -> None:
    symbols = ("AB/C", "A/BC")
    assert [resolve_symbol(name, symbols) for name in ("A/BC", "abc", "x")] == ["A/BC", "abc", "x"]


def test_a_ccxt_market_keeps_its_slashes_and_names_each_symbol_once() -> None:
    assert parse_market("kraken:btc/usd,BTCUSD,ethusd").symbols == ("BTC/USD", "ETHUSD")


@SPELLINGS
def test_lot_sizes(name: str, at: int) -> None:
    def units(symbol: str) -> object:
        return units_for(SYMBOLS, [0.01] * 3, [1.0] * 3, [1.0] * 3, Wanted(1e6, {symbol: 10.0}))

    assert units(name) == units(SYMBOLS[at]) != units(SYMBOLS[0])


@SPELLINGS
@pytest.mark.parametrize(("rules", "lots"), [(3, 2), (2, 0)])
def test_holdings_unless_the_session_began_without_them(name: str, at: int, rules: int, lots: int) -> None:
    traded = units_for(SYMBOLS, [0.01] * 3, [1.0] * 3, [1.0] * 3, Wanted(1e6, {"": 1.0}))
    spec = LiveMarket("binance", "", "1s", 0, traded, "USDT", 0, 0, 0.0).spec
    portfolio = starting_portfolio(load_settings(starting_holdings=f"{name}=2@10", rules=rules), spec)
    assert portfolio.positions[at] == lots


def test_a_holding_of_an_unknown_symbol_is_reported(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    settings = load_settings(starting_holdings="btc/usdt=1@10,BTC=1@10")
    create_session(settings, tmp_path / "session", Instruments(SYMBOLS, 0.01, 1.0))
    assert caplog.messages == ["starting_holdings: 'BTC' is not in the market and is ignored"]


@SPELLINGS
def test_strategies(name: str, at: int) -> None:
    symbols = Market(np.ones((3, 2)), SYMBOLS).symbols
    assert (symbols, name in symbols, "BTC" in symbols, symbols.index(name)) == (SYMBOLS, True, False, at)
    assert checked_answer({name: 1.0}, SYMBOLS).signals.ravel().nonzero()[0].tolist() == [at]


def test_orders_to_a_binance_venue(tmp_path: Path) -> None:
    scale, settings = MarketScale.of(["btc/usdt"], 0.01, 1), load_settings(venue_address="ws://127.0.0.1:1")
    connector = make_connector(Session(tmp_path), settings, scale, GatewaySettings(tmp_path))
    assert connector._scale.index == {"BTCUSDT": 0}


def recording_of(folder: Path, names: list[str]) -> Path:
    """Write prices at which each symbol costs its index in `names`, plus 1."""
    days = np.datetime64("2020-01-01") + np.arange(1_000)
    rows = [f"{day},{name},{at + 1}" for day in days for at, name in enumerate(names)]
    path = folder / "prices.csv"
    path.write_text("\n".join(["date,instrument,close", *rows]), encoding="utf-8")
    return path


@pytest.mark.parametrize("reading", ["", "exact"])
@pytest.mark.parametrize("spelling", ["{}USDT", "{}/USDT", "{}_USDT", "{}-usdt"])
def test_every_spelling_gives_the_same_rows(tmp_path: Path, spelling: str, reading: str) -> None:
    names = [spelling.format(asset) for asset in ("ETHW", "ETH", "ETHFI", "btc")]
    data = load_market(recording_of(tmp_path, names), reading=reading)
    assert data.spec.symbols == sorted_symbols(names) == tuple(reversed(names))
    assert data.closes(0, 1).ravel().tolist() == [4, 3, 2, 1]


def test_a_stored_session_keeps_the_order_of_its_recording(tmp_path: Path) -> None:
    stored = Instruments(("ETH/USDT", "ETHFI/USDT"), 0.01, 1.0)
    data = load_market(recording_of(tmp_path, list(stored.symbols)), stored)
    assert data.spec.symbols == stored.symbols != sorted_symbols(stored.symbols)
    assert data.closes(0, 1).ravel().tolist() == [1, 2]
