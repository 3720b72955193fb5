"""Operators whose clocks are set back, or differ: nobody is locked out, and gateway and swarm say the same."""

from __future__ import annotations

import asyncio
from dataclasses import fields, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from core.exchanges.connectors.connector import receive_window_over
from core.model.messages import Control, GatewayReport, Telemetry, node_report, report_message
from core.model.state.entries import decode
from core.model.state.signed_changes import TradingChange, TradingState, decode_trading
from core.node.operators import OperatorCommands
from core.observe.client.client import SwarmClient
from core.observe.client.dates import SwarmDates
from core.observe.client.pushes import SwarmNews
from core.orders.gateway.in_force import TradingGate
from core.session.settings import load_settings, write_settings
from core.session.store import GATEWAY_ID, OPERATOR_ID, Session
from net.identity import Identity
from tests.support.gateway.guard import byzantine
from tests.support.sessions.node_reports import report
from tests.support.state.machine import committed
from tests.support.state.trading import ACTIVE, HALTED, OPERATOR, TRADING_KEYS, state_with_operator

NOON_NS = 1_800_000_000_000_000_000
HOUR_NS = 3_600_000_000_000


class Swarm:
    """A leader's state and a gateway, whose clocks show `now_ns`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.state = state_with_operator()
        self.gate = TradingGate(TRADING_KEYS, GATEWAY_ID, folder / "trading")
        self.now_ns = NOON_NS
        self.has_leader = True
        parts: dict[str, Any] = dict.fromkeys(field.name for field in fields(OperatorCommands))
        leader = SimpleNamespace(leads=True)
        self.commands = OperatorCommands(**parts | {"state": self.state, "leader": leader, "agreement": self})

    async def commit(self, payload: bytes) -> None:
        self.state.apply(committed(self.state.applied_index + 1, payload))
        change = decode(payload)
        assert isinstance(change, TradingChange)
        if change == self.state.trading_change:
            self.gate.committed(byzantine(payload))

    async def ask(self, peer: int, kind: Control, values: dict[str, Any], timeout_s: float = 1.0) -> Any:
        if peer == GATEWAY_ID:
            self.gate.hear(decode_trading(values["change"]))
            return {"text": f"the gateway is {self.gate.state}", "orders_sent": 0}
        return await self.commands.commit_trading(values["change"]) if self.has_leader else "no leader"

    def monitor(self, monkeypatch: pytest.MonkeyPatch) -> SwarmClient:
        """One that has just been started, and has heard everybody."""
        client = SwarmClient(Session(self.folder), owns_swarm=False)
        client._identity = Identity(OPERATOR_ID, OPERATOR)
        client._news.dates = SwarmDates(wall_clock_ns=lambda: self.now_ns)
        monkeypatch.setattr(client, "_ask", self.ask)
        monkeypatch.setattr(client, "ask_leader", lambda *request: self.ask(0, *request))
        for node in range(4):
            told = report(node, told_ns=self.now_ns, signed_ns=self.state.signed_ns)
            client._news.hear(node, Telemetry.STATUS, told)
        gateway = GatewayReport(1, "connected", 0, 0, 0, (), signed_ns=self.gate.pressed_ns)
        client._news.hear(GATEWAY_ID, Telemetry.GATEWAY, report_message(gateway).body)
        return client

    def press(self, state: TradingState, monkeypatch: pytest.MonkeyPatch) -> None:
        answer = asyncio.run(self.monitor(monkeypatch).change_trading(state, "a test"))
        if self.has_leader:
            assert answer.swarm == f"committed: trading is {state}"
            assert self.gate.state is self.state.trading is state


@pytest.fixture
def swarm(tmp_path: Path) -> Swarm:
    write_settings(load_settings(), Session(tmp_path).settings_file)
    return Swarm(tmp_path)


def test_a_clock_set_back_locks_no_operator_out(swarm: Swarm, monkeypatch: pytest.MonkeyPatch) -> None:
    swarm.press(HALTED, monkeypatch)
    swarm.now_ns -= HOUR_NS
    for state in (ACTIVE, HALTED, ACTIVE):
        swarm.press(state, monkeypatch)


def test_a_halt_that_only_the_gateway_heard_is_ended_all_the_same(
    swarm: Swarm, monkeypatch: pytest.MonkeyPatch
) -> None:
    swarm.has_leader = False
    monkeypatch.setattr("core.observe.client.client.PRESS_AGAIN_S", 0.0)
    swarm.press(HALTED, monkeypatch)
    assert swarm.gate.state is HALTED
    assert swarm.state.trading is ACTIVE
    swarm.has_leader, swarm.now_ns = True, swarm.now_ns - HOUR_NS
    swarm.press(ACTIVE, monkeypatch)


def test_a_halt_that_another_change_overtook_is_signed_again(swarm: Swarm, monkeypatch: pytest.MonkeyPatch) -> None:
    async def work() -> None:
        slow = swarm.monitor(monkeypatch)
        asked, ask = [], slow._ask_leader_until_taken

        async def overtaken(kind: Control, values: dict[str, Any]) -> Any:
            asked.append(values)
            if len(asked) == 1:  # another operator was first, with a later date
                swarm.state.trading_pressed_ns = 2 * NOON_NS
                answer = await ask(kind, values)
                slow._news.hear(0, Telemetry.STATUS, report(0, signed_ns=2 * NOON_NS))
                slow._news.hear(1, Telemetry.STATUS, report(1, signed_ns=2 * NOON_NS))
                return answer
            return await ask(kind, values)

        monkeypatch.setattr(slow, "_ask_leader_until_taken", overtaken)
        answer = await slow.change_trading(HALTED, "a test")
        assert answer.swarm == "committed: trading is halted"
        assert len(asked) == 2

    asyncio.run(work())


def test_a_delayed_halt_does_not_undo_the_same_monitors_resume(swarm: Swarm, monkeypatch: pytest.MonkeyPatch) -> None:
    client = swarm.monitor(monkeypatch)
    ask = client._ask_leader_until_taken

    async def resume_first(kind: Control, values: dict[str, Any]) -> Any:
        monkeypatch.setattr(client, "_ask_leader_until_taken", ask)
        await client.change_trading(ACTIVE, "a test")
        return await ask(kind, values)

    monkeypatch.setattr(client, "_ask_leader_until_taken", resume_first)
    answer = asyncio.run(client.change_trading(HALTED, "a test"))
    assert answer.swarm == "superseded by a newer change: trading is active"
    assert swarm.gate.state is swarm.state.trading is ACTIVE


def test_one_node_cannot_push_the_dates_ahead(swarm: Swarm) -> None:
    dates = SwarmDates(lambda: 0.0, lambda: NOON_NS)
    assert dates.for_change(200) == NOON_NS
    dates.hear(3, node_report(report(3, told_ns=9 * NOON_NS, signed_ns=8 * NOON_NS, claimed_ns=8 * NOON_NS)))
    assert dates.for_change(200) == NOON_NS + 1, "nor while nobody else was heard"
    for node in range(3):
        dates.hear(node, node_report(report(node, told_ns=NOON_NS + node, signed_ns=NOON_NS + 500, claimed_ns=NOON_NS)))
    assert NOON_NS + 500 < dates.for_change(200) < NOON_NS + 1_000
    assert dates.for_claim(200) < NOON_NS + 1_000


def test_a_node_that_speaks_for_others_cannot_either() -> None:
    news = SwarmNews(keep_cycles=1)
    for named in range(4):
        news.hear(3, Telemetry.STATUS, report(named, told_ns=9 * NOON_NS, signed_ns=8 * NOON_NS))
    assert not news.dates.are_known()
    assert news.dates.for_change(200) < 8 * NOON_NS


def test_a_node_that_makes_voters_up_keeps_no_date_unknown() -> None:
    dates = SwarmDates(lambda: 0.0, lambda: NOON_NS)
    for node in range(4):
        told = node_report(report(node, told_ns=NOON_NS, signed_ns=NOON_NS + HOUR_NS))
        replica = told.status.replica
        if node == 3 and replica is not None:
            replica = replace(replica, voters=tuple(range(64)))
            told = replace(told, status=replace(told.status, replica=replica))
        dates.hear(node, told)
    assert dates.are_known()
    assert dates.for_change(200) > NOON_NS + HOUR_NS


def test_two_who_sign_at_the_same_moment_get_different_dates() -> None:
    given = set()
    for operator in (200, 201):
        dates = SwarmDates(lambda: 0.0, lambda: NOON_NS)
        for node in range(4):
            dates.hear(node, node_report(report(node, told_ns=NOON_NS, signed_ns=NOON_NS + HOUR_NS)))
        given.add(dates.for_change(operator))
    assert len(given) == 2


def test_a_request_is_over_though_the_venues_clock_was_set_back(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s, slept = [0.0], []

    async def sleep(seconds: float) -> None:
        slept.append(seconds)
        now_s[0] += seconds

    async def venue_ms() -> int:
        return int(now_s[0] * 1e3) - 3_600_000

    monkeypatch.setattr("core.exchanges.connectors.connector.time.monotonic", lambda: now_s[0])
    monkeypatch.setattr("core.exchanges.connectors.connector.asyncio.sleep", sleep)
    asyncio.run(receive_window_over(venue_ms, 0, 5_000))
    assert 5.0 < sum(slept) < 7.0
