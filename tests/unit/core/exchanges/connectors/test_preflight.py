"""`tradetui doctor --venue`, and a session that starts with what an exchange says of the account."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from decimal import Decimal
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.doctor.venue import doctor_venue
from core.commands.launch.start import check_data, take_from_exchange
from core.exchanges.connectors.clock_skew import SKEW_MS_MAX
from core.exchanges.connectors.connector import ConnectorError
from core.exchanges.connectors.preflight import Balance, ExchangeLook, clock_trouble, settings_from
from core.exchanges.connectors.view import view_exchange
from core.market.load import load_market
from core.session.genesis import starting_portfolio
from core.session.settings import ConfigError, load_settings
from tests.support.gateway.preflight import settings_at
from tests.support.gateway.scripted_exchange import Refused, ScriptedExchange
from tests.support.waiting import TIMEOUT_S


@contextmanager
def served(exchange: ScriptedExchange) -> Iterator[None]:
    """The exchange on a thread of its own: the commands run an event loop themselves."""
    ready, loop, done = threading.Event(), asyncio.new_event_loop(), asyncio.Event()

    async def serve() -> None:
        async with exchange.running():
            ready.set()
            await done.wait()

    thread = threading.Thread(target=lambda: loop.run_until_complete(serve()))
    thread.start()
    assert ready.wait(TIMEOUT_S)
    try:
        yield
    finally:
        loop.call_soon_threadsafe(done.set)
        thread.join(TIMEOUT_S)
        loop.close()


def test_doctor_says_what_would_be_refused_and_trades_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = ScriptedExchange()
    exchange.balances |= {"USD": "1000.00", "S0": "12"}
    exchange.statuses["S1"] = "BREAK"
    console = Console(width=200, record=True)
    with served(exchange):
        assert not doctor_venue(settings_at(exchange, tmp_path, monkeypatch), console)
    text = " ".join(console.export_text().split())
    assert "the exchange responds and accepts the API key" in text
    assert "6,000 request weight in a minute" in text
    assert "1000 USD, 12 S0" in text
    assert "an order to buy 50 at 1 would pass; 12 can be sold; commission 0.0600% as maker, 0.0750% as taker" in text
    assert "S1 │ REFUSED │ not traded now (BREAK)" in text
    assert exchange.count("order.test") == 1
    assert exchange.count("order.place") == 0


def test_doctor_finds_no_fault_in_an_account_without_coins(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = ScriptedExchange()
    exchange.balances |= {"USD": "1000.00", "S0": "0"}
    console = Console(width=200, record=True)
    with served(exchange):
        assert doctor_venue(settings_at(exchange, tmp_path, monkeypatch, symbols=1), console)
    text = " ".join(console.export_text().split())
    assert "nothing to sell yet" in text
    assert "rejected" not in text


def test_doctor_tells_the_exchange_s_own_words(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = ScriptedExchange()

    def refuse(params: object) -> object:
        raise Refused(400, -2015, "Invalid API-key, IP, or permissions for action.")

    exchange.methods["order.test"] = refuse
    console = Console(width=200, record=True)
    with served(exchange):
        assert not doctor_venue(settings_at(exchange, tmp_path, monkeypatch, symbols=1), console)
    assert "would be rejected: -2015 Invalid API-key, IP, or permissions" in " ".join(console.export_text().split())


@pytest.mark.slow
def test_a_slow_response_is_not_taken_for_a_wrong_clock(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def late_time(params: object) -> object:
        time.sleep(2.2 * SKEW_MS_MAX / 1e3)
        return {"serverTime": time.time_ns() // 1_000_000}

    exchange = ScriptedExchange()
    exchange.methods["time"] = late_time
    with served(exchange):
        given = settings_at(exchange, tmp_path, monkeypatch)
        view = view_exchange(given, check_data(given))
    too_far = replace(view.clock_skew, ms=SKEW_MS_MAX + view.clock_skew.error_ms + 1.0)
    assert clock_trouble(replace(view, clock_skew=too_far))


def test_doctor_wants_an_address() -> None:
    with pytest.raises(ConfigError, match="venue_address must be a Binance Spot API address"):
        doctor_venue(load_settings(), Console())


def test_a_session_can_start_with_all_that_the_account_holds(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Cash and holdings, the exchange's lots, and nothing is sold that is not held."""
    exchange = ScriptedExchange()
    exchange.balances |= {"USD": "1000.00", "S0": "12.5"}
    said: list[str] = []
    with served(exchange):
        given = settings_at(exchange, tmp_path, monkeypatch).model_copy(update={"existing_holdings": "trade"})
        settings, traded = take_from_exchange(given, check_data(given), said.append)
    assert (settings.account, settings.starting_cash, settings.starting_holdings) == ("spot", 1_000.0, "S0=12.5@1")
    assert [lots * size for lots, size in zip(traded.order_lots, traded.lot_sizes, strict=True)] == [1.0, 1.0]
    assert said[0] == "the account has 1,000.00 USD"
    assert "12.5 S0" in said[1]
    spec = load_market(settings.data, traded).spec
    portfolio = starting_portfolio(settings, spec)
    assert portfolio.positions.tolist() == [12, 0]
    assert portfolio.cash * spec.quantum == pytest.approx(1_000.0)
    assert portfolio.starting_cash * spec.quantum == pytest.approx(1_012.0), "half a lot cannot be sold"


def test_a_session_can_start_with_part_of_the_account(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = ScriptedExchange()
    exchange.balances |= {"USD": "1000.00", "S0": "12.5"}
    said: list[str] = []
    with served(exchange):
        given = settings_at(exchange, tmp_path, monkeypatch)
        given = given.model_copy(update={"capital": 400.0})
        settings, _ = take_from_exchange(given, check_data(given), said.append)
        with pytest.raises(ConfigError, match=r"holds only 1,000\.00 USD"):
            take_from_exchange(given.model_copy(update={"capital": 1_001.0}), check_data(given), print)
    assert (settings.account, settings.starting_cash, settings.starting_holdings) == ("spot", 400.0, "")
    assert said[0] == "the account has 1,000.00 USD, of which the swarm uses 400.00"


@pytest.mark.parametrize(
    ("setting", "account"),
    [({}, "spot"), ({"existing_holdings": "trade"}, "margin"), ({"existing_holdings": "trade", "capital": 5}, "spot")],
)
def test_part_of_a_margin_account_is_traded_without_credit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, setting: dict[str, object], account: str
) -> None:
    with served(exchange := ScriptedExchange()):
        given = settings_at(exchange, tmp_path, monkeypatch).model_copy(update=setting)
        traded = check_data(given)
        view = replace(view_exchange(given, traded), kind="margin")
    monkeypatch.setattr("core.commands.launch.start.view_exchange", lambda *_: view)
    said: list[str] = []
    assert take_from_exchange(given, traded, said.append)[0].account == account
    assert any("neither sells short nor borrows" in text for text in said) == (account == "spot")

    short = replace(view, balances={**view.balances, "S0": Balance(Decimal(-5), Decimal(0))})
    with pytest.raises(ConfigError, match="short of S0") if account == "spot" else contextlib.nullcontext():
        settings_from(short, given)


def test_capital_needs_an_exchange_s_account() -> None:
    with pytest.raises(ConfigError, match="needs an exchange's account"):
        load_settings(capital=5)


def test_an_empty_account_starts_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = ScriptedExchange()
    exchange.balances["USD"] = "0"
    with served(exchange):
        given = settings_at(exchange, tmp_path, monkeypatch)
        with pytest.raises(ConfigError, match="holds no USD, and the swarm sells only"):
            take_from_exchange(given, check_data(given), print)


def test_the_rules_of_many_symbols_take_one_request(tmp_path, monkeypatch):
    exchange, symbols = ScriptedExchange(), [f"S{i}" for i in range(200)]
    exchange.balances |= dict.fromkeys(symbols, "0")
    exchange.methods["exchangeInfo"] = lambda asked: exchange.exchange_info(
        asked | {"symbols": sorted(asked.get("symbols", ()))}
    )

    async def view():
        async with ExchangeLook(settings_at(exchange, tmp_path, monkeypatch), symbols) as look:
            return await look.view()

    with served(exchange):
        assert [each.symbol for each in asyncio.run(view()).symbols] == symbols
        assert exchange.count("exchangeInfo") == 2  # The second one reads the rate limits.
        del exchange.balances["S137"]
        with pytest.raises(ConnectorError, match="it does not trade S137 "):
            asyncio.run(view())
        assert exchange.count("exchangeInfo") < 20


def test_a_missing_symbol_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = ScriptedExchange()
    del exchange.balances["S1"]
    with served(exchange):
        given = settings_at(exchange, tmp_path, monkeypatch)
        with pytest.raises(ConfigError, match="it does not trade S1"):
            take_from_exchange(given, check_data(given), print)


@pytest.mark.parametrize(("account_type", "kind"), [("SPOT", "spot"), ("MARGIN", "margin")])
def test_the_view_reports_the_account_type(tmp_path, monkeypatch, account_type, kind):
    exchange = ScriptedExchange()
    exchange.balances["S0"] = "0"
    exchange.methods["account.status"] = lambda asked: {"accountType": account_type, "balances": []}

    async def view():
        async with ExchangeLook(settings_at(exchange, tmp_path, monkeypatch), ["S0"]) as look:
            return await look.view()

    with served(exchange):
        assert asyncio.run(view()).kind == kind


def doctor_text(settings) -> str:
    console = Console(width=300, record=True)
    passed = doctor_venue(settings, console)
    text = " ".join(console.export_text().split())
    assert passed is ("REFUSED" not in text)
    return text


@pytest.mark.parametrize(("cash", "finding"), [("90", "buy 6 at 1 would pass"), ("4", "6 USD, the account has 4")])
def test_doctor_tests_an_order_of_at_least_the_minimum_value(tmp_path, monkeypatch, cash, finding):
    exchange = ScriptedExchange()
    exchange.balances["USD"] = cash
    exchange.filters.append({"filterType": "NOTIONAL", "minNotional": "5.5", "maxNotional": "9000000"})
    with served(exchange):
        assert finding in doctor_text(settings_at(exchange, tmp_path, monkeypatch))


def test_a_symbol_needs_one_permission_of_each_set(tmp_path, monkeypatch):
    exchange = ScriptedExchange()
    sets = {"S0": [["SPOT", "TRD_GRP_004"]], "S1": [["SPOT", "TRD_GRP_004"], ["TRD_GRP_005"]]}

    def exchange_info(asked):
        info = exchange.exchange_info(asked)
        for row in info["symbols"]:
            if row["permissionSets"]:
                row["permissionSets"] = sets[row["symbol"]]
        return info

    exchange.methods["exchangeInfo"] = exchange_info
    exchange.methods["account.status"] = lambda asked: exchange.account(asked) | {"permissions": ["TRD_GRP_004"]}
    with served(exchange):
        given = settings_at(exchange, tmp_path, monkeypatch)
        assert "S1 │ REFUSED" in doctor_text(given)
        with pytest.raises(ConfigError, match="permission to trade S1,"):
            take_from_exchange(given, check_data(given), print)


def test_a_key_that_may_only_read_starts_nothing(tmp_path, monkeypatch):
    exchange = ScriptedExchange()
    errors = [Refused(400, -1013, "Filter failure: NOTIONAL"), Refused(401, -2015, "Invalid API-key")]

    def refuse(asked):
        raise errors.pop(0)

    exchange.methods["order.test"] = refuse
    with served(exchange):
        given = settings_at(exchange, tmp_path, monkeypatch)
        take_from_exchange(given, check_data(given), print)
        with pytest.raises(ConfigError, match=r"-2015 Invalid API-key.*allow spot trading"):
            take_from_exchange(given, check_data(given), print)
    assert exchange.count("order.place") == 0


def test_savings_of_a_traded_asset_get_a_warning(tmp_path, monkeypatch):
    exchange = ScriptedExchange()
    exchange.balances |= {"LDS0": "3", "LDS1": "0", "LDOTHER": "5"}
    said: list[str] = []
    with served(exchange):
        given = settings_at(exchange, tmp_path, monkeypatch)
        take_from_exchange(given, check_data(given), said.append)
        assert f"ok │ warning: {said[0]}" in doctor_text(given)
    assert said[0].startswith("the account has S0 (LDS0) in Simple Earn; switch off Auto-Subscribe")
