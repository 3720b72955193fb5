"""`tradetui serve` as an HTTP client sees it. A small script takes the place of each page's monitor."""

from __future__ import annotations

import asyncio
import io
import re
import shlex
import sys

import pytest
from aiohttp import WSMsgType, WSServerHandshakeError
from aiohttp.test_utils import TestClient, TestServer
from rich.console import Console
from textual_serve.server import Server

from core.observe.client.place import LocalPlace
from core.session.settings import ConfigError, load_settings
from core.session.settings.editing import write_changes
from core.session.store import create_session
from tests.support.sessions.running import session_that_runs
from tui.cli.commands import build_parser

MONITOR = """
import os, sys
print(os.getpid(), file=open(sys.argv[1], "a"), flush=True)
drawn = f"{'read-only' if '--read-only' in sys.argv else 'control'} {os.environ['COLUMNS']}".encode()
os.write(1, b"__GANGLION__\\nD" + len(drawn).to_bytes(4, "big") + drawn)
sys.exit(b"fail" in os.read(0, 100))
"""
SLOWLY_STARTING_APP = """
import threading, time
from textual.app import App

def start_and_lose_the_cpu(thread, start=threading.Thread.start):
    start(thread)
    time.sleep(0.2)

class SizeReporter(App):
    def on_ready(self):
        self._driver.write("ready")

    def on_key(self):
        self._driver.write(f"rows: {self.size.height}")

threading.Thread.start = start_and_lose_the_cpu
SizeReporter().run()
"""


class Served:
    """Runs `visit(client)` against `tradetui serve ARGUMENTS` of a session that seems to run."""

    def __init__(self, folder, monkeypatch):
        self.session = create_session(load_settings(), folder / "session")
        session_that_runs(self.session.directory, monkeypatch)
        self._monkeypatch = monkeypatch
        self._started = folder / "started"
        self._started.touch()
        self.monitor = [sys.executable, "-S", "-c", MONITOR, str(self._started)]

    def __call__(self, visit, *arguments):
        async def run(server):
            server.command = shlex.join(self.monitor)
            async with TestClient(TestServer(await server._make_app())) as client:
                await visit(client)

        self._monkeypatch.setattr(Server, "serve", lambda server: asyncio.run(run(server)))
        self.console = Console(file=io.StringIO(), width=40)
        parsed = build_parser().parse_args(["serve", str(self.session.directory), *arguments])
        parsed.run(parsed, self.console)

    @property
    def printed(self):
        return self.console.file.getvalue()

    @property
    def token(self):
        return re.search(r"token=(\S+)", self.printed)[1]

    @property
    def socket(self):
        return f"/ws?token={self.token}"

    @property
    def processes(self):
        return len(self._started.read_text(encoding="utf-8").split())


@pytest.fixture
def served(tmp_path, monkeypatch):
    return Served(tmp_path, monkeypatch)


async def shown(page):
    """Return the first thing that the monitor draws, or the sentence with which the server ends the page."""
    async for message in page:
        if message.type is WSMsgType.BINARY:
            return message.data.decode()
        if message.json()[0] == "ended":
            return message.json()[1]
    raise AssertionError("the socket closed without a sentence")


@pytest.mark.slow
def test_a_resize_during_the_start_of_the_monitor_is_kept(served):
    async def visit(client):
        page = await client.ws_connect(f"{served.socket}&width=80&height=26")
        await page.send_json(["resize", {"width": 80, "height": 24}])
        while await shown(page) != "ready":
            pass
        await page.send_json(["stdin", "x"])
        while not (drawn := await shown(page)).startswith("rows"):
            pass
        assert drawn == "rows: 24"

    served.monitor = [sys.executable, "-c", SLOWLY_STARTING_APP]
    served(visit)


@pytest.mark.parametrize(("flags", "is_read_only"), [([], True), (["--control"], False)])
def test_the_page_gets_its_notice_before_it_opens_a_terminal(served, flags, is_read_only):
    async def visit(client):
        notice = await (await client.get(f"/notice?token={served.token}")).text()
        assert notice.startswith("Read-only") == is_read_only
        assert (await client.get("/notice")).status == 403

    served(visit, *flags)


def test_the_page_asks_no_other_host(served):
    async def visit(client):
        page = await (await client.get(f"/?token={served.token}")).text()
        addresses = re.findall(r"""(?:href=|src=|url\(|load\()["']([^"']+)""", page)
        assert any(each.endswith(".ttf") for each in addresses)
        for each in addresses:
            assert each.startswith("./")
            assert (await client.head(each.removeprefix("."), headers={"Tradetui-Token": served.token})).status == 200

    served(visit)


@pytest.mark.slow
@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "https://other.example"},
        {"Origin": "http://127.0.0.1:1"},
        {"Host": "other.example", "Origin": "http://other.example"},
    ],
)
def test_a_foreign_origin_or_host_gets_403_on_every_route(served, headers):
    async def visit(client):
        for path in ("/", "/static/js/textual.js", "/download/key", "/missing"):
            response = await client.get(path, headers=headers)
            assert response.status == 403
            assert "--proxy" in await response.text()
        with pytest.raises(WSServerHandshakeError, match="403"):
            await client.ws_connect(f"/ws?token={served.token}", headers=headers)

    served(visit, "--control")
    assert served.processes == 0


def test_the_page_cannot_be_framed_cached_or_tracked_and_never_holds_the_token(served):
    async def visit(client):
        response = await client.get(f"/?token={served.token}")
        assert "frame-ancestors 'none'" in response.headers["Content-Security-Policy"]
        assert response.headers["Referrer-Policy"] == "no-referrer"
        assert response.headers["Cache-Control"] == "no-store"
        assert "Set-Cookie" not in response.headers
        assert served.token not in await response.text()

    served(visit, "--control")


@pytest.mark.slow
@pytest.mark.parametrize(("flags", "mode"), [([], "read-only"), (["--control"], "control")])
def test_every_route_needs_the_printed_token(served, flags, mode):
    async def visit(client):
        for query, why in (("", "without the token"), ("?token=", "without the token"), ("?token=é", "wrong")):
            assert (await client.get(f"/{query}")).status == 403
            for path in ("/static/js/textual.js", "/ws", "/missing"):
                response = await client.get(f"{path}{query}")
                assert response.status == 403
                assert why in await response.text()
            with pytest.raises(WSServerHandshakeError, match="403"):
                await client.ws_connect(f"/ws{query}")
        assert served.processes == 0
        assert f"http://127.0.0.1:8000/?token={served.token} " in served.printed, "on one line in a narrow terminal"
        assert await shown(await client.ws_connect(served.socket)) == f"{mode} 80"
        protocols = ["tradetui", f"token.{served.token}"]
        assert await shown(await client.ws_connect("/ws", protocols=protocols)) == f"{mode} 80"

    served(visit, *flags)
    first = served.token
    served(lambda client: asyncio.sleep(0), "--control")
    assert served.token != first


@pytest.mark.slow
@pytest.mark.parametrize(("flags", "mode"), [(["--control", "--no-token"], "control"), (["--no-token"], "read-only")])
def test_without_a_token_control_decides_alone(served, flags, mode):
    async def visit(client):
        assert await shown(await client.ws_connect("/ws")) == f"{mode} 80"

    served(visit, *flags)
    assert "token" not in served.printed


@pytest.mark.slow
def test_a_page_beyond_the_limit_gets_a_sentence_and_no_process(served):
    async def visit(client):
        pages = await asyncio.gather(*(client.ws_connect(served.socket) for _ in range(12)))
        texts = [await shown(page) for page in pages]
        assert served.processes == 7
        assert texts.count("7 read-only pages are already open, which is the limit. Close one and try again.") == 5
        await pages[texts.index("read-only 80")].close()
        assert await shown(await client.ws_connect(served.socket)) == "read-only 80"

    served(visit)


@pytest.mark.slow
@pytest.mark.parametrize(("read_only", "attached", "role"), [(True, 8, "observers"), (False, 7, "operators")])
def test_other_monitors_count_and_one_operator_is_left_for_the_kill_switch(served, read_only, attached, role):
    async def visit(client):
        places = [LocalPlace(served.session, read_only=read_only) for _ in range(attached)]
        for place in places:
            place.open()
        text = await shown(await client.ws_connect(served.socket))
        for place in places:
            place.close()
        assert f"limit of {role}" in text

    served(visit, *([] if read_only else ["--control"]))
    assert served.processes == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("message", "sentence"),
    [
        ('["stdin", "fail"]', "The monitor failed."),
        ('["stdin", "q"]', "The monitor was closed."),
        ('["resize", {}]', "The page sent an invalid message."),
        ("[", "The page sent an invalid message."),
    ],
)
def test_the_page_is_told_why_it_ended(served, message, sentence):
    async def visit(client):
        page = await client.ws_connect(f"{served.socket}&width=1000000")
        assert await shown(page) == "read-only 1000"
        await page.send_str(message)
        assert (await shown(page)).startswith(sentence)

    served(visit)


@pytest.mark.slow
def test_proxies_come_from_the_flag_then_the_environment_then_the_session(served, monkeypatch):
    def accepts(wanted):
        async def visit(client):
            for name in ("flag.test", "environment.test", "session.test"):
                response = await client.get(f"/?token={served.token}", headers={"Host": name})
                assert response.status == (200 if name == wanted else 403)

        return visit

    write_changes(served.session.settings_file, {"serve_proxies": "session.test"})
    served(accepts("session.test"))
    monkeypatch.setenv("TRADETUI_SERVE_PROXIES", "environment.test")
    served(accepts("environment.test"))
    served(accepts("flag.test"), "--control", "--proxy", "https://flag.test/")
    assert f"https://flag.test/#token={served.token}" in served.printed


@pytest.mark.slow
@pytest.mark.parametrize(("flag", "value"), [("--proxy", "*"), ("--proxy", "https://a.test/path"), ("--port", "70000")])
def test_invalid_arguments_are_named(served, flag, value):
    with pytest.raises(ConfigError, match=re.escape(value)):
        served(None, flag, value)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("host", "url", "warns"),
    [("::1", "http://[::1]:8000/?token=", False), ("0.0.0.0", "http://127.0.0.1:8000/?token=", True)],
)
def test_the_printed_url_can_be_opened(served, host, url, warns):
    served(lambda client: asyncio.sleep(0), "--host", host)
    assert served.printed.startswith(url)
    assert ("without encryption" in served.printed) == warns
