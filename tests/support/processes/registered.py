"""Sessions on an account, and idle processes with the command lines of a swarm."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from core.model.market.spec import Instruments
from core.session.settings import Settings
from core.session.store import Session, create_session
from net.storage.files import PRIVATE, replace_file


def account_settings(folder: Path, key: str = "first-key") -> Settings:
    """Return settings for an outside venue that is never dialled."""
    keys = folder / f"{key}.json"
    replace_file(keys, json.dumps({"api_key": key, "secret": "the-secret"}).encode(), mode=PRIVATE)
    return Settings(venue_address="ws://127.0.0.1:9", venue_keys=str(keys))


def stored_session(settings: Settings, directory: Path, symbols: tuple[str, ...] = ("AAA/USDT",)) -> Session:
    return create_session(settings, directory, Instruments(symbols, 0.01, 1.0))


@contextlib.contextmanager
def idle_process(*words: object, is_leader: bool = False, **environment: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a process whose command line ends with `words`. With `is_leader` it leads a session, like a supervisor."""
    with subprocess.Popen(
        [sys.executable, "-Sc", "print(flush=True); input()", *map(str, words)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        start_new_session=is_leader,
        env=os.environ | environment,
    ) as process:
        try:
            process.stdout.readline()
            yield process
        finally:
            process.kill()


def idle_member(directory: Path, **environment: str) -> contextlib.AbstractContextManager[subprocess.Popen[bytes]]:
    return idle_process("-m", "core.commands.launch.process", "gateway", directory, **environment)
