"""A stand-in on loopback for an exchange's REST API, which ccxt reaches with its own HTTP client.

Every URL of the ccxt object points to the stand-in, and a request to any other address fails before it is sent.
The order stream is not connected (`ccxt_offline.offline`).
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any
from unittest import mock

import ccxt.pro
from aiohttp import web

from core.exchanges.connectors.ccxt import connector as connector_module
from core.exchanges.connectors.ccxt.connector import CcxtConnector
from core.exchanges.connectors.ccxt.exchange import new_exchange
from core.exchanges.connectors.connector import Answer, VenueUpdate
from core.model.orders import OrderRequest
from tests.support.gateway.ccxt_offline import Heard, Offline, answer, offline, request

Response = tuple[int, Any]
"""An HTTP status and a JSON body."""


async def _no_script(path: str, body: str) -> Response | None:
    return None


@dataclass
class StandIn(Heard):
    """One exchange, a connector to it, and the connector's handler."""

    usual: Offline
    connector: CcxtConnector
    script: Callable[[str, str], Awaitable[Response | None]] = _no_script
    """Receives each request's path, and its body or else its query. If it returns None, `usual` responds."""
    updates: list[VenueUpdate] = field(default_factory=list)

    def updated(self, update: VenueUpdate) -> None:
        self.updates.append(update)

    async def place(self, order: OrderRequest) -> Answer:
        return await answer(lambda told: self.connector.place(self.connector.encode(order), told))

    async def respond(self, asked: web.BaseRequest) -> web.Response:
        body = await asked.text()
        scripted = await self.script(asked.path, body or asked.query_string)
        status, result = scripted or (200, await self.usual.fetch(str(asked.url), asked.method, None, body))
        return web.json_response(result, status=status)


def _redirected(urls: Any, origin: str) -> Any:
    if isinstance(urls, dict):
        return {name: _redirected(each, origin) for name, each in urls.items()}
    return re.sub(r"^\w+://[^/]+", origin, urls) if isinstance(urls, str) else urls


@asynccontextmanager
async def stand_in(name: str) -> AsyncIterator[StandIn]:
    """Serve the exchange `name`, and yield it with a connector that has not connected yet."""
    kind = getattr(ccxt.pro, name)
    real_fetch = kind.fetch
    with offline(name, request()) as (usual, make):
        made = StandIn(usual, make())
        handler = web.Server(made.respond)
        server = await asyncio.get_running_loop().create_server(handler, "127.0.0.1", 0)
        origin = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"

        def local_exchange(*arguments: Any) -> Any:
            exchange = new_exchange(*arguments)
            exchange.urls["api"] = _redirected(exchange.urls["api"], origin)
            return exchange

        async def fetch(exchange: Any, url: str, *rest: Any) -> Any:
            if not url.startswith(f"{origin}/"):
                raise SystemExit(f"{url} is not the stand-in")  # the connector would catch an Exception
            return await real_fetch(exchange, url, *rest)

        with (
            mock.patch.object(connector_module, "new_exchange", local_exchange),
            mock.patch.object(kind, "fetch", fetch),
        ):
            try:
                yield made
            finally:
                await made.connector.close()
                server.close()
                await handler.shutdown()
