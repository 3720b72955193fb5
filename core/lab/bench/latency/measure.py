"""Times trading clients at a local exchange with one-second bars.

Every client waits for the closed bars of all symbols, then holds the symbol that rose most in that bar. The exchange
notes when it begins to handle each order; a bar's latency is the time from its close to the first order. This includes
the exchange's own time to publish the bars. Each block of measurements starts a new exchange and a single client,
because an idle client would still read every bar at the same instant as the measured client.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from typing import Final

import numpy as np

from core.exchanges.local.process import Venue
from core.lab.bench.harness import Rows, Run, alternate, scratch
from core.lab.bench.installation import Installation, python_of
from core.lab.bench.rows import ROUNDS_MIN, Row, median_interval
from core.lab.bench.screen import Screen
from core.lab.bench.swarm import process_ids
from core.session.credentials import load_credentials
from core.session.process.module_command import KEY_VARIABLES
from core.session.settings.live_defaults import LIVE_TOGGLES
from core.session.store import Session, SessionError
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.events import EventKind
from net.transport.loopback import host_port

BAR_NS: Final = 1_000_000_000
WARM_UP_BARS: Final = 2
"""Number of bars, starting with that of a client's first order, that are excluded from the results."""
MONITOR_FRAMES_MIN: Final = 8
"""Number of frames after which a monitor has finished starting."""
FIRST_ORDER_TIMEOUT_S: Final = 180.0
EXTRA_BARS_MAX: Final = 30
"""Number of bars by which a block is extended while none of its bars has an order."""
STOP_TIMEOUT_S: Final = 20.0

_HERE: Final = Path(__file__).parent

OpenVenue = Callable[[Path, bool], Venue]
"""Creates an exchange in a folder; the second argument asks for an Ed25519 API key."""


@dataclass(frozen=True, slots=True)
class Block:
    """What a client needs to know about the exchange that was started for one block of measurements."""

    address: str
    symbols: Sequence[str]
    keys_file: Path
    folder: Path


@dataclass(slots=True)
class Client:
    """A program that trades at the exchange, and its latencies in each block."""

    name: str
    command: Callable[[Block], list[str]]
    ed25519: bool = False
    """Whether the client needs an Ed25519 API key instead of a shared secret."""
    blocks_ms: list[list[float]] = field(default_factory=list)
    monitor: Installation | None = None
    """The installation whose monitor is attached to the client's session, if any."""


def swarm_client(
    installation: Installation,
    *,
    monitor: bool = False,
    strategy: str = "rotation.py",
    symbols: int | None = None,
    settings: Mapping[str, object] | None = None,
) -> Client:
    """Return the client that runs a swarm of four nodes, by default on all symbols and with a live market's toggles.

    `strategy` is a file in this folder, and `settings` are further flags of `tradetui run`.
    """

    def command(block: Block) -> list[str]:
        flags = {
            "cycles": 1_000_000,
            "session": block.folder / "session",
            "toggles": LIVE_TOGGLES,
            "strategy": _HERE / strategy,
            "market": f"binance:{','.join(block.symbols[:symbols])}",
            "step": "1s",
            "market-address": f"http://{block.address}",
            "venue-address": f"ws://{block.address}",
            "venue-keys": block.keys_file,
            **(settings or {}),
        }
        return installation.command("tui.entry", "run", *(f"--{name}={value}" for name, value in flags.items()))

    return Client(installation.name, command, monitor=installation if monitor else None)


def script_client(name: str, python: str, script: str, *, ed25519: bool = False) -> Client:
    """Return a client that runs `script` from this folder. The script gets the exchange's details in a JSON file."""

    def command(block: Block) -> list[str]:
        keys = load_credentials(block.keys_file)
        details = {"address": block.address, "symbols": block.symbols, "api_key": keys.api_key, "secret": keys.secret}
        path = block.folder / "exchange.json"
        path.write_text(json.dumps(details), encoding="utf-8")
        return [python, "-P", str(_HERE / script), str(path)]

    return Client(name, command, ed25519)


def first_orders_ms(arrivals_ns: Iterable[int], bars: range) -> list[float]:
    """Return the ms from the start of each bar to its first order, skipping bars without orders.

    `arrivals_ns` are Unix times, and `bars` are bar numbers counted from the Unix epoch.
    """
    first: dict[int, int] = {}
    for arrival_ns in sorted(arrivals_ns):
        first.setdefault(*divmod(arrival_ns, BAR_NS))
    return [first[bar] / 1e6 for bar in bars if bar in first]


def _arrivals_ns() -> list[int]:
    """Return the Unix time at which each recent order reached a venue in this process."""
    to_unix_ns = time.time_ns() - time.perf_counter_ns()
    return [each.start_ns + to_unix_ns for each in FLIGHT_RECORDER.log.events if each.kind is EventKind.MATCH]


async def sleep_until_middle_of(bar: int) -> None:
    await asyncio.sleep(bar + 0.5 - time.time())


def client_environment() -> dict[str, str]:
    """Return the environment without proxies and API keys, which have no use at an exchange on loopback."""
    return {k: v for k, v in os.environ.items() if k not in KEY_VARIABLES and not k.lower().endswith("_proxy")}


@asynccontextmanager
async def running_client(client: Client, folder: Path, open_venue: OpenVenue) -> AsyncIterator[tuple[Venue, int]]:
    """Run `client` at a new exchange, and yield the exchange and the bar of the first order.

    Raises SessionError if the client sends no order, or exits by itself.
    """
    async with AsyncExitStack() as stack:
        venue = open_venue(folder / "exchange", client.ed25519)
        address = host_port(venue.settings.host, await venue.start())
        stack.push_async_callback(venue.stop)
        block = Block(address, venue.exchange.scale.instruments, venue.settings.keys_file, folder)
        with (folder / "output").open("wb") as output:
            process = await asyncio.create_subprocess_exec(
                *client.command(block),
                stdin=asyncio.subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=client_environment(),
            )
        stack.push_async_callback(_stop, process)
        first_bar = await _until_first_order(process)
        if first_bar is not None:
            yield venue, first_bar
        exited = process.returncode is not None
    if exited or first_bar is None:
        raise _client_error(client, folder, "exited too early" if exited else "sent no orders")


def _client_error(client: Client, folder: Path, what: str) -> SessionError:
    last = (folder / "output").read_text(encoding="utf-8", errors="replace").strip()[-600:]
    return SessionError(f"the client {client.name} {what}; the end of its output: {last or '(none)'}")


async def _until_first_order(process: asyncio.subprocess.Process) -> int | None:
    """Return the bar in which the first order arrives, or None if the client exits or takes too long."""
    deadline_s = time.monotonic() + FIRST_ORDER_TIMEOUT_S
    start_ns = time.time_ns()
    while not (arrivals_ns := [each for each in _arrivals_ns() if each > start_ns]):
        if process.returncode is not None or time.monotonic() > deadline_s:
            return None
        await sleep_until_middle_of(int(time.time() + 0.6))
    return min(arrivals_ns) // BAR_NS


async def measure_block(client: Client, bars: int, open_venue: OpenVenue) -> None:
    """Run `client` at a new exchange for `bars` bars, and keep its latencies. Raises SessionError if it fails."""
    with scratch() as folder:
        async with running_client(client, folder, open_venue) as (_, first_bar):
            if client.monitor is None:
                latencies_ms = await _time_bars(first_bar + WARM_UP_BARS, bars)
            else:
                screen = Screen(Session(folder / "session"), installation=client.monitor)
                latencies_ms = await _time_bars_with_monitor(bars, screen)
        if not latencies_ms:
            raise _client_error(client, folder, "sent no orders")
    client.blocks_ms.append(latencies_ms)


async def _time_bars_with_monitor(bars: int, screen: Screen) -> list[float]:
    screen.start()
    try:
        await _until_drawn(screen, MONITOR_FRAMES_MIN)
        latencies_ms = await _time_bars(time.time_ns() // BAR_NS + WARM_UP_BARS, bars)
        await _until_drawn(screen, screen.frames + 1)  # A monitor that has died would flatter the result.
        if "recorder" not in process_ids(screen.session):
            raise SessionError("the swarm ran without a recorder; set recording_mb_max above 0")
        return latencies_ms
    finally:
        await screen.stop()


async def _until_drawn(screen: Screen, frames: int) -> None:
    deadline_s = time.monotonic() + FIRST_ORDER_TIMEOUT_S
    while screen.frames < frames:
        if time.monotonic() > deadline_s:
            raise SessionError(f"the monitor of {screen.installation.name} is not drawing; check `tradetui attach`")
        await asyncio.sleep(0.1)


async def _time_bars(first: int, bars: int) -> list[float]:
    for extra_bars in range(EXTRA_BARS_MAX + 1):
        block = range(first, first + bars + extra_bars)
        await sleep_until_middle_of(block[-1])
        if latencies_ms := first_orders_ms(_arrivals_ns(), block):
            return latencies_ms
    return []


async def _stop(process: asyncio.subprocess.Process) -> None:
    if process.returncode is None:
        process.terminate()
    try:
        await asyncio.wait_for(process.wait(), STOP_TIMEOUT_S)
    except TimeoutError:
        process.kill()
        await process.wait()


def rows_of(clients: Sequence[Client]) -> list[Row]:
    """Compare the first client with each other one, over the rounds that all of them completed.

    p50 and p99 are taken over all bars. The ratio is the median ratio of the blocks' medians.
    """
    rounds = min(len(client.blocks_ms) for client in clients)
    if not rounds:
        return []
    figures = []
    for client in clients:
        every_ms = np.concatenate(client.blocks_ms[:rounds])
        p99_ms = np.percentile(every_ms, 99, method="higher")
        figures.append({"p50": float(np.median(every_ms)), "p99": float(p99_ms), "bars": float(len(every_ms))})
    units = {"p50": "ms", "p99": "ms", "bars": "count"}
    if len(clients) == 1:
        return [Row(f"latency.{name}", unit, figures[0][name]) for name, unit in units.items()]
    rows = []
    for other, theirs in zip(clients[1:], figures[1:], strict=True):
        ratios = [median(b) / median(a) for a, b in zip(clients[0].blocks_ms, other.blocks_ms[:rounds], strict=False)]
        interval = median_interval(ratios) if rounds >= ROUNDS_MIN else ()
        for name, unit in units.items():
            ratio = (median(ratios), *interval) if name == "p50" else ()
            rows.append(Row(f"latency.{name}", unit, figures[0][name], other.name, theirs[name], *ratio))
    return rows


async def bench_latency(
    run: Run,
    open_venue: OpenVenue,
    rounds: int,
    bars: int,
    against: str | None,
    name: str,
    nautilus: str | None,
    symbols: int = 20,
    monitor: bool = False,
) -> Rows:
    """Time each client in turn. `symbols` is the number of symbols that `open_venue` lists."""
    run.title = "From the close of a bar to the first order at the exchange (ratio above 1: this tradetui is faster)"
    run.settings = {"rounds": rounds, "bars": bars, "symbols": symbols, "monitor": monitor}
    installations = [Installation(), *([] if against is None else [Installation(name, python_of(against))])]
    clients = [swarm_client(installation, monitor=monitor) for installation in installations]
    if find_spec("ccxt") is None:
        run.say("ccxt.pro is not measured: install tradetui's extra `ccxt`")
    else:
        clients.append(script_client("ccxt.pro loop", sys.executable, "ccxt_client.py"))
    if nautilus is not None:
        clients.append(script_client("NautilusTrader", python_of(nautilus), "nautilus_client.py", ed25519=True))
    for installation in installations:
        installation.compile_kernels()

    async def block(client: Client) -> None:
        run.say(f"repetition {len(client.blocks_ms) + 1} of {rounds}: {client.name}")
        await measure_block(client, bars, open_venue)

    try:
        await alternate({at: partial(block, client) for at, client in enumerate(clients)}, rounds, warm_up=False)
    finally:
        yield rows_of(clients)  # After a failure, these are the rounds that all clients completed.
