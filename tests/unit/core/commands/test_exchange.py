"""What `tradetui exchange` makes of its arguments, and what it refuses."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.commands.exchange import load_exchange_market, open_exchange
from core.exchanges.local.journal import TRADER
from core.exchanges.local.process import Venue
from core.model.orders.rules import session_steps
from tests.support.market.tape import panel
from tests.support.virtual.account import write_prices
from tui.cli.commands import build_parser


@pytest.fixture(autouse=True)
def _home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def opened(folder: Path, *arguments: str, symbols: tuple[str, ...] = ("BTCUSDT", "ETHUSDT")) -> Venue:
    return open_exchange(panel(symbols), build_parser().parse_args(["exchange", *arguments]), folder)


def test_symbols_are_taken_apart_and_listed_as_often_as_asked(tmp_path: Path) -> None:
    exchange = opened(tmp_path, "--copies", "2", "--balance", "BTC=0.5", "--balance", "USDT=10").exchange
    assert exchange.scale.instruments == ("BTCUSDT", "ETHUSDT", "BTC2USDT", "ETH2USDT")
    assert [exchange.assets.name(at) for at in range(4)] == ["BTC", "ETH", "BTC2", "ETH2"]
    account = exchange.accounts[TRADER]
    assert (account.cash, account.extra_e8) == (1_000, {0: 50_000_000})


def test_names_without_a_common_quote_currency_are_assets_themselves(tmp_path: Path) -> None:
    exchange = opened(tmp_path, symbols=("ETHBTC", "XRPUSDT")).exchange
    assert (exchange.assets.name(0), exchange.scale.quote_asset) == ("ETHBTC", "USD")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ("--bar 0s", "must be a duration above 0"),
        ("--bar 1x", "invalid duration"),
        ("--speed 0", "--speed"),
        ("--from 20200", "rows 0 to 199"),
        ("--copies 0", "1 to 5,000"),
        ("--balance DOGE=1", "no asset DOGE"),
        ("--balance USDT", "expected ASSET=AMOUNT"),
        ("--balance USDT=-1", "expected ASSET=AMOUNT"),
        ("--older-trades -1", "--older-trades"),
        ("--port 70000", "--port"),
        ("--price-floor 80", "--price-floor"),
        ("--weights 5", "invalid rate limit"),
        ("--reject-rate 2", "reject_rate"),
    ],
)
def test_what_cannot_be_is_refused_by_name(tmp_path: Path, arguments: str, text: str) -> None:
    with pytest.raises(ValueError, match=text):
        opened(tmp_path, *arguments.split())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("balance", "lots"),
    [
        ("USDT=1000000", [0.01, 0.01]),
        ("USDT=100000", [0.01, 0.01]),
        ("USDT=1000", [0.00001, 0.01]),
        ("AAA=0.5", [0.00001, 0.01]),
    ],
)
def test_only_a_small_account_gets_smaller_lots(tmp_path: Path, balance: str, lots: list[float]) -> None:
    prices = write_prices(tmp_path / "prices.csv", {"AAAUSDT": lambda _: 60_000.01, "BBBUSDT": lambda _: 20.01})
    spec = load_exchange_market(
        build_parser().parse_args(["exchange", "--data", str(prices), "--balance", balance])
    ).spec
    assert [float(session_steps(spec, at)[1]) for at in range(2)] == lots
