"""This release follows earlier ones on a live market, with real processes. The exchange's journal is the judge."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from core.exchanges.local.events import OrderAccepted, Traded
from core.model.protection import Cover
from core.model.rules import NEWEST_RULES
from core.observe.client.positions.protection import protections
from core.orders.accounting.node_book import replay_node
from core.orders.accounting.verify import verify
from core.session.credentials import load_credentials
from core.session.store import Session, stop_session
from tests.support.paths import REPOSITORY
from tests.support.processes.exchange import ExchangeProcess, exchange_process
from tests.support.processes.joined_hosts import (
    PATIENCE_S,
    THIS_RELEASE,
    Processes,
    check_against_exchange,
    settle,
    watching,
)
from tests.support.processes.releases import COMMITS, checkout, found_with, tradetui_of
from tests.support.virtual.account import HISTORY_BARS, write_prices
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(900)]

STOP_LOSS = 0.3
HOLD = f"[1], sizes=0.1, rebalance=False, stop_loss={STOP_LOSS}"
RESTING = "[1], sizes=0.1, rebalance=False, stop_loss=0.15, within_bar=True"
KEPT = 500


@dataclass(frozen=True)
class Release:
    source: Path
    rules: int


@pytest.fixture(scope="module", params=COMMITS, ids="0.{}".format)
def release(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Release:
    rules = request.param
    if rules == NEWEST_RULES:
        return Release(REPOSITORY, rules)
    return Release(checkout(rules, tmp_path_factory), rules)


def write_strategy(folder: Path, targets: str) -> None:
    (folder / "own.py").write_text(
        "from tradetui import Strategy, Targets\n"
        "class Own(Strategy):\n"
        "    def signals(self, market):\n"
        f"        return Targets({targets})\n",
        encoding="utf-8",
    )


@contextlib.asynccontextmanager
async def live_site(
    folder: Path, close: Callable[[int], float], *flags: str
) -> AsyncIterator[tuple[Processes, ExchangeProcess, dict[str, str]]]:
    """Yield background processes, an exchange with one-second bars, and the settings of a swarm that trades there."""
    prices = write_prices(folder / "prices.csv", {"AAAUSDT": close}, bars=900)
    market = ("--data", str(prices), "--from", str(HISTORY_BARS), "--bar", "1s")
    account = ("--balance", "USDT=100000", "--fees-in", "quote")
    processes = Processes(folder)
    async with exchange_process(folder / "exchange", *market, *account, *flags) as exchange:
        settings = {
            "strategy": str(folder / "own.py"),
            "market": "binance:AAAUSDT",
            "step": "1s",
            "market_address": exchange.address.replace("ws:", "http:"),
            "venue_address": exchange.address,
            "venue_keys": str(exchange.keys_file),
            "toggles": "optimised,m=bft",
        }
        try:
            yield processes, exchange, settings
        finally:
            processes.kill(*processes.running)


def orders_at(exchange: ExchangeProcess) -> list[OrderAccepted]:
    return [each for each in exchange.events() if isinstance(each, OrderAccepted)]


def fills_at(exchange: ExchangeProcess, side: int) -> list[Traded]:
    trades = [each for each in exchange.events() if isinstance(each, Traded)]
    sides = {each.order_id: each.side for each in orders_at(exchange)}
    return [each for each in trades if sides[each.order_id] == side]


def lots_of(fills: list[Traded]) -> int:
    return sum(each.quantity_lots for each in fills)


async def run_command(*words: str | Path) -> None:
    await asyncio.to_thread(subprocess.run, words, stdin=subprocess.DEVNULL, check=True)


def run_words(folder: Path) -> tuple[str, ...]:
    return "run", "--config", str(folder / "local.toml"), "--cycles", "1000"


@contextlib.asynccontextmanager
async def old_position(
    old: Session, release: Release, targets: str = HOLD
) -> AsyncIterator[tuple[Processes, ExchangeProcess]]:
    """Let the old release buy beside the owner's coins, and stop it. The block must sell just that, and buy nothing."""
    folder = old.directory.parent
    # The price keeps falling, so only the real entry price gives the right stop.
    site = live_site(folder, lambda bar: 100 - bar / 50, "--balance", f"AAA={KEPT}")
    async with site as (processes, exchange, settings):
        config = "".join(f'{name} = "{value}"\n' for name, value in settings.items())
        (folder / "local.toml").write_text(config, encoding="utf-8")
        write_strategy(folder, targets)
        processes.start(
            "old", old, *run_words(folder), "--existing-holdings", "keep", program=tradetui_of(release.source)
        )
        await until(lambda: fills_at(exchange, 1), PATIENCE_S, "the purchase", every_s=0.5)
        if targets == RESTING:
            await until(lambda: orders_at(exchange)[-1].trigger_ticks, PATIENCE_S, "the stop order", every_s=0.5)
        await run_command(*tradetui_of(release.source), "stop", old.directory)
        await processes.ended("old")
        purchases = fills_at(exchange, 1)

        yield processes, exchange

        assert fills_at(exchange, 1) == purchases
        assert lots_of(fills_at(exchange, -1)) == lots_of(purchases)
    assert verify(old).findings == []


def test_an_old_session_hands_over_its_open_position(tmp_path: Path, release: Release) -> None:
    new = Session(tmp_path / "new")

    async def take_over() -> None:
        async with old_position(Session(tmp_path / "old"), release) as (processes, exchange):
            purchases = fills_at(exchange, 1)
            entry_ticks = sum(each.quantity_lots * each.price_ticks for each in purchases) / lots_of(purchases)
            earlier = len(orders_at(exchange))
            processes.start("new", new, *run_words(tmp_path))
            await until(lambda: orders_at(exchange)[earlier:], PATIENCE_S, "the stop order", every_s=0.5)
            (stop,) = orders_at(exchange)[earlier:]
            assert stop.side * stop.quantity_lots == -lots_of(purchases)
            assert stop.trigger_ticks == pytest.approx((1 - STOP_LOSS) * entry_ticks, abs=1.5)
            await run_command(*THIS_RELEASE, "flatten", new.directory, "--yes")
            await run_command(*THIS_RELEASE, "stop", new.directory)
            await processes.ended("new")

    asyncio.run(take_over())
    assert verify(new).findings == []


def test_an_old_session_is_resumed_with_its_open_position(tmp_path: Path, release: Release) -> None:
    old = Session(tmp_path / "old")

    async def resume() -> None:
        async with old_position(old, release), contextlib.AsyncExitStack() as cleanup:
            cleanup.push_async_callback(run_command, *THIS_RELEASE, "stop", old.directory)
            await run_command(*THIS_RELEASE, "start", old.directory)
            async with watching(old) as client:
                await until(lambda: client.snapshot().cycles, PATIENCE_S, "a cycle")
                wanted = len(client.snapshot().cycles) + 2
                await until(lambda: len(client.snapshot().cycles) >= wanted, PATIENCE_S, "cycles under the new rules")
            await run_command(*THIS_RELEASE, "flatten", old.directory, "--yes")

    asyncio.run(resume())
    assert replay_node(old, 0).state.tracks.latest.distances[0].stop_loss == STOP_LOSS


def owners_client(exchange: ExchangeProcess):
    """Return a plain ccxt client that knows no address but the local exchange's."""
    ccxt = pytest.importorskip("ccxt", reason="ccxt is not installed here")
    keys = load_credentials(exchange.keys_file)
    options = {"fetchMarkets": {"types": ["spot"]}, "fetchCurrencies": False, "fetchMargins": False}
    client = ccxt.binance({"apiKey": keys.api_key, "secret": keys.secret, "options": options})
    client.urls["api"] = dict.fromkeys(("public", "private"), f"{exchange.address.replace('ws:', 'http:')}/api/v3")
    return client


@pytest.mark.parametrize(
    ("release", "is_sold_by_hand"), [(6, False), (6, True), (NEWEST_RULES, True)], indirect=["release"], scope="module"
)
def test_the_kept_coins_outlast_a_takeover_and_a_fall(tmp_path: Path, release: Release, is_sold_by_hand: bool) -> None:
    new = Session(tmp_path / "new")

    async def take_over() -> None:
        async with old_position(Session(tmp_path / "old"), release, RESTING) as (processes, exchange):
            owner = owners_client(exchange)
            (stop,) = owner.fetch_open_orders("AAA/USDT")
            if is_sold_by_hand:
                owner.cancel_order(stop["id"], "AAA/USDT")
                owner.create_market_sell_order("AAA/USDT", stop["amount"])
            processes.start("new", new, *run_words(tmp_path))
            await until(lambda: new.running() is not None, PATIENCE_S, "the new session")
            async with watching(new) as client:
                await until(lambda: len(client.snapshot().cycles) >= 3, PATIENCE_S, "three cycles")
                await exchange.inject("price", "AAAUSDT", "82")
                wanted = len(client.snapshot().cycles) + 3
                await until(lambda: len(client.snapshot().cycles) >= wanted, PATIENCE_S, "cycles after the fall")
            await run_command(*THIS_RELEASE, "stop", new.directory)
            assert f"you keep {KEPT} AAAUSDT" in await processes.ended("new")
            assert owner.fetch_balance()["AAA"] == {"free": KEPT, "used": 0, "total": KEPT}

    asyncio.run(take_over())
    state = replay_node(new, 0).state
    assert state.kept_lots[0] * state.spec.lot_sizes[0] == pytest.approx(KEPT)
    assert verify(new).findings == []


@pytest.mark.parametrize("release", [7], indirect=True, scope="module")
def test_all_hosts_are_stopped_upgraded_and_started_with_their_position_and_stop(
    tmp_path: Path, release: Release
) -> None:
    operator = Session(tmp_path / "operator")
    old = tradetui_of(release.source)
    write_strategy(tmp_path, RESTING)

    async def upgrade() -> None:
        site = live_site(tmp_path, lambda bar: 100 + bar % 3 / 100)
        async with site as (_, exchange, settings), contextlib.AsyncExitStack() as cleanup:
            roles = [["node", "gateway"], ["node", "gateway"], ["node", "recorder"], ["node"]]
            hosts = await found_with(release.source, operator, settings, roles)
            for host in hosts:
                cleanup.push_async_callback(stop_session, host)
                await run_command(*old, "start", host.directory)
            await until(lambda: fills_at(exchange, 1), PATIENCE_S, "the purchase", every_s=0.5)
            await until(lambda: orders_at(exchange)[-1].trigger_ticks, PATIENCE_S, "the stop order", every_s=0.5)
            await run_command(*old, "stop", operator.directory)
            await until(lambda: not any(host.running() for host in hosts), PATIENCE_S, "the end of release 0.7")
            owner = owners_client(exchange)
            (stop,) = owner.fetch_open_orders("AAA/USDT")
            orders = orders_at(exchange)

            for host in hosts:
                await run_command(*THIS_RELEASE, "start", host.directory)
            async with watching(operator) as client:
                await until(lambda: len(client.snapshot().cycles) >= 5, PATIENCE_S, "cycles of this release")
                assert any("upgraded to rules version" in each.text for each in client.snapshot().events)
                assert [row.quantity for row in client.snapshot().positions] == [stop["amount"]]
                assert protections(client.snapshot())["AAAUSDT"].cover is Cover.RESTING
                await run_command(*THIS_RELEASE, "status", operator.directory)
                assert orders_at(exchange) == orders
                assert owner.fetch_open_orders("AAA/USDT") == [stop]

                await exchange.inject("price", "AAAUSDT", "82")
                await until(lambda: not any(row.quantity for row in client.snapshot().positions), PATIENCE_S, "a sale")
                await settle(client)
            await run_command(*THIS_RELEASE, "verify", operator.directory)
            await cleanup.aclose()
            assert lots_of(fills_at(exchange, -1)) == lots_of(fills_at(exchange, 1))
            for node, host in enumerate(hosts):
                print(check_against_exchange(host, node, exchange.events()))

    asyncio.run(upgrade())
