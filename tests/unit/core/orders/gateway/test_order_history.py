"""What became of an order: the gateway tells what it did, a node tells who thought what of the proposal."""

from __future__ import annotations

import asyncio
import hashlib
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest

from core.exchanges.connectors.connector import VenueTrade, VenueUpdate
from core.model.messages import Control, application, unpack
from core.model.orders import client_order_id
from core.model.orders.history import OrderHistory, PeerOpinion, denied_decisions
from core.model.proposals import Side, Veto
from core.model.records import OrderState
from core.node.reporting.decisions import DENIED_OF_A_STEP, DeniedDecisions, decision_of
from core.observe.client.link import SwarmLink
from core.observe.client.pushes import SwarmNews
from core.orders.gateway.order_history import OrderHistories
from core.orders.gateway.storage.rows import JOURNAL_NAME
from core.session.store import GATEWAY_ID, SessionError
from net.consensus.payload_batch import encode_payloads
from net.consensus.replica.history import History
from net.messages import Channel, EntryKind
from tests.support.gateway.guard import PARENT, byzantine, payload_of
from tests.support.gateway.order_desk import LEADER, STEP, Desk, run
from tests.support.state.machine import SPEC, batch, proposals
from tests.support.waiting import until

MONITOR = 300
PAYLOAD = payload_of((1, Side.HOLD, 0, 900), (0, Side.BUY, 10, 5_000), vetoes={1: Veto.PRICE_BAND})


async def asked(desk: Desk, journal: Path, order: object) -> dict[str, Any]:
    histories = OrderHistories(desk.wire, SPEC, desk.gateway.ledger, journal)
    desk.wire.sent.clear()
    histories.answer(MONITOR, application(Channel.CONTROL, Control.ORDER, {"order": order}, request_id=9))
    await until(lambda: any(peer == MONITOR for peer, _ in desk.wire.sent))
    await histories.close()
    (message,) = [message for peer, message in desk.wire.sent if peer == MONITOR]
    assert (message.kind, message.request_id) == (Control.REPLY, 9)
    values: dict[str, Any] = unpack(message.body)
    return values


def test_the_gateway_tells_each_change_of_an_order_with_its_time(tmp_path: Path) -> None:
    async def work(desk: Desk) -> None:
        values = desk.message(payload_of((0, Side.BUY, 10, 5_000)))
        (name,) = values["ids"]
        desk.desk.execute(LEADER, values, STEP)
        trades = (VenueTrade(7, 4, 4_990, 3, 1_000_000_000),)
        ended = VenueUpdate(name, 77, 0, OrderState.EXPIRED, 4, trades, "not filled at once", 2 * 10**9)
        desk.connector.answers[name](ended)
        found = OrderHistory.from_dict(await asked(desk, tmp_path / JOURNAL_NAME, name))
        assert (found.epoch, found.index, found.position, found.time_in_force) == (1, 1, 0, "IOC")
        assert 0 < found.received_ns <= found.sent_ns <= found.answered_ns
        filled, expired = found.changes
        assert (filled.state, filled.quantity, filled.price) == (OrderState.PARTIALLY_FILLED, 4.0, 49.9)
        assert (expired.state, expired.reason, expired.time_ns) == (OrderState.EXPIRED, "not filled at once", 2 * 10**9)
        for other in ("tt-unknown", 7, "no id'; --"):
            refused = await asked(desk, tmp_path / JOURNAL_NAME, other)
            assert refused == {"text": "no history: the gateway does not know this order", "refused": True}
        refused = await asked(desk, tmp_path / "gone", name)
        assert "the gateway's order journal cannot be read" in refused["text"]

    run(tmp_path, work)


def log_of(*entries: Any, limit: int = 100) -> History:
    history = History(PARENT, limit)
    for entry in entries:
        history.append(entry)
    return history


@pytest.mark.parametrize("batched", [False, True])
def test_a_node_tells_who_proposed_who_agreed_and_who_refused(batched: bool) -> None:
    other = payload_of((1, Side.SELL, 2, 900))
    entry = byzantine(encode_payloads([other, PAYLOAD]), kind=EntryKind.BATCH) if batched else byzantine(PAYLOAD)
    order = client_order_id(1, 1, 1, hashlib.sha256(PAYLOAD).digest())
    found = decision_of(log_of(entry), SPEC, order, 1, 1, 1)
    assert (found.proposer, found.agent, found.confidence) == (0, "momentum", 0.5)
    assert found.opinions == (PeerOpinion(1, "hold", 0.0, "price band"), PeerOpinion(2, "hold", 0.0, "price band"))
    with pytest.raises(ValueError, match="holds no decision for this order"):
        decision_of(log_of(entry), SPEC, order, 1, 1, 0)
    with pytest.raises(ValueError, match="from entry 1 on"):
        decision_of(log_of(entry), SPEC, order, 1, 2, 1)


def test_denied_decisions_are_kept_with_their_reason_and_few_of_each_step() -> None:
    denied = DeniedDecisions(SPEC)
    rows = proposals(7, (0, Side.BUY, 10, 5_000), (1, Side.SELL, 2, 900))
    denied.applied(batch(rows, {0: Veto.PRICE_BAND}), (Veto.PRICE_BAND, Veto.NONE))
    denied.applied(batch(rows), (Veto.NONE, Veto.EXPOSURE_LIMIT))
    denied.applied(batch(rows), (Veto.DUPLICATE, Veto.DUPLICATE))
    last, first = denied_decisions([asdict(each) for each in denied.latest_verified(None)])
    assert (last.instrument, last.side, last.quantity, last.limit_price, last.veto) == (
        "BBB", "sell", 2.0, 9.0, "exposure limit",
    )  # fmt: skip
    assert (first.step, first.instrument, first.veto) == (7, "AAA", "price band")
    assert [each.veto for each in first.decision.opinions] == ["price band", "price band"]
    assert not any(each.veto for each in last.decision.opinions)
    many = batch(proposals(8, *((at, Side.BUY, 1, 1) for at in range(DENIED_OF_A_STEP + 5))))
    denied.applied(many, [Veto.HALTED] * len(many.proposals))
    assert len(denied._kept) == 2 + DENIED_OF_A_STEP


@pytest.mark.parametrize("reply", [{"text": "unknown command 19"}, "node 2 gave no answer within 5 s"])
def test_without_the_decision_a_monitor_has_the_rest_and_the_reason(reply: object) -> None:
    gateway: dict[str, Any] = OrderHistory(1, 8, 5, "IOC", 1, 2, 3, ()).to_dict()

    class Link(SwarmLink):
        def __init__(self) -> None:
            self._news = SwarmNews()

        async def _ask(self, peer: int, kind: Control, values: dict[str, Any], timeout_s: float = 0.0) -> Any:
            assert (peer, kind, values) == (GATEWAY_ID, Control.ORDER, {"order": "x"})
            return gateway

        async def ask_leader(self, kind: Control, values: dict[str, Any], timeout_s: float = 0.0) -> Any:
            assert values == {"order": "x", "epoch": 1, "index": 8, "position": 5}
            return reply

    found = asyncio.run(Link().order_history("x"))
    assert found.decision is None
    assert found.decision_note == (reply if isinstance(reply, str) else "unknown command 19")
    gateway = {"text": "no history: the gateway does not know this order", "refused": True}
    with pytest.raises(SessionError, match="does not know"):
        asyncio.run(Link().order_history("x"))


def test_what_is_no_history_is_refused() -> None:
    with pytest.raises(ValueError, match="malformed order history"):
        OrderHistory.from_dict({"epoch": "one"})
