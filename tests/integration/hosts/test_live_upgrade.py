"""Earlier releases and this one on a live market, with real processes. The exchange's journal is the judge."""

from __future__ import annotations

import asyncio
import contextlib
import json
import shutil
import subprocess
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from core.accounting.node_book import replay_node
from core.accounting.verify import verify
from core.client.client import SwarmClient
from core.commands.swarm.members import begin_rules
from core.model.records import Fault
from core.model.rules import NEWEST_RULES
from core.model.toggles import parse_toggles
from core.protocols.credentials import load_credentials
from core.runtime.consoles import PlainConsole
from core.runtime.session import Session, SessionError
from core.state.entries import DecisionBatch
from core.venue.events import OrderAccepted, Traded
from net.storage.log import LogDamaged
from tests.support.paths import REPOSITORY
from tests.support.processes.exchange import ExchangeProcess, exchange_process
from tests.support.processes.joined_hosts import (
    PATIENCE_S,
    THIS_RELEASE,
    Processes,
    check_against_exchange,
    orders_arrive,
    settle,
    watching,
)
from tests.support.processes.releases import FOUND, checkout, python_of, tradetui_of
from tests.support.virtual.account import HISTORY_BARS, write_prices
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(900)]

COMMITS = {5: "36c91ca0", 6: "d9ad9309"}
"""By the newest version of the rules that a release knows: release 0.5 has version 5."""
OLD_NODES = (0, 2)
NEW_NODES = (1, 3)
"""With two nodes of each release, every quorum needs both."""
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
    return Release(checkout(COMMITS[rules], f"RELEASE_0_{rules}", tmp_path_factory), rules)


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


async def rules_known(client: SwarmClient) -> list[int]:
    await until(lambda: sum(each.reachable for each in client.snapshot().nodes) == 4, PATIENCE_S, "all nodes")
    return [each.rules_known for each in client.snapshot().nodes]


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
        async with watching(old) as client:
            assert await rules_known(client) == [release.rules] * 4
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
            write_strategy(tmp_path, f"{HOLD}, within_bar=True")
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
            await run_command(*THIS_RELEASE, "members", "rules", old.directory)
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


@dataclass(frozen=True)
class MixedSwarm:
    client: SwarmClient
    host: Session
    """The host of node 0."""

    async def elect(self, nodes: tuple[int, ...]) -> int:
        """Cut off each leader until one of `nodes` leads, and return that node."""
        while True:
            await until(lambda: self.client.snapshot().leader is not None, PATIENCE_S, "a leader")
            leader = self.client.snapshot().leader
            if leader in nodes:
                return leader
            await self.client.set_fault(leader, Fault.CUT)
            await until(lambda cut=leader: self.client.snapshot().leader not in (cut, None), PATIENCE_S, "an election")
            await self.client.set_fault(leader, Fault.NONE)

    async def batches(self) -> list[DecisionBatch]:
        """Return the batches with orders in the log of node 0."""
        copy = self.host.directory.with_name("log-copy")
        for _ in range(3):
            shutil.copy(self.host.folder("node-0") / "log", copy)
            with contextlib.suppress(LogDamaged):  # The node wrote while its log was being copied.
                book = await asyncio.to_thread(replay_node, self.host, 0, copy)
                return [each.batch() for each in book.decisions.values()]
        raise AssertionError("the log of node 0 is damaged")

    async def single_round_led_by(self, nodes: tuple[int, ...]) -> int:
        """Wait until one of `nodes` has decided a further order in a single round, and return the leader."""
        last_step = max(each.step for each in await self.batches())
        while True:
            leader = await self.elect(nodes)
            await asyncio.sleep(2)
            single = [each for each in await self.batches() if each.step > last_step and not each.opinions]
            if any(each.proposer == leader for each in single):
                return leader


async def trade_mixed(folder: Path, release: Release) -> None:
    write_strategy(folder, "[market.step % 2], sizes=0.01")
    operator = Session(folder / "operator")
    hosts = [Session(folder / f"founder-{number}") for number in range(5)]
    async with live_site(folder, lambda bar: 100 + bar % 3 / 100) as (processes, exchange, settings):
        # A node of release 0.5 can take the difference between `starting_cash` and the account for the day's loss.
        chosen = settings | {"link": "delay=10ms", "starting_cash": 100_000}
        await run_command(*python_of(release.source, FOUND), json.dumps(chosen), operator.directory)
        for node in range(4):
            program = tradetui_of(release.source) if node in OLD_NODES else THIS_RELEASE
            processes.start(f"node-{node}", hosts[node], "node", program=program)
        processes.start("gateway", hosts[4], "gateway")
        await orders_arrive(exchange, "from the mixed swarm", count=2)

        async with watching(operator) as client:
            swarm = MixedSwarm(client, hosts[0])
            assert await rules_known(client) == [release.rules, NEWEST_RULES] * 2
            # Early rounds need the new rules, so this refusal keeps them away from the old nodes.
            with pytest.raises(SessionError, match="node 0 and node 2 did not report support"):
                await begin_rules(operator, PlainConsole(quiet=True))
            for mode in ("bft", "raft"):
                await client.set_toggles(parse_toggles(f"optimised,m={mode}"))
                for nodes in (OLD_NODES, NEW_NODES):
                    leader = await swarm.single_round_led_by(nodes)
                    await client.set_fault(leader, Fault.WRONG_PRICES)
                    await orders_arrive(exchange, f"while the feed of node {leader} is wrong", count=3)
                    await client.set_fault(leader, Fault.NONE)
            await settle(client)
        await asyncio.gather(*map(processes.stop, processes.running))

        for node in range(4):
            print(check_against_exchange(hosts[node], node, exchange.events()))
        true_ticks = fills_at(exchange, 1)[0].price_ticks
        prices = [each.price_ticks for each in orders_at(exchange)]
        prices += [each.bars["close"].item() for each in await swarm.batches() if each.decides_step]
        assert prices == pytest.approx([true_ticks] * len(prices), rel=0.005), "a wrong feed is 1 % too high"


def test_either_release_leads_a_mixed_swarm_over_slow_links(tmp_path: Path, release: Release) -> None:
    asyncio.run(trade_mixed(tmp_path, release))
