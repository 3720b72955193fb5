"""The gateway process takes what the wire brings: malformed messages are shown, and the next one is served."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from core.exchanges.connectors.binance.connection import MISSED_HEARTBEATS_MAX
from core.model.messages import Control, OrderKind, application, unpack
from core.model.records import VenueState
from core.model.rules import NEWEST_RULES
from core.model.state.entries import encode_appointment
from core.model.state.generations import NONCE_BYTES, sign_candidacy
from core.model.state.handover import decode_handover, encode_handover
from core.model.state.order_messages import VenueStatus
from core.orders.gateway.generations import failover
from core.orders.gateway.process import GatewayProcess, _gateway_settings
from core.session.genesis import genesis_state
from core.session.settings import load_settings
from core.session.store import GATEWAY_ID, OPERATOR_ID, create_session
from net.messages import Application, Channel
from tests.support.state.machine import committed

NODE = 0


def active_process(folder: Path) -> GatewayProcess:
    """Return a new session's gateway, just after its first appointment."""
    session = create_session(load_settings(), folder / "session")
    body = GatewayProcess(session)
    state = genesis_state(session.settings(), body._failover._context.spec, session.roster_chain().first)
    candidacy = sign_candidacy(GATEWAY_ID, bytes(NONCE_BYTES), 0, body._swarm.sign)
    assert not state.apply(committed(1, encode_appointment(candidacy))).problem
    body._failover._begin(decode_handover(encode_handover(state, 1)))
    return body


def test_malformed_messages_are_shown_and_raise_nothing(tmp_path: Path) -> None:
    async def work() -> None:
        body = active_process(tmp_path)
        messages = [
            (NODE, Application(Channel.ORDER, OrderKind.EXECUTE, 0, 0, 0, b"", b"\xc1")),
            (NODE, application(Channel.ORDER, OrderKind.REPORTS_SINCE, {})),
            (NODE, application(Channel.ORDER, OrderKind.REPORTS_SINCE, {"sequence": 2**64 - 1})),
            (NODE, application(Channel.ORDER, OrderKind.TRADING, {"proof": None})),
            (NODE, application(Channel.ORDER, OrderKind.TRADING, {"proof": b"junk"})),
            (NODE, application(Channel.ORDER, OrderKind.MEMBERS, {"epoch": "x", "membership": b""})),
            (NODE, application(Channel.ORDER, OrderKind.PREPARE, [1])),
            (NODE, application(Channel.ORDER, OrderKind.EXECUTE, None)),
        ]
        for number, (sender, message) in enumerate(messages, 1):
            body._on_message(sender, message)
            assert len(body._feed._events) == number, message
        body._on_message(OPERATOR_ID, application(Channel.CONTROL, Control.TRADING, {"change": 5}))
        await body._failover.close(0.0)

    asyncio.run(work())


def test_the_nodes_hear_of_a_generation_before_its_venue_is_connected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def work() -> None:
        body = active_process(tmp_path)
        active, sent = body._failover.active, dict[int, Application]()
        assert active is not None
        monkeypatch.setattr(active.gateway, "start", AsyncMock())
        monkeypatch.setattr(body._endpoint, "send", sent.__setitem__)
        await body._failover._connect(active)
        assert {node: unpack(each.body)["state"] for node, each in sent.items()} == dict.fromkeys(range(4), "unknown")
        await body._failover.close(0.0)

    asyncio.run(work())


def test_a_gateway_with_a_full_disk_leaves_the_job_to_the_other_until_it_has_room(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def work() -> None:
        body, sent = active_process(tmp_path), []
        monkeypatch.setattr(body._endpoint, "send", lambda node, message: sent.append(message))
        monkeypatch.setattr(failover, "is_full", lambda folder: True)
        body._failover._check_disk()
        assert body._failover.active is not None, "the only gateway stays"

        body._swarm.signers.has_standby = True
        for node in range(4):
            body._failover._candidate.hear(node, 1, b"", wanted=True)
        body._failover._check_disk()
        await body._failover._ending
        assert sent == [VenueStatus(VenueState.UNKNOWN, 0, NEWEST_RULES).message()] * 4

        monkeypatch.setattr(failover, "is_full", lambda folder: False)
        body._failover._check_disk()
        assert [each.kind for each in sent[4:]] == [OrderKind.CANDIDACY] * 4
        await body._failover.close(0.0)

    asyncio.run(work())


@pytest.mark.slow
@pytest.mark.parametrize(("jump_s", "reconnects"), [(0, False), (3, True), (-3_600, True)])
def test_a_jump_of_the_clock_makes_the_gateway_reconnect(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, jump_s: int, reconnects: bool
) -> None:
    async def work() -> None:
        body, time_ns = active_process(tmp_path), time.time_ns
        monkeypatch.setattr(time, "time_ns", lambda: time_ns() + jump_s * 10**9)
        reasons = []
        monkeypatch.setattr(body._failover.active.gateway, "reconnect_soon", reasons.append)
        body._failover._check_clock()
        assert bool(reasons) is reconnects
        assert body._failover.active is not None
        await body._failover.close(0.0)

    asyncio.run(work())


def test_an_outside_binance_that_falls_silent_or_returns_is_noticed_within_seconds(tmp_path: Path) -> None:
    chosen = _gateway_settings(load_settings(venue_address="ws://127.0.0.1:9000"), tmp_path)
    assert (MISSED_HEARTBEATS_MAX * chosen.heartbeat_ms, chosen.backoff_max_ms) == (3_000, 3_000)
