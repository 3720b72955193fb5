"""Runs one process of a swarm: `python -m core.commands.launch.process NAME SESSION [MEGABYTES]`.

A supervised process ends when its standard input closes, so none outlives the supervisor, however that ended.
One of them then sends the alert.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import signal
import sys
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Final, NoReturn, TextIO

import uvloop

from core.commands.launch.hangs import is_watched, send_heartbeats
from core.commands.launch.host import own_address
from core.commands.launch.supervisor import ENDED_BY, in_words, stop_when_closed
from core.exchanges.connectors.live_venue import needs_leave, refuse_without_leave
from core.model.errors import NewerFormatError
from core.model.market.errors import MarketDataError
from core.model.records import Severity
from core.model.text.plain_text import write_plain_errors
from core.session.hosts.admission import admitted, stop_when_displaced
from core.session.hosts.health import HEALTH
from core.session.hosts.own_keys import stored_listen_address
from core.session.hosts.service import STOP_SIGNAL
from core.session.hosts.systemd import EXIT_NEEDS_REPAIR, feed_watchdog, is_service, notify
from core.session.process.process_care import EXIT_STOPPED, collect_in_small_steps, end_at_once, tune_garbage_collection
from core.session.project.origin import enter_origin
from core.session.registry.index import register_or_warn
from core.session.settings import ConfigError
from core.session.settings.upgrade_mark import mark_upgraded
from core.session.store import GATEWAY_ID, Session, SessionError
from core.session.store.ending import record_end
from core.session.store.spares import keep_spares
from core.session.store.use import in_use
from core.strategy.user.process_exit import has_run_user_code, limited_exit
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from net.identity import IdentityError
from net.known_signatures import KNOWN_SIGNATURES
from net.storage.files import DamageError

Ready = Callable[[], None]

PERMIT_CHECK_S = 2.0
VENUE_POLL_S: Final = 0.5


def run_process(
    name: str,
    session: Session,
    *,
    owned: bool,
    listen: str | None = None,
    recording_mb_max: int | None = None,
    health: str | None = None,
) -> None:
    """Run the process `name`: `venue`, `gateway`, `gateway-K`, `recorder` or `node-K`.

    It stops on SIGTERM or SIGINT and, if `owned`, when standard input closes. On a host added with `tradetui join`, the
    names `node`, `gateway` and `recorder` mean that host's member with this role.

    `listen` is the address that the user requested; see `core.session.endpoints.listen_address`, which raises
    SessionError. `recording_mb_max` overrides the session's size limit for a recorder. `health` is the address of
    `/healthz` and `/readyz`.
    """
    write_plain_errors()
    if name != "recorder":
        FLIGHT_RECORDER.start()
    with in_use(session.directory), KNOWN_SIGNATURES.remembering():
        if name.startswith("gateway") and not owned:
            register_or_warn(session, name)
        if name.startswith("node"):
            mark_upgraded(session.settings_file, session.settings().rules)
            keep_spares(session)
            if warning := enter_origin(session.directory):
                session.add_event(Severity.WARNING, name, warning)
        uvloop.run(_run(name, session, owned, listen, recording_mb_max, health))


async def _run(
    name: str, session: Session, owned: bool, listen: str | None, recording_mb_max: int | None, health: str | None
) -> None:
    output = sys.stdout  # Later, a strategy's thread redirects `sys.stdout` whenever it runs.
    ready = functools.partial(_ready, output)
    stopping = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopping.set)
    orphaned = asyncio.Event()
    if owned:
        stop_when_closed(loop, functools.partial(_set_all, orphaned, stopping))
        listen = listen or own_address(session, name)
    listen = listen or stored_listen_address(session, name)
    watchdog = asyncio.create_task(feed_watchdog())
    heartbeats = asyncio.create_task(send_heartbeats(output)) if owned and is_watched(name) else None
    collector = asyncio.create_task(collect_in_small_steps())
    permit = asyncio.create_task(_stop_without_permit(name, session, stopping))
    try:
        async with _stoppable(name, session, stopping, owned=owned), HEALTH.served(health):
            member = await _member_name(name, session, stopping)
            if member is not None:
                body = _body(name if name == "recorder" else member, listen, owned, recording_mb_max)
                await _while_member(body(session, stopping, ready), session, member, listen, stopping)
        if permit.done():
            permit.result()
    except Exception as error:
        # systemd gives up a member that needs repair, and no supervisor could report that.
        if name == "recorder" or (is_service() and needs_repair(error)):
            from core.observe.recorder.notify.last_word import report_failure

            await report_failure(session, name, str(error))
        raise
    finally:
        watchdog.cancel()
        if heartbeats is not None:
            heartbeats.cancel()
        collector.cancel()
        permit.cancel()
        if orphaned.is_set():
            from core.observe.recorder.notify.last_word import report_end

            await report_end(session, "its supervisor died", is_orphan=True)


def _set_all(*events: asyncio.Event) -> None:
    for event in events:
        event.set()


@contextlib.asynccontextmanager
async def _stoppable(name: str, session: Session, stopping: asyncio.Event, *, owned: bool) -> AsyncIterator[None]:
    """Let an operator on another host stop this process: set `stopping`, and exit with `EXIT_STOPPED` after the block.

    A supervised process stops its supervisor instead, which would otherwise restart it. Operators cannot reach the
    embedded venue, so the gateway writes a file that makes the venue stop.
    """
    ordered = asyncio.Event()
    order_file = session.directory / "venue" / "stop"

    def obey() -> None:
        if owned and (supervisor := session.running()) is not None:
            record_end(session)
            os.kill(supervisor.supervisor_pid, signal.SIGTERM)
        else:
            ordered.set()
            stopping.set()

    async def wait_for_file() -> None:
        while not order_file.exists():
            await asyncio.sleep(VENUE_POLL_S)
        obey()

    asyncio.get_running_loop().add_signal_handler(STOP_SIGNAL, obey)
    waiting = None
    if name == "venue" and not owned:
        order_file.unlink(missing_ok=True)
        waiting = asyncio.create_task(wait_for_file())
    try:
        yield
    finally:
        if waiting is not None:
            waiting.cancel()
    if ordered.is_set():
        if name.startswith("gateway"):
            with contextlib.suppress(OSError):  # there is no embedded venue here
                order_file.touch()
        raise SystemExit(EXIT_STOPPED)


async def _member_name(name: str, session: Session, stopping: asyncio.Event) -> str | None:
    """Resolve a role such as `node` to this host's member name, if the host was added with `tradetui join`.

    Wait until an operator admits the member, and return None if stopped first. Other names are returned unchanged.
    """
    if not session.is_joined or name not in ("node", "gateway", "recorder"):
        return name

    for source in session.strategies() if name == "node" else ():
        if source.file is not None and not source.file.exists():  # If this node led, the swarm would trade nothing.
            raise SessionError(
                f"{source.file} is missing; restore it: `tradetui invite | ssh HOST tradetui join - --project DIR`"
            )

    def waiting(text: str) -> None:
        print(text, file=sys.stderr, flush=True)
        session.add_event(Severity.INFO, name, text)
        _ready(sys.stdout)  # `tradetui start` must return, because the operator's next command may be the admission.

    return await admitted(session, name, stopping, waiting)


async def _while_member(
    work: Awaitable[None], session: Session, name: str, listen: str | None, stopping: asyncio.Event
) -> None:
    """Await `work`, and set `stopping` to end it if the member `name` is revoked or moved to another address.

    Raises SessionError after a revocation, and ConnectionError after a move.
    """
    if name == "venue":
        await work
        return
    displaced = asyncio.create_task(stop_when_displaced(session, name, listen, stopping))
    try:
        await work
    finally:
        displaced.cancel()
    if displaced.done():
        displaced.result()


async def _stop_without_permit(name: str, session: Session, stopping: asyncio.Event) -> None:
    """Stop a gateway whose permission for live trading is revoked while it runs, and raise SessionError."""
    if not name.startswith("gateway") or not needs_leave(settings := session.settings()):
        return
    was_confirmed = session.live_file.exists()
    while not was_confirmed:
        await asyncio.sleep(PERMIT_CHECK_S)
        try:
            await asyncio.to_thread(refuse_without_leave, session, settings)
        except SessionError:
            stopping.set()
            raise


def is_damage(error: BaseException) -> bool:
    """Return whether `error` or its cause reports damaged stored data."""
    return isinstance(error, DamageError) or (error.__cause__ is not None and is_damage(error.__cause__))


def needs_repair(error: BaseException) -> bool:
    """Return whether a process that ended with `error` would fail in the same way at every restart."""
    lasting = (ConfigError, IdentityError, MarketDataError, NewerFormatError, SessionError)
    return is_damage(error) or isinstance(error, lasting)


def _ready(output: TextIO) -> None:
    tune_garbage_collection()
    print("ready", file=output, flush=True)
    notify("READY=1")


def _body(
    name: str, listen: str | None, owned: bool, recording_mb_max: int | None
) -> Callable[[Session, asyncio.Event, Ready], Awaitable[None]]:
    if name == "venue":
        from core.exchanges.local.process import run_venue_process

        return run_venue_process
    if name.startswith("gateway"):
        from core.orders.gateway.process import run_gateway_process

        gateway_id = GATEWAY_ID + int(name.partition("-")[2] or 0)
        return functools.partial(run_gateway_process, listen=listen, gateway_id=gateway_id)
    if name == "recorder":
        from core.observe.recorder.process import run_recorder_process

        return functools.partial(run_recorder_process, mb_max=recording_mb_max)
    from core.node.node import run_node_process

    node = int(name.removeprefix("node-"))

    async def run(session: Session, stopping: asyncio.Event, ready: Ready) -> None:
        await run_node_process(node, session, stopping, ready, listen, compiles=not owned)

    return run


def run_supervised(name: str, directory: Path, recording_mb_max: int | None = None) -> None:
    """Call `run_process`, and report a fatal exception to the supervisor and in the log."""
    output = sys.stdout  # A strategy may still be running, and redirecting it, when the exception arrives.
    try:
        run_process(name, Session(directory), owned=True, recording_mb_max=recording_mb_max)
    except Exception as error:
        print(f"{ENDED_BY.decode()}{in_words(error)}", file=output, flush=True)
        is_refused = isinstance(error, SessionError) and Session(directory).is_joined  # for example, a revoked key
        if is_refused or is_damage(error):
            traceback.print_exc()
            sys.exit(EXIT_NEEDS_REPAIR)
        raise


def run_and_exit(name: str, directory: Path, recording_mb_max: int | None = None) -> NoReturn:
    """Call `run_supervised`, and exit. Python's shutdown is skipped unless the process has run the user's code."""
    with limited_exit(functools.partial(Session(directory).add_event, Severity.WARNING, name)):
        run_supervised(name, directory, recording_mb_max)
    if not has_run_user_code():
        end_at_once()
    sys.stdout = sys.stderr  # What the user's exit handlers print belongs in the log.
    sys.exit(0)


if __name__ == "__main__":
    run_and_exit(sys.argv[1], Path(sys.argv[2]), int(sys.argv[3]) if len(sys.argv) > 3 else None)
