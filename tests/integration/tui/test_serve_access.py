"""Who can read and control a served monitor: a real swarm and Chromium, directly and behind nginx with TLS.

`TRADETUI_SCREENSHOTS=FOLDER` keeps pictures of the pages.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import os
import re
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import psutil
import pytest

from tests.released.ports import free_port
from tests.support.processes.browser import CHROMIUM, Page, answers, browser_page, start
from tests.support.processes.swarm import RunningSwarm, running_swarm
from tests.support.waiting import until

pytestmark = [
    pytest.mark.swarm,
    pytest.mark.timeout(300),
    pytest.mark.skipif(CHROMIUM is None, reason="no Chromium on this machine"),
]
NGINX = shutil.which("nginx", path=f"{os.environ.get('PATH', '')}:/usr/sbin")
BROWSER_FLAGS = ("--ignore-certificate-errors",)
DRAWN = "document.body.classList.contains('-first-byte')"
NOTICE = "document.getElementById('notice').textContent"
MESSAGE = "document.getElementById('message').innerText"
NGINX_CONFIG = """
daemon off; master_process off; pid nginx.pid; error_log error.log;
events {}
http {
  access_log access.log;
  client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
  server {
    listen 127.0.0.1:PUBLIC ssl;
    ssl_certificate cert.pem; ssl_certificate_key key.pem;
    proxy_http_version 1.1;
    location /tradetui/ {
      proxy_pass http://127.0.0.1:PRIVATE/;
      proxy_set_header Host $http_host;
      proxy_set_header Upgrade $http_upgrade;
      proxy_set_header Connection upgrade;
    }
    location / {
      proxy_pass http://127.0.0.1:PRIVATE;
      proxy_set_header Upgrade $http_upgrade;
      proxy_set_header Connection upgrade;
    }
  }
}
"""


@contextlib.contextmanager
def ended(process: subprocess.Popen[bytes]) -> Iterator[subprocess.Popen[bytes]]:
    with process:
        try:
            yield process
        finally:
            process.terminate()


@contextlib.asynccontextmanager
async def serving(swarm: RunningSwarm, port: int, log: Path, *flags: str) -> AsyncIterator[psutil.Process]:
    command = [
        sys.executable,
        "-m",
        "tui.cli.commands",
        "serve",
        str(swarm.session.directory),
        "--port",
        str(port),
        *flags,
    ]
    with log.open("wb") as out, ended(start(command, out)) as server:
        await until(lambda: "token=" in log.read_text(encoding="utf-8"), 60, "the URL")
        await until(lambda: answers(log.read_text(encoding="utf-8").split()[0]), 60, "the server")
        yield psutil.Process(server.pid)
        monitors = psutil.Process(server.pid).children()
    assert [monitor for monitor in monitors if monitor.is_running()] == []


async def becomes_true(page: Page, expression: str) -> None:
    async with asyncio.timeout(60):
        while not await page.evaluate(expression):
            await asyncio.sleep(0.2)


async def visit(page: Page, url: str, condition: str) -> None:
    await page.evaluate("window.isOld = true")
    await page.ask("Page.navigate", url=url)
    await becomes_true(page, f"!window.isOld && document.readyState == 'complete' && {condition}")


async def press(page: Page, key: str) -> None:
    await page.evaluate("document.querySelector('textarea').focus()")
    await page.ask("Input.insertText", text=key)


async def keep_picture(page: Page, name: str) -> None:
    if folder := os.environ.get("TRADETUI_SCREENSHOTS"):
        await asyncio.sleep(3.0)
        picture = await page.ask("Page.captureScreenshot", format="png")
        Path(folder, f"{name}.png").write_bytes(base64.b64decode(picture["data"]))


async def toggles_batching(page: Page, swarm: RunningSwarm) -> None:
    await until(lambda: swarm.snapshot().in_control, 60, "the page takes control")
    before = swarm.snapshot().toggles.batching
    await press(page, "b")
    await until(lambda: swarm.snapshot().toggles.batching != before, 60, "the key reaches the swarm")


async def foreign_page_gets_nothing(page: Page, url: str, folder: Path) -> None:
    """Even with the token."""
    port = free_port()
    folder.mkdir()
    with ended(start([sys.executable, "-m", "http.server", "-b", "127.0.0.1", "-d", str(folder), str(port)])):
        await until(lambda: answers(f"http://127.0.0.1:{port}"), 60, "the other site")
        await visit(page, f"http://127.0.0.1:{port}", "true")
        socket = url.replace("http:", "ws:").replace("/?", "/ws?")
        opening = f"const s = new WebSocket('{socket}'); s.onopen = () => r('open'); s.onerror = () => r('refused')"
        assert await page.evaluate(f"new Promise(r => {{ {opening} }})") == "refused"
        assert await page.evaluate(f"fetch('{url}').then(() => 'read', () => 'refused')") == "refused"
        framing = f"const f = document.createElement('iframe'); f.src = '{url}'; f.onload = r; document.body.append(f)"
        await page.ask("Log.enable")
        await page.evaluate(f"new Promise(r => {{ {framing} }}).then(() => true)")
        await page.listen_for("frame-ancestors")


def test_only_the_printed_url_shows_and_controls_the_swarm(tmp_path: Path) -> None:
    port, log = free_port(), tmp_path / "serve.log"

    async def run() -> None:
        async with (
            running_swarm(tmp_path, toggles="optimised", pace="2/s") as swarm,
            browser_page(tmp_path / "browser", "1400,900", *BROWSER_FLAGS) as page,
            serving(swarm, port, log, "--control") as server,
        ):
            (url,) = re.findall(r"http://\S+", log.read_text(encoding="utf-8"))
            plain, _, token = url.partition("?token=")
            await visit(page, url.replace("127.0.0.1", "rebound.test"), "document.body.innerText.includes('--proxy')")
            assert server.children() == []

            await visit(page, plain, f"{MESSAGE}.includes('opened without the token')")
            await keep_picture(page, "no-token")
            await visit(page, f"{plain}?token=earlier", f"{MESSAGE}.includes('The token is wrong')")
            assert server.children() == []

            await visit(page, url, DRAWN)
            assert await page.evaluate("location.href + document.cookie") == plain
            await toggles_batching(page, swarm)
            await keep_picture(page, "control")
            await press(page, "S")
            await keep_picture(page, "settings")
            await visit(page, plain, DRAWN)
            assert await page.evaluate(NOTICE) == "", "a reload keeps control"

            await foreign_page_gets_nothing(page, url, tmp_path / "site")
        assert log.read_text(encoding="utf-8").count(token) == 1
        assert "Traceback" not in log.read_text(encoding="utf-8")

    asyncio.run(run())


@pytest.mark.skipif(NGINX is None or not shutil.which("openssl"), reason="no nginx or openssl on this machine")
def test_a_listed_proxy_works_with_tls_and_an_unlisted_one_is_explained(tmp_path: Path) -> None:
    private, public, log = free_port(), free_port(), tmp_path / "serve.log"
    config = NGINX_CONFIG.replace("PUBLIC", str(public)).replace("PRIVATE", str(private))
    (tmp_path / "nginx.conf").write_text(config, encoding="utf-8")
    certify = "openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=monitor.test"
    subprocess.run(certify.split(), cwd=tmp_path, check=True, capture_output=True)

    async def run() -> None:
        async with (
            running_swarm(tmp_path, toggles="optimised", pace="2/s") as swarm,
            browser_page(tmp_path / "browser", "1400,900", *BROWSER_FLAGS) as page,
            serving(swarm, private, log, "--control", "--proxy", f"https://monitor.test:{public}"),
        ):
            (url,) = re.findall(r"https://\S+", log.read_text(encoding="utf-8"))
            await visit(page, url.replace("/#", "/tradetui/#"), DRAWN)
            await toggles_batching(page, swarm)
            await visit(page, url, DRAWN)
            assert await page.evaluate(NOTICE) == ""
            other = f"https://other.test:{public}"
            await visit(page, url.replace("monitor.test", "other.test"), f"{MESSAGE}.endsWith('--proxy {other}')")
            await keep_picture(page, "unlisted-proxy")
            await visit(page, f"{other}/tradetui/", "document.body.innerText.includes('the name other.test')")
            assert url.partition("token=")[2] not in (tmp_path / "access.log").read_text(encoding="utf-8")

    with ended(start([str(NGINX), "-p", str(tmp_path), "-c", "nginx.conf", "-e", "error.log"])):
        asyncio.run(run())
