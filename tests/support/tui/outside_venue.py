"""The invented session at an outside venue. As a program, it shows the monitor and writes the changes to a file."""

from __future__ import annotations

import json
import sys
from dataclasses import replace
from pathlib import Path

from core.model.records import GatewayRow, SwarmSnapshot
from core.session.store import GATEWAY_ID
from tests.support.tui.fixtures import FakeClient, FakeSession
from tui.app import MonitorApp

CHANGING = (
    "press", "set_toggles", "take_control", "give_up_control", "kill_node", "set_fault", "set_condition",
    "change_trading", "close_positions", "export_profile", "export_pair",
)  # fmt: skip


class OutsideClient(FakeClient):
    """Lists every request that would change the swarm in `changes`."""

    def __init__(self) -> None:
        super().__init__(FakeSession(cycles=12))
        self.session.press("b")
        self.session.advance(12)
        self.changes: list[str] = []
        for name in CHANGING:
            setattr(self, name, self._listed(name))

    def _listed(self, name: str):
        async def request(*arguments):
            self.changes.append(name)
            return await getattr(FakeClient, name)(self, *arguments)

        return request

    def snapshot(self) -> SwarmSnapshot:
        gateway = GatewayRow(GATEWAY_ID, "gateway", "active", 1)
        return replace(super().snapshot(), settings={"venue_address": "ws://127.0.0.1:9"}, gateways=(gateway,))


def outside_monitor(tick_s: float = 0.0) -> tuple[MonitorApp, OutsideClient]:
    client = OutsideClient()
    return MonitorApp(client, clock_ns=lambda: client.session.now_ns, tick_s=tick_s), client


if __name__ == "__main__":
    app, outside = outside_monitor(tick_s=0.25)
    stop = app.run()
    Path(sys.argv[1]).write_text(json.dumps([stop, outside.changes, outside.pressed]), encoding="utf-8")
