"""The swarm screen shows where each member of a swarm on several hosts runs."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.records import GatewayRow
from tests.support.tui.pilot import EACH_SIZE, drive, settle
from tui.screens import KEY_OF_SCREEN

HOSTS = {f"node-{n}": f"10.77.0.{n + 1}:23100" for n in range(4)}
HOSTS |= {"gateway": "10.77.0.101:23100", "gateway-1": "10.77.0.102:23100"}
GATEWAYS = (GatewayRow(100, "gateway", "active", 1), GatewayRow(101, "gateway-1", "away", 0))


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_each_member_is_shown_with_its_host(size: tuple[int, int]) -> None:
    async def body(app, client, pilot) -> None:
        snapshot = client.snapshot
        client.snapshot = lambda: replace(snapshot(), hosts=HOSTS, gateways=GATEWAYS)
        await pilot.press(KEY_OF_SCREEN["swarm"], "tab")
        await settle(app, pilot)
        text = await settle(app, pilot)
        assert [host for host in HOSTS.values() if host not in text] == []
        assert "gateway-1 away at 10.77.0.102:23100" in text

    drive(size, body)
