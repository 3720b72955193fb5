"""The HTTP and WebSocket server of `tradetui serve`. Each page has a monitor process of its own."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
import shlex
import sys
from pathlib import Path
from string import Template
from typing import Final

from aiohttp import WSCloseCode, hdrs, web
from aiohttp.typedefs import Handler
from textual_serve.app_service import AppService
from textual_serve.server import Server, to_int

from core.session.process.module_command import module_command
from core.session.store import OBSERVERS, OPERATORS, Session
from net.storage.files import take_lock
from tui.web.access import Access

READ_ONLY_PAGES_MAX: Final = OBSERVERS - 1
"""Limit on read-only pages; one observer identity is reserved for the recorder."""
CONTROL_PAGES_MAX: Final = OPERATORS - 1
"""Limit on pages with control; one operator identity is reserved for `tradetui kill`."""
MESSAGE_BYTES_MAX: Final = 64 * 1024
RELOAD_WAIT_S: Final = 0.5
"""How long a page waits for a free slot: on reload it can connect just before its old monitor has ended."""

_DRIVER: Final = "tui.web.driver:PageDriver"
_PROTOCOL: Final = "tradetui"
_TOKEN_PROTOCOL: Final = "token."
_TOKEN_HEADER: Final = "Tradetui-Token"
"""`Authorization` is left to the log-in of a reverse proxy."""
_READ_ONLY_NOTICE: Final = "Read-only: tradetui serve was started without --control."
_POLICY: Final = "default-src 'self'; style-src 'self' 'unsafe-inline'; base-uri 'none'; frame-ancestors 'none'"
_HEADERS: Final = {
    "Content-Security-Policy": _POLICY,
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}
COLUMNS_MAX: Final = 1_000
ROWS_MAX: Final = 300
"""A monitor's memory grows with the size that the page reports, so larger sizes are clamped."""
EXIT_TIMEOUT_S: Final = 60.0
"""How long a monitor with control may take to restore the toggles of an experiment, or to stop the swarm."""


class MonitorProcess(AppService):
    """textual-serve's process, with a bounded screen size and an exit that can be awaited."""

    async def start(self, width: int, height: int) -> None:
        await super().start(*_clamped(width, height))

    async def set_terminal_size(self, width: int, height: int) -> None:
        await super().set_terminal_size(*_clamped(width, height))

    async def on_data(self, payload: bytes) -> None:
        with contextlib.suppress(ConnectionError):  # keep reading: a full pipe would block the process's exit
            await super().on_data(payload)

    async def wait(self) -> int:
        """Return the exit code once the process has ended and its output has been forwarded."""
        assert self._process is not None
        if self._task is not None:
            await asyncio.wait([self._task])
        return await self._process.wait()

    async def end(self, timeout_s: float) -> None:
        """Ask the process to quit, and kill it after `timeout_s`."""
        if self._process is None:
            return
        try:
            async with asyncio.timeout(timeout_s):
                await self.send_meta({"type": "quit"})
                await self.wait()
        except TimeoutError:
            with contextlib.suppress(ProcessLookupError):
                self._process.kill()
            await self._process.wait()


def _clamped(width: int, height: int) -> tuple[int, int]:
    return max(1, min(int(width), COLUMNS_MAX)), max(1, min(int(height), ROWS_MAX))


class MonitorServer(Server):
    """textual-serve's server, with access checks, a limit on pages, and a page that loads nothing from other hosts."""

    def __init__(self, session: Session, host: str, port: int, access: Access) -> None:
        command = module_command("tui.cli.commands", "attach", "--session", str(session.directory))
        super().__init__(shlex.join(command), host=host, port=port, title="tradetui", public_url=".")
        self._session = session
        self._access = access
        self._page = Template(Path(__file__).with_name("page.html").read_text(encoding="utf-8"))
        self._pages: dict[web.WebSocketResponse, asyncio.Task[None]] = {}
        """The task that runs each open page's monitor. A page counts towards the limit until its process has ended."""

    def initialize_logging(self) -> None:
        """Turn off textual-serve's logging of URLs and of local variables in tracebacks: both can contain the token."""
        logging.basicConfig(level=logging.WARNING, format="%(message)s")
        logging.getLogger("aiohttp.access").disabled = True

    async def on_startup(self, app: web.Application) -> None:
        """Omit textual-serve's banner, whose URL has no token."""

    async def on_shutdown(self, app: web.Application) -> None:
        await asyncio.gather(*(_close(page, "tradetui serve was stopped.") for page in self._pages))
        await asyncio.gather(*self._pages.values())

    async def _make_app(self) -> web.Application:
        app = web.Application(middlewares=[self._check_access])
        app.add_routes(
            [
                web.get("/", self._index),
                web.get("/notice", self._notice),
                web.get("/ws", self.handle_websocket),
                web.static("/static", self.statics_path),
            ]
        )
        app.on_response_prepare.append(_add_headers)
        app.on_shutdown.append(self.on_shutdown)
        return app

    @web.middleware
    async def _check_access(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if refusal := self._access.refusal(request.headers.get(hdrs.HOST, ""), request.headers.get(hdrs.ORIGIN)):
            return web.Response(status=403, text=f"{refusal}\n")
        if refusal := self._access.token_refusal(_token(request)):
            if request.path == "/":  # The empty page sends the token from the URL's fragment, or from before a reload.
                return self._empty_page(request, status=403)
            return web.Response(status=403, text=f"{refusal}\n")
        return await handler(request)

    async def _index(self, request: web.Request) -> web.Response:
        return self._empty_page(request, status=200)

    async def _notice(self, request: web.Request) -> web.Response:
        return web.Response(text="" if self._access.control else _READ_ONLY_NOTICE)

    def _empty_page(self, request: web.Request, status: int) -> web.Response:
        """Return the page that loads the terminal and opens its socket. It holds nothing of the session."""
        nonce = secrets.token_urlsafe()
        page = self._page.substitute(font_size=to_int(request.query.get("fontsize", "16"), 16), nonce=nonce)
        policy = f"{_POLICY}; script-src 'nonce-{nonce}'"
        headers = {"Content-Security-Policy": policy, "Cache-Control": "no-store"}
        return web.Response(status=status, text=page, content_type="text/html", headers=headers)

    async def handle_websocket(self, request: web.Request) -> web.WebSocketResponse:
        page = web.WebSocketResponse(heartbeat=15, protocols=[_PROTOCOL], max_msg_size=MESSAGE_BYTES_MAX)
        # A refusal is sent over the socket: browsers hide the response to a failed handshake from the page.
        await page.prepare(request)
        if self._lack_of_room():
            await asyncio.sleep(RELOAD_WAIT_S)
        if refusal := self._lack_of_room():
            await _close(page, refusal, WSCloseCode.TRY_AGAIN_LATER)
            return page
        width, height = to_int(request.query.get("width", ""), 80), to_int(request.query.get("height", ""), 24)
        monitor = asyncio.create_task(self._run_monitor(page, width, height))
        self._pages[page] = monitor
        monitor.add_done_callback(lambda _: self._pages.pop(page))
        await asyncio.shield(monitor)  # a cancelled request must not leave its process behind
        return page

    def _lack_of_room(self) -> str:
        """Return an error message if no more browser pages may open, else an empty string."""
        read_only = not self._access.control
        kind, limit = ("read-only pages", READ_ONLY_PAGES_MAX) if read_only else ("control pages", CONTROL_PAGES_MAX)
        if len(self._pages) >= limit:
            return f"{limit} {kind} are already open, which is the limit. Close one and try again."
        role, count, reserved = ("observer", OBSERVERS, 0) if read_only else ("operator", OPERATORS, 1)
        taken = sum(_is_locked(self._session.directory / "keys" / f"{role}-{k}.lock") for k in range(count))
        if taken + reserved >= count:
            return f"The session has reached its limit of {role}s. Close another monitor or page and try again."
        return ""

    async def _run_monitor(self, page: web.WebSocketResponse, width: int, height: int) -> None:
        """Connect `page` to a new monitor until either ends."""
        read_only = not self._access.control
        monitor = MonitorProcess(
            f"export TEXTUAL_DRIVER={_DRIVER}; exec {self.command}{' --read-only' if read_only else ''}",
            write_bytes=page.send_bytes,
            write_str=page.send_str,
            close=lambda: asyncio.sleep(0),  # `_close_after` closes the page, with a reason
            download_manager=self.download_manager,
        )
        await monitor.start(width, height)
        closing = asyncio.create_task(self._close_after(monitor, page))
        try:
            with contextlib.suppress(ConnectionError):
                await self._process_messages(page, monitor)
        except (AssertionError, AttributeError, LookupError, OverflowError, RecursionError, TypeError, ValueError):
            await _close(page, "The page sent an invalid message.", WSCloseCode.UNSUPPORTED_DATA)
        finally:
            # A read-only monitor has nothing to restore, and a reloaded page needs its slot immediately.
            await monitor.end(0.0 if read_only else EXIT_TIMEOUT_S)
            await closing

    async def _close_after(self, monitor: MonitorProcess, page: web.WebSocketResponse) -> None:
        """Close the browser's WebSocket `page` when its monitor process exits. The browser gets only a generic message,
        because the monitor's error output may reveal settings."""
        code = await monitor.wait()
        sys.stdout.flush()  # textual-serve has written the error text there
        if code == 0:
            sentence = "The monitor was closed."
        elif self._session.running() is None and not self._session.is_remote():
            sentence = "The swarm is not running. Start it with tradetui attach on the server."
        else:
            sentence = "The monitor failed. The terminal of tradetui serve shows why."
        await _close(page, sentence)


def _token(request: web.Request) -> str:
    for protocol in map(str.strip, request.headers.get(hdrs.SEC_WEBSOCKET_PROTOCOL, "").split(",")):
        if protocol.startswith(_TOKEN_PROTOCOL):
            return protocol.removeprefix(_TOKEN_PROTOCOL)
    return request.headers.get(_TOKEN_HEADER) or request.query.get("token", "")


def _is_locked(path: Path) -> bool:
    """Return whether a process holds this identity's lock (see `core.observe.client.connection_keys`)."""
    try:
        with path.open("rb") as file:
            return not take_lock(file, shared=True)
    except OSError:
        return False


async def _close(page: web.WebSocketResponse, sentence: str, code: int = WSCloseCode.OK) -> None:
    """Close the socket; the page then shows `sentence`."""
    if not page.closed:
        with contextlib.suppress(ConnectionError):
            await page.send_json(["ended", sentence])
            await page.close(code=code, message=sentence.encode()[:123])


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    for name, value in _HEADERS.items():
        response.headers.setdefault(name, value)
