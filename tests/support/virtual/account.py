"""One account at a lasting local exchange, on which sessions start as `tradetui` starts them, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import io
import itertools
import os
import signal
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path
from unittest import mock

from rich.console import Console

from core.commands.launch.start import StartedSwarm, start_swarm
from core.commands.swarm.starting import start_bot
from core.exchanges.connectors.preflight import ExchangeLook
from core.exchanges.local.process import Venue
from core.observe.client.client import SwarmClient
from core.session.settings import Settings, load_settings
from core.session.store import Session, stop_session
from core.strategy.trial.check import TrialResult
from tests.support.venue.exchange_session import running_exchange
from tests.support.virtual.stand_ins import RUNNING_MACHINE
from tests.support.virtual.swarm import VirtualSwarm
from tests.support.waiting import until

HISTORY_BARS = 1_100


def write_prices(file: Path, closes: Mapping[str, Callable[[int], float]], bars: int = 300) -> Path:
    """Write each symbol's closes, given as a function of the bar. The exchange starts during bar 0."""
    rows = [",".join(["date", *closes])]
    for bar in range(-HISTORY_BARS, bars):
        day = date(2015, 1, 1) + timedelta(bar)
        rows.append(",".join([str(day), *(f"{close(bar):.2f}" for close in closes.values())]))
    file.write_text("\n".join(rows) + "\n", encoding="utf-8")
    return file


class VirtualAccount:
    """Starts, stops and crashes swarms on the account, and trades on it by hand."""

    def __init__(self, folder: Path, venue: Venue, flags: Mapping[str, object]) -> None:
        machine = RUNNING_MACHINE.get()
        assert machine is not None, "mark this test with pytest.mark.virtual"
        self.machine = machine
        self.venue = venue
        self.printed = ""
        """What the last `start` printed."""
        self._folder = folder
        self._flags = flags
        self._numbers = itertools.count(1)
        self._running: list[VirtualSwarm] = []

    def settings(self, **flags: object) -> Settings:
        return load_settings(**{**self._flags, **flags})

    async def start(self, **flags: object) -> VirtualSwarm:
        """Start a new session, named `session-N`, and wait until it can trade. `flags` override the account's."""
        return await self.attach(await self._new_session(flags))

    async def create(self, **flags: object) -> Session:
        """Create a session as `start` does, but let its swarm never come up."""
        with mock.patch("core.commands.launch.start.start_swarm"):
            return await self._new_session(flags)

    async def repeat(self, *, fresh: bool = False, **flags: object) -> VirtualSwarm:
        """Start as a command without `--session` does, which resumes the bot's session if nothing has changed."""
        return await self.attach((await self.command(flags, fresh=fresh)).session)

    async def _new_session(self, flags: Mapping[str, object]) -> Session:
        directory = self._folder / f"session-{next(self._numbers)}"
        await self.command(flags, directory)
        return Session(directory.resolve())

    async def command(
        self, flags: Mapping[str, object], directory: Path | None = None, *, fresh: bool = False
    ) -> StartedSwarm:
        """Start a swarm as `tradetui run` does, without waiting for it."""
        output = io.StringIO()
        console = Console(file=output, width=1_000)
        settings = self.settings(**flags)
        try:
            return await asyncio.to_thread(start_bot, settings, directory, console, owned=True, live=False, fresh=fresh)
        finally:
            self.printed = output.getvalue()

    async def resume(self, session: Session) -> VirtualSwarm:
        start_swarm(session.settings(), owned=True, session=session)
        return await self.attach(session)

    async def attach(self, session: Session) -> VirtualSwarm:
        swarm = VirtualSwarm(session, SwarmClient(session, owns_swarm=True, keep_cycles=20_000), self.machine)
        self._running.append(swarm)
        await swarm.client.connect()

        def is_ready() -> bool:
            snapshot = swarm.snapshot()
            return snapshot.leader is not None and snapshot.venue == "connected"

        await until(is_ready, what=lambda: f"a leader and the venue, after {swarm.events()}")
        return swarm

    async def trade_bars(self, swarm: VirtualSwarm, count: int = 1) -> None:
        """Leap to the close of each of the next bars, and wait until the log has the end of its orders."""

        def is_booked() -> bool:
            results = swarm.snapshot().results
            return results is not None and results.step >= swarm.client.cycles[-1].step and not results.orders_open

        for _ in range(count):
            swarm.skip_to_close()
            await swarm.cycles(1)
            await until(is_booked, what="the end of every order")

    async def stop(self, swarm: VirtualSwarm) -> None:
        """Stop a swarm as `tradetui stop` or an orderly reboot does."""
        self._running.remove(swarm)
        await swarm.client.close()
        await stop_session(swarm.session)

    async def crash(self, swarm: VirtualSwarm) -> None:
        """Kill all processes of a swarm at once."""
        for pid in swarm.pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        await self.stop(swarm)

    async def close(self) -> None:
        for swarm in list(self._running):
            await self.crash(swarm)

    async def request(self, method: str, **parameters: object):
        """Send a signed request of Binance's WebSocket API with the account's key, and return its result."""
        async with ExchangeLook(self.settings(), ()) as exchange:
            return await exchange._client.ask(method, parameters)

    async def balance(self, asset: str) -> Decimal:
        rows = [row for row in (await self.request("account.status"))["balances"] if row["asset"] == asset]
        return sum((Decimal(row["free"]) + Decimal(row["locked"]) for row in rows), Decimal(0))

    async def trade_by_hand(self, symbol: str, amount: Decimal | int) -> None:
        """Buy `amount` at the market price, or sell if it is negative."""
        side = "BUY" if amount > 0 else "SELL"
        await self.request("order.place", symbol=symbol, side=side, type="MARKET", quantity=str(abs(amount)))


def trial_results(results: Iterable[TrialResult]) -> contextlib.AbstractContextManager[object]:
    """Within the block, each trial of a strategy starts no process, and has the next of `results`."""
    return mock.patch(
        "core.commands.launch.preflight.Trial", return_value=mock.Mock(finish=mock.Mock(side_effect=results))
    )


def overlaps_allowed() -> contextlib.AbstractContextManager[object]:
    """Within the block, a second swarm may start on a symbol, as in release 0.7, whose sessions are still stored."""
    return mock.patch("core.commands.swarm.starting.refuse_shared_account")


@contextlib.asynccontextmanager
async def virtual_account(
    folder: Path, prices: Path, *exchange_arguments: str, step: str = "1h", **flags: object
) -> AsyncIterator[VirtualAccount]:
    """Run an exchange on the file from `write_prices`. `flags` are the settings of every session, such as `market`.

    TRADETUI_HOME must be a folder of the test. Swarms that still run at the end are killed. A start skips the trial
    of the strategy, which would need a real process.
    """
    arguments = ("--bar", step, "--data", str(prices), "--from", str(HISTORY_BARS), *exchange_arguments)
    async with running_exchange(folder / "exchange", *arguments) as (venue, address):
        common = {
            "step": step,
            "market_address": f"http://{address}",
            "venue_address": f"ws://{address}",
            "venue_keys": str(venue.settings.keys_file),
            "toggles": "optimised",
            "pattern_count": 50,
        }
        account = VirtualAccount(folder, venue, common | flags)
        try:
            with trial_results(itertools.repeat(TrialResult())):
                yield account
        finally:
            await account.close()
