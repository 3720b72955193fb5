"""The monitor shows which gateway is active, and `f` kills that one."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.records import GatewayRow
from tests.support.tui.pilot import EACH_SIZE, drive, settle

GATEWAYS = (GatewayRow(100, "gateway", "standby", 0), GatewayRow(101, "gateway-1", "active", 2))


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_the_active_gateway_is_shown_and_can_be_killed(size: tuple[int, int]) -> None:
    killed: list[int] = []

    async def kill(member: int) -> str:
        killed.append(member)
        return "killed"

    async def body(app, client, pilot) -> None:
        snapshot = replace(client.snapshot(), gateways=GATEWAYS)
        client.snapshot, client.kill_node = lambda: snapshot, kill
        assert "gateway-1 active" in await settle(app, pilot)
        await pilot.press("f")
        assert "kill the active gateway (gateway-1)" in await settle(app, pilot)
        await pilot.press("g")
        await settle(app, pilot)

    drive(size, body)
    assert killed == [101]
