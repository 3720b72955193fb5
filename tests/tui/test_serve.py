"""The page of `tradetui serve`, as an HTTP client gets it."""

from __future__ import annotations

import asyncio
import re

from aiohttp.test_utils import TestClient, TestServer
from rich.console import Console
from textual_serve.server import Server

from core.runtime.session import Session
from tui.serve import serve


def test_the_page_asks_no_other_host(tmp_path, monkeypatch):
    async def visit(server):
        async with TestClient(TestServer(await server._make_app())) as client:
            page = await (await client.get("/")).text()
            addresses = re.findall(r"""(?:href=|src=|url\()["']([^"']+)""", page)
            assert [each for each in addresses if not each.startswith(f"{server.public_url}/")] == []
            assert any(each.endswith(".ttf") for each in addresses)
            for each in addresses:
                assert (await client.head(each.removeprefix(server.public_url))).status == 200

    monkeypatch.setattr(Server, "serve", lambda server: asyncio.run(visit(server)))
    serve(Session(tmp_path), "127.0.0.1", 8000, control=False, console=Console())
