"""`tradetui resolve` asks the active gateway, which need not be the first one."""

from __future__ import annotations

import argparse
import asyncio
from types import SimpleNamespace
from typing import Any, cast

from rich.console import Console

from core.commands.swarm.resolve import resolve_orders
from core.model.messages import GatewayReport
from core.model.resolution import OrderInDoubt
from core.observe.client.gateways import GatewayNews
from core.session.store import GATEWAY_ID
from tests.support.state.generations import STANDBY_ID

BOTH = (GATEWAY_ID, STANDBY_ID)


def test_the_command_waits_until_it_knows_which_gateway_is_active() -> None:
    news, asked = GatewayNews(), list[int]()
    news.known = BOTH

    async def orders_in_doubt() -> list[OrderInDoubt]:
        asked.append(news.active(BOTH))
        return []

    async def work() -> int:
        client = SimpleNamespace(
            snapshot=lambda: SimpleNamespace(gateways=news.rows(BOTH)), orders_in_doubt=orders_in_doubt
        )
        report = GatewayReport(1, "connected", 0, 0, 0, (), generation=2)
        asyncio.get_running_loop().call_soon(news.hear, STANDBY_ID, report)
        return await resolve_orders(cast(Any, client), argparse.Namespace(order="", all=False), Console(quiet=True))

    assert (asyncio.run(work()), asked) == (0, [STANDBY_ID])
