"""Hosts as folders on one machine: they join as `tradetui join` does, and run their processes on loopback."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import subprocess
import sys
from collections import Counter, deque
from collections.abc import AsyncIterator, Callable
from pathlib import Path

from core.commands.hosts.admitting import admit
from core.commands.hosts.founding import found, invite
from core.commands.hosts.joining import accept, ask_to_join, own_names
from core.exchanges.local.events import OrderAccepted, Traded, VenueEvent
from core.model.state.signed_changes import TradingState
from core.observe.client.client import SwarmClient
from core.orders.accounting.node_book import replay_node
from core.session.hosts.invitation import decode_invitation
from core.session.hosts.request import JoinRequest, decode_request
from core.session.store import Session, free_udp_ports
from tests.support.market.in_turn import EXCHANGE_FLAGS, STRATEGY, flat_market
from tests.support.processes.exchange import ExchangeProcess, exchange_process
from tests.support.tiers import sized
from tests.support.waiting import until

Run = Callable[..., tuple[int, str, str]]
"""Takes a host's name and a command; returns the exit code, standard output and standard error."""

FOUNDERS = ["node"] * 4 + ["gateway"]
PATIENCE_S = 90.0
FURTHER_ORDERS = sized(5, full=10)
"""This many new orders show that a swarm trades: the strategy sends two per step."""
THIS_RELEASE = (str(Path(sys.executable).with_name("tradetui")),)

_recent_ports: deque[int] = deque(maxlen=20)


def quiet(text: str) -> None:
    """Ignore a remark for the user."""


def free_address() -> str:
    """Return a loopback address that was not returned lately: its host may not be listening yet."""
    port = next(port for port in free_udp_ports(len(_recent_ports) + 1) if port not in _recent_ports)
    _recent_ports.append(port)
    return f"127.0.0.1:{port}"


def join(operator: Session, host: Session, role: str, address: str = "", **own: str) -> JoinRequest:
    """Return the request of `host`, which joins with an invitation from `operator`."""
    invitation, seal = decode_invitation(invite(operator)[1])
    # An operator that has joined has no copy of the strategy. `trading_site` writes the original beside the hosts.
    copy = operator.directory / "strategy"
    project = copy if copy.is_dir() else operator.directory.parent
    accept(host, invitation, seal, role, own, quiet, project=project)
    address = address or (free_address() if role in ("node", "gateway") else "")
    return decode_request(ask_to_join(host, role, address, seal, quiet))


async def found_swarm(operator: Session, roles: list[str], **own: str) -> dict[str, Session]:
    """Admit a host for each role, found the swarm, and return the hosts by member name."""
    hosts = {}
    for number, role in enumerate(roles):
        host = Session(operator.directory.with_name(f"founder-{number}"))
        hosts[(await admit(operator, join(operator, host, role, **own), "", 0, quiet)).name] = host
    found(operator)
    for name, host in hosts.items():
        accept(host, *decode_invitation(invite(operator)[1]), "", {}, quiet)
        assert own_names(host) == [name]
    return hosts


class Processes:
    """Commands in the background, by a name of the test's choice. Their output goes to NAME.log in `folder`."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, host: Session, *words: str, program: tuple[str, ...] = THIS_RELEASE) -> None:
        with (self._folder / f"{name}.log").open("ab") as log:
            command = [*program, *words, "--session", str(host.directory)]
            self.running[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    async def ended(self, name: str) -> str:
        """Wait until a process ends, and return its output as one line."""
        await until(lambda: self.running[name].poll() is not None, PATIENCE_S, f"the end of {name}")
        return " ".join((self._folder / f"{name}.log").read_text().split())

    async def stop(self, name: str) -> None:
        self.running[name].terminate()
        await self.ended(name)

    def kill(self, *names: str) -> None:
        for name in names:
            self.running[name].kill()
            self.running[name].wait()


@contextlib.asynccontextmanager
async def trading_site(folder: Path) -> AsyncIterator[tuple[Processes, ExchangeProcess, dict[str, str]]]:
    """Yield background processes, an exchange, and the settings of a swarm that sends it orders at every step."""
    data, processes = flat_market(folder), Processes(folder)
    (folder / "in_turn.py").write_text(STRATEGY, encoding="utf-8")
    async with exchange_process(folder / "exchange", "--data", str(data), *EXCHANGE_FLAGS.split()) as exchange:
        pace = sized("4/s", full="10/s")
        settings = {"data": str(data), "strategy": str(folder / "in_turn.py"), "lot_sizes": "1", "pace": pace}
        settings["existing_holdings"] = "trade"  # The strategy sells short.
        try:
            yield processes, exchange, settings | {"venue_address": exchange.address}
        finally:
            processes.kill(*processes.running)


@contextlib.asynccontextmanager
async def watching(session: Session) -> AsyncIterator[SwarmClient]:
    client = SwarmClient(session, owns_swarm=False)
    await client.connect()
    try:
        yield client
    finally:
        await client.close()


async def orders_arrive(exchange: ExchangeProcess, what: str, count: int = FURTHER_ORDERS) -> None:
    """Wait until the exchange has accepted further orders."""

    def accepted() -> int:
        return sum(isinstance(event, OrderAccepted) for event in exchange.events())

    wanted = accepted() + count
    await until(lambda: accepted() >= wanted, PATIENCE_S, f"orders {what}", every_s=0.5)


async def settle(client: SwarmClient) -> None:
    """Halt trading, and wait until no order is in doubt and the log has stopped growing."""
    await client.change_trading(TradingState.HALTED, "the test is over")
    await until(lambda: not client.snapshot().orders_in_doubt, PATIENCE_S, "the end of all doubts")
    last_index = None
    while last_index != (
        last_index := max(each.replica.commit_index for each in client.snapshot().nodes if each.replica)
    ):
        await asyncio.sleep(3)


def check_against_exchange(host: Session, node: int, events: list[VenueEvent]) -> str:
    """Assert that no order was placed twice and that a stopped node's log has every fill; return a summary."""
    orders = {each.order_id: each for each in events if isinstance(each, OrderAccepted)}
    trades = [each for each in events if isinstance(each, Traded)]
    assert [name for name, n in Counter(each.client_order_id for each in orders.values()).items() if n > 1] == []
    portfolio = replay_node(host, node).state.portfolio
    positions = [0] * portfolio.instruments
    for trade in trades:
        positions[orders[trade.order_id].instrument] += orders[trade.order_id].side * trade.quantity_lots
    assert (portfolio.fills_applied, portfolio.positions.tolist()) == (len(trades), positions)
    return f"{len(orders)} orders, {len(trades)} fills, none doubled or lost"


def longest_pause_s(events: list[VenueEvent], first_s: float, last_s: float) -> float:
    """Return the longest time without an order at the exchange, among the pauses that overlap two Unix times."""
    times_s = sorted(each.time_ms / 1e3 for each in events if isinstance(each, OrderAccepted))
    return max(b - a for a, b in itertools.pairwise(times_s) if b > first_s and a < last_s)
