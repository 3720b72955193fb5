"""Runs the real `GatewayProcess` in the simulation, by replacing its clock, keys, randomness and sockets.

The replacements are global, so `sandbox` must not be used in a process that trades.
"""

from __future__ import annotations

import contextlib
import io
import os
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from core.exchanges.connectors import connector as connector_module
from core.exchanges.connectors.binance import connection
from core.exchanges.connectors.binance.connector import BinanceConnector
from core.exchanges.connectors.settings import GatewaySettings
from core.lab.simulation.disks import JournalFiles, read_journal_files
from core.lab.simulation.network import Port
from core.lab.simulation.quotes import QuoteSource
from core.lab.simulation.scheduler import START_S, PollingProcess, Scheduler
from core.lab.simulation.venue_link import VenueRoute, VenueSocket
from core.lab.simulation.world import Key, World, is_signed
from core.market.live.budget.address_budget import AddressBudget
from core.market.live.budget.counters import SharedCounters
from core.market.live.quiet_period import QuietPeriod
from core.model.orders import STOP_PREFIX
from core.model.scale import MarketScale
from core.model.state.cash import USUAL_FEE_PPM
from core.model.state.deadlines import Deadlines
from core.orders.gateway import in_force, journal, process
from core.orders.gateway.journal import OrderJournal
from core.orders.gateway.monitors import MonitorFeed
from core.orders.gateway.process import GatewayProcess
from core.orders.gateway.storage.rows import JOURNAL_NAME
from core.session.credentials import Credentials
from core.session.order_terms import deadlines_of
from core.session.settings import Settings
from core.session.store import Session, gateway_name
from net import identity
from net.identity import Roster
from net.transport.settings import PeerEvent


@dataclass(frozen=True)
class _Session(Session):
    """A session whose settings and roster are in memory, and whose only folder is the gateway's."""

    world: World

    def settings(self, *, to_run: bool = False) -> Settings:
        return self.world.settings

    def first_roster(self) -> Roster:
        return self.world.roster

    def folder(self, name: str) -> Path:
        return self.directory


class SimulatedGateway(PollingProcess):
    """A simulated gateway process, from one start until it is killed."""

    def __init__(self, world: World, gateway_id: int, folder: Path) -> None:
        super().__init__(world.scheduler, f"{gateway_name(gateway_id)} (start {folder.name})")
        self.folder, self._world = folder, world
        self.port = Port(world.network, gateway_id, self)
        self.route = VenueRoute(world, self, self._on_order)
        self.is_dead = False
        self.has_confirmed_halt = False
        """Whether this process, or an earlier one with the same disk, confirmed a halt to the operator."""
        self.may_place_stops = False
        """Whether this process confirmed that halt itself, and was not asked to cancel the stops."""
        self.before_unsynced: list[JournalFiles] = []
        """The journal before each write since its last sync. A power cut may leave any of these versions."""
        world.network.gateways.append(self.port)
        self.wake()
        self.spawn(self._start())

    async def _start(self) -> None:
        await GatewayProcess(_Session(self.folder, self._world), gateway_id=self.port.id).start()

    def timer_delay_s(self, delay_s: float) -> float:
        # A sale follows its stop's cancel by a timer without delay, which is no polling.
        return delay_s if self._world.spec.is_live and not delay_s else super().timer_delay_s(delay_s)

    def bind(self, on_message: Callable[..., None], on_peer: Callable[..., None]) -> Port:
        def wake_on_peer(event: PeerEvent) -> None:
            self.wake()
            on_peer(event)

        self.port.on_message, self.port.on_peer = on_message, wake_on_peer
        return self.port

    def kill(self) -> None:
        """Stop the process between two callbacks, as SIGKILL does. Its files stay as they are."""
        self.is_dead, self.port.is_up = True, False
        self.freeze()
        self.route.cut()
        self._world.network.gateways.remove(self.port)
        self._world.network.refresh()

    def _on_order(self, client_id: str) -> None:
        self.wake()
        self._world.note(f"sends {client_id}")
        is_allowed_stop = self.may_place_stops and client_id.startswith(STOP_PREFIX)
        if self.has_confirmed_halt and not is_allowed_stop:
            self._world.judge.fail(f"kill switch ignored: {self.name} confirmed the halt and then sent {client_id}")
        self._world.on_moment("order")


@cache
def _empty_journal() -> bytes:
    """Return the contents of an empty journal file. Copying it is several times faster than creating its tables."""
    with tempfile.TemporaryDirectory() as folder:
        OrderJournal(Path(folder)).close()
        return (Path(folder) / JOURNAL_NAME).read_bytes()


@contextlib.contextmanager
def sandbox(world: World) -> Iterator[None]:
    """Connect the product's code to `world` for the duration of one simulation."""
    scheduler = world.scheduler
    empty_journal = _empty_journal()
    real_open, real_close = OrderJournal.__init__, OrderJournal.close
    real_write = OrderJournal.write
    journals: list[OrderJournal] = []
    """The open journals, which killed processes never close."""

    def running() -> SimulatedGateway:
        return cast(SimulatedGateway, scheduler.running)

    def connector(session: Session, settings: Settings, scale: MarketScale, chosen: GatewaySettings) -> object:
        credentials = Credentials("simulated", "simulated")
        return BinanceConnector(lambda: ("simulated", 1), lambda: credentials, scale, chosen, replays=False)

    def own_budget() -> AddressBudget:
        return AddressBudget(SharedCounters(None, lambda: scheduler.time_ns() / 1e9), is_gateway=True)

    def open_journal(opened: OrderJournal, folder: Path, synchronous: str, **callbacks: Any) -> None:
        if not (folder / JOURNAL_NAME).exists():
            (folder / JOURNAL_NAME).write_bytes(empty_journal)
        real_open(opened, folder, cast(Any, "OFF"), **callbacks)
        journals.append(opened)

    def close_journal(closed: OrderJournal) -> None:
        if closed in journals:
            journals.remove(closed)
        real_close(closed)

    def write_journal(written: OrderJournal, *arguments: Any, defers_sync: bool = False, **more: Any) -> None:
        if defers_sync:
            running().before_unsynced.append(read_journal_files(running().folder))
        real_write(written, *arguments, defers_sync=defers_sync, **more)
        if not defers_sync:
            running().before_unsynced.clear()

    replacements: list[tuple[object, str, Any]] = [
        (time, "monotonic", scheduler.monotonic),
        (time, "time_ns", scheduler.time_ns),
        (os, "urandom", world.noise.randbytes),
        (identity, "libsodium_verifies", is_signed),
        (process, "load_identity", lambda session, name, gateway_id: Key(gateway_id)),
        (process, "TracedEndpoint", lambda *arguments, tickets: running().bind(*arguments[4:6])),
        (process, "market_data", lambda session, settings: SimpleNamespace(spec=world.spec)),
        (process, "make_connector", connector),
        (connection, "WebSocketConnection", lambda protocol, handler, path: VenueSocket(running().route, handler)),
        # Each gateway is on a host of its own, without this machine's budget file or proxy.
        (AddressBudget, "of", lambda exchange, is_gateway: own_budget()),
        (connector_module, "proxy_for", lambda url: None),
        (OrderJournal, "__init__", open_journal),
        (OrderJournal, "close", close_journal),
        (OrderJournal, "write", write_journal),
        (MonitorFeed, "start", lambda feed: None),
        (MonitorFeed, "event", lambda feed, severity, text: world.note(text)),
        # A simulated power cut loses only the journal's unsynced writes, so no real sync is needed.
        (journal, "sync_folder", lambda folder: None),
        (in_force, "replace_file", lambda file, data, durable=True: file.write_bytes(data)),
    ]
    if world.spec.is_live:
        replacements += _live_market_replacements(world)
    with contextlib.ExitStack() as stack:
        for owner, name, replacement in replacements:
            stack.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, replacement)
        stack.enter_context(contextlib.redirect_stderr(_TraceWriter(world)))
        try:
            yield
        finally:
            for each in journals:
                real_close(each)


@dataclass(frozen=True, slots=True)
class _ExchangeDeadlines(Deadlines):
    """Sets the deadlines of exits by the true time, because a real gateway takes them from the exchange's clock."""

    scheduler: Scheduler

    def at(self, now_ms: int) -> int:
        return now_ms - round(self.scheduler.running.clock_error_s * 1e3) + self.lifetime_ms


def _live_market_replacements(world: World) -> list[tuple[object, str, Any]]:
    spec = world.spec
    scheduler = world.scheduler
    real_settings = process._gateway_settings
    market = SimpleNamespace(
        spec=spec,
        traded=spec.traded,
        step_ms=spec.step_ms,
        taker_ppm=USUAL_FEE_PPM,
        opened_ms=START_S * 1_000,
        # Every bar has only just closed, so no decision is too old, or older than a correction of the books.
        closing_ms=lambda step: time.time_ns() // 1_000_000,
        step_at=lambda time_ms: 0,  # A fill then counts for the bar in which its order was sent.
    )

    def exchange_deadlines(settings: Settings, instruments: int) -> Deadlines:
        real = deadlines_of(settings, instruments)
        return _ExchangeDeadlines(real.lifetime_ms, real.skew_ms, scheduler)

    return [
        (process, "live_market", lambda session: market),
        (process, "read_takeover", lambda session: None),
        (process, "_quote_source", lambda session, settings: QuoteSource(world.exchange, scheduler.running)),
        (process, "Pause", lambda file: None),
        (process, "watch_listings", lambda market, source, pause: None),
        # A gateway keeps its host's clock, so that the faults of clocks still reach it.
        (process, "keeping_time", contextlib.nullcontext),
        (process, "_gateway_settings", lambda settings, folder, clock: real_settings(settings, folder)),
        (process, "deadlines_of", exchange_deadlines),
        # All simulated processes share the real quiet period, which must therefore follow no market.
        (process, "QUIET", QuietPeriod()),
        # Orders wait long for cancels, and the measured round trip decides how many of them are sent at once.
        (time, "perf_counter_ns", lambda: round(scheduler.now_s * 1e9)),
    ]


class _TraceWriter(io.StringIO):
    """A text stream that adds a process's printed output to the simulation's trace."""

    def __init__(self, world: World) -> None:
        super().__init__()
        self._world = world

    def write(self, text: str) -> int:
        if text.strip():
            self._world.note(text.rstrip())
        return len(text)
