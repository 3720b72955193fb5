"""Unpacks and resumes the sessions that releases wrote (`tests/released/resumable/`)."""

from __future__ import annotations

import asyncio
import hashlib
import io
import json
import os
import tarfile
import time
import zlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import repeat
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit

from rich.console import Console

from core.observe.client.client import SwarmClient
from core.session.store import Session, stop_session
from core.strategy.trial.check import TrialResult
from tests.released.write_resumable import EXCHANGE_ARGUMENTS, FOLDER, ORIGIN
from tests.support.venue.exchange_session import running_exchange
from tests.support.virtual.account import VirtualAccount, trial_results
from tests.support.virtual.stand_ins import RUNNING_MACHINE
from tests.support.virtual.swarm import VirtualSwarm
from tui.cli.commands import build_parser

DOWNTIME_S = 600
"""The time between the last write of a stored session and the date at which a test finds it."""


def unpack(name: str, folder: Path) -> Session:
    """Unpack an archive such as `0.7-stop`, as if its session had been created in `folder / "session"`.

    For a live session, TRADETUI_HOME must be `folder / "home"`.
    """
    folder = folder.resolve()
    with tarfile.open(FOLDER / f"{name}.tar.xz") as archive:
        archive.extractall(folder, filter="data")
    origin = (folder / ORIGIN).read_bytes()
    session = Session(folder / "session")
    directories = [file.parent for file in folder.glob(f"*/{session.settings_file.name}")]
    files = [file for each in directories for file in (Session(each).settings_file, *each.glob("*.json"))]
    for file in (*files, *folder.glob("home/registry/*.json")):
        file.write_bytes(file.read_bytes().replace(origin, os.fsencode(folder)))
    for entry in list(folder.glob("home/registry/*.json")):
        directory = json.loads(entry.read_bytes())["directory"]
        entry.rename(entry.with_stem(hashlib.sha256(os.fsencode(directory)).hexdigest()[:32]))
    for each in directories:
        Session(each).mark_trusted()
    return session


def go_back_to(session: Session) -> None:
    """Set the virtual machine's date to shortly after a freshly unpacked session has ended."""
    machine = RUNNING_MACHINE.get()
    assert machine is not None, "mark this test with pytest.mark.virtual"
    ended_s = max(log.stat().st_mtime for log in session.directory.glob("node-*/log"))
    machine.suspend(int(ended_s) + DOWNTIME_S - time.time())


@asynccontextmanager
async def resumed(session: Session, output: io.StringIO | None = None) -> AsyncIterator[VirtualSwarm]:
    """Run `tradetui start` on the virtual machine, attach a client, and stop the swarm after the block."""
    machine = RUNNING_MACHINE.get()
    assert machine is not None, "mark this test with pytest.mark.virtual"
    arguments = build_parser().parse_args(["start", str(session.directory)])
    output = output or io.StringIO()
    client = SwarmClient(session, owns_swarm=False, keep_cycles=20_000)
    try:
        assert await asyncio.to_thread(arguments.run, arguments, Console(file=output)) == 0, output.getvalue()
        await client.connect()
        yield VirtualSwarm(session, client, machine)
    except AssertionError as failure:
        failure.add_note("\n".join(f"{event.source}: {event.text}" for event in client.snapshot().events[-15:]))
        raise
    finally:
        await client.close()
        await stop_session(session)


@asynccontextmanager
async def stored_account(name: str, folder: Path) -> AsyncIterator[tuple[VirtualAccount, Session]]:
    """Unpack a live session, and run the exchange as that session left it. New sessions get the same settings.

    TRADETUI_HOME must be `folder / "home"`.
    """
    session = unpack(name, folder)
    go_back_to(session)
    settings = session.settings()
    port = str(urlsplit(settings.venue_address).port)
    arguments = ("--port", port, "--data", str(folder / "prices.csv"), *EXCHANGE_ARGUMENTS)
    # The exchange derives the account's id from the path of its home.
    account_id = zlib.crc32((folder / ORIGIN).read_bytes() + b"/home")
    with mock.patch("core.commands.exchange.zlib", crc32=lambda _: account_id):
        async with running_exchange(folder / "exchange", *arguments) as (venue, _):
            names = ("market", "step", "market_address", "venue_address", "strategy", "toggles", "pattern_count")
            flags = {name: getattr(settings, name) for name in (*names, "existing_holdings")}
            account = VirtualAccount(folder, venue, flags | {"venue_keys": str(venue.settings.keys_file)})
            try:
                with trial_results(repeat(TrialResult())):
                    yield account, session
            finally:
                await account.close()
