"""Starts a swarm, and stops it once standard input closes.

Comparisons also run this file in other releases, so it must use only what every release from 1.0 on provides.
"""

from __future__ import annotations

import asyncio
import json
import sys
from pathlib import Path
from typing import Any

from core.commands.launch.start import start_swarm
from core.session.settings import load_settings
from core.session.store import Session, create_session


async def run_swarm(directory: Path, values: dict[str, Any] | None) -> None:
    """Run the session in `directory` until standard input closes, and print `started` once it is launched.

    Unless `values` is None, the session is first created with these settings.
    """
    if values is None:
        session = Session(directory)
        settings = session.settings()
    else:
        settings = load_settings(**values)
        session = create_session(settings, directory)
    started = start_swarm(settings, owned=True, session=session)
    try:
        print("started", flush=True)
        await asyncio.to_thread(sys.stdin.read)
    finally:
        # Also after Ctrl-C: the benchmark removes the swarm's folder as soon as this process has exited.
        await started.stop()


if __name__ == "__main__":
    asyncio.run(run_swarm(Path(sys.argv[1]), json.loads(sys.argv[2])))
