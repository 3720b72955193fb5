"""Runs one process of a swarm: `python -m core.launch.process NAME SESSION [MEGABYTES]`.

A supervised process ends when its standard input closes, so none outlives the supervisor, however that ended.
"""

from __future__ import annotations

import asyncio
import functools
import signal
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

import uvloop

from core.launch.supervisor import ENDED_BY, in_words, stop_when_closed
from core.runtime.plain_text import write_plain_errors
from core.runtime.process_care import end_at_once, tune_garbage_collection
from core.runtime.session import GATEWAY_ID, Session
from core.runtime.session_use import in_use

Ready = Callable[[], None]


def run_process(
    name: str, session: Session, *, owned: bool, listen: str | None = None, recording_mb_max: int | None = None
) -> None:
    """Run `venue`, `gateway`, `gateway-K`, `recorder` or `node-K` until SIGTERM (or SIGINT, or, when owned, until
    standard input closes).

    `listen` is what the user asked for; see `core.runtime.endpoints.listen_address`, which raises SessionError. A
    recorder keeps to `recording_mb_max` where it is given, else to the session's.
    """
    write_plain_errors()
    with in_use(session.directory):
        uvloop.run(_run(name, session, owned, listen, recording_mb_max))


async def _run(name: str, session: Session, owned: bool, listen: str | None, recording_mb_max: int | None) -> None:
    stopping = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopping.set)
    if owned:
        stop_when_closed(loop, stopping.set)
    await _body(name, listen, owned, recording_mb_max)(session, stopping, _ready)


def _ready() -> None:
    tune_garbage_collection()
    print("ready", flush=True)


def _body(
    name: str, listen: str | None, owned: bool, recording_mb_max: int | None
) -> Callable[[Session, asyncio.Event, Ready], Awaitable[None]]:
    if name == "venue":
        from core.venue.process import run_venue_process

        return run_venue_process
    if name.startswith("gateway"):
        from core.gateway.process import run_gateway_process

        gateway_id = GATEWAY_ID + int(name.partition("-")[2] or 0)
        return functools.partial(run_gateway_process, listen=listen, gateway_id=gateway_id)
    if name == "recorder":
        from core.client.recorder import run_recorder_process

        return functools.partial(run_recorder_process, mb_max=recording_mb_max)
    from core.node.node import run_node_process

    node = int(name.removeprefix("node-"))

    async def run(session: Session, stopping: asyncio.Event, ready: Ready) -> None:
        await run_node_process(node, session, stopping, ready, listen, compiles=not owned)

    return run


def run_supervised(name: str, directory: Path, recording_mb_max: int | None = None) -> None:
    """Call `run_process`, and report a fatal exception to the supervisor and in the log."""
    try:
        run_process(name, Session(directory), owned=True, recording_mb_max=recording_mb_max)
    except Exception as error:
        print(f"{ENDED_BY.decode()}{in_words(error)}", flush=True)
        raise


if __name__ == "__main__":
    run_supervised(sys.argv[1], Path(sys.argv[2]), int(sys.argv[3]) if len(sys.argv) > 3 else None)
    end_at_once()
