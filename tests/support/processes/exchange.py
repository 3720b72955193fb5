"""`tradetui exchange` as a separate process, and its own record of orders and trades."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from core.exchanges.local.events import VenueEvent
from core.exchanges.local.journal import journal_path, read_events


@dataclass(frozen=True)
class ExchangeProcess:
    folder: Path
    address: str

    @property
    def keys_file(self) -> Path:
        return self.folder / "exchange-key.json"

    def events(self) -> list[VenueEvent]:
        (directory,) = self.folder.glob("tradetui-exchange-*")
        return list(read_events(journal_path(directory)))

    async def inject(self, *fault: str) -> None:
        environment = os.environ | {"TRADETUI_HOME": str(self.folder)}
        port = self.address.rpartition(":")[2]
        command = [Path(sys.executable).with_name("tradetui"), "exchange", "inject", "--port", port, *fault]
        await asyncio.to_thread(subprocess.run, command, env=environment, check=True)


@asynccontextmanager
async def exchange_process(folder: Path, *arguments: str) -> AsyncIterator[ExchangeProcess]:
    """Run an exchange on loopback that keeps its files in `folder`."""
    folder.mkdir()
    environment = os.environ | {"TMPDIR": str(folder), "TRADETUI_HOME": str(folder), "PYTHONUNBUFFERED": "1"}
    process = await asyncio.create_subprocess_exec(
        Path(sys.executable).with_name("tradetui"), "exchange", *arguments, stdout=subprocess.PIPE, env=environment
    )
    try:
        assert process.stdout is not None
        found = re.search(r"http://([^/]+)", (await process.stdout.readline()).decode())
        assert found is not None, "the exchange did not start"
        yield ExchangeProcess(folder, f"ws://{found[1]}")
    finally:
        if process.returncode is None:
            process.terminate()
        await process.communicate()
