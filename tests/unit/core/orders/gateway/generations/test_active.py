"""A successor sends no decision of its predecessor, and each fill reaches the log once, whatever the journal holds."""

from __future__ import annotations

import asyncio
import shutil
from dataclasses import replace
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import numpy as np
import pytest

from core.exchanges.connectors.connector import Balances, Settlement, VenueTrade, VenueUpdate
from core.exchanges.connectors.settings import GatewaySettings
from core.model.messages import OrderKind, unpack
from core.model.proposals import Side
from core.model.records import OrderState
from core.model.rules import NEWEST_RULES
from core.model.state.deadlines import Deadlines
from core.model.state.entries import REPORT_DTYPE, ReportBatch, encode_reports
from core.model.state.signed_changes import TradingState
from core.model.toggles import Consensus, Serialization
from core.orders.gateway.context import SwarmLink
from core.orders.gateway.generations.active import ActiveGateway
from core.orders.gateway.generations.journals import open_journal
from core.orders.gateway.storage.rows import JOURNAL_NAME
from core.session.store import GATEWAY_ID
from net.messages import Committed, CommittedEntries, Mode
from net.wire.codec import encode
from net.wire.kinds import CodecKind
from tests.support.gateway.context import make_context, make_feed
from tests.support.gateway.fake_connector import FakeConnector
from tests.support.gateway.guard import byzantine, led, make_guard
from tests.support.gateway.kill_switch import FakeWire
from tests.support.state.generations import PRICE_TICKS, STANDBY_ID, Log, signer
from tests.support.state.machine import SPEC, encoded, judged, proposals
from tests.support.state.validity import content_is_valid

NOW_NS = 1_800_000_000 * 10**9
TRADES = (VenueTrade(7, 4, PRICE_TICKS, 0, NOW_NS), VenueTrade(8, 6, PRICE_TICKS, 0, NOW_NS))
CASH = Log().state.portfolio.cash
AFTER_TRADES = Balances(CASH - 10 * PRICE_TICKS, (10, 0))


class Appointed:
    """A newly appointed generation in `folder`."""

    def __init__(self, log: Log, folder: Path, mode: Mode = Mode.BFT) -> None:
        self.log, self.connector, self.wire = log, FakeConnector(), FakeWire()
        self.connector.shown_balances = Balances(CASH, (0, 0))
        self.events: list[str] = []
        settings = GatewaySettings(folder, synchronous="NORMAL")
        self.guard = make_guard(mode)
        self.feed = feed = make_feed(self.wire, SPEC)
        swarm = SwarmLink(GATEWAY_ID, signer(GATEWAY_ID), self.wire, log.state, SimpleNamespace(operators={}))
        parts = make_context(settings, SPEC, swarm, self.guard, feed, Deadlines(8_000, 1_000))
        handover = log.appoint()
        journal = open_journal(
            settings, handover, lambda severity, text: self.events.append(text), on_error=print, on_damaged=print
        )
        self.active = ActiveGateway(parts, Mock(), connector=self.connector, journal=journal, handover=handover)

    def execute(self, name: str) -> None:
        entry = self.log.state.open_decisions[name].committed.entry
        self.request(byzantine(entry.payload, index=entry.index))

    def request(self, committed: Committed) -> OrderState | None:
        """Request the entry's first order, and return its state; None if the request was refused."""
        name = self.guard.requests_at(committed, [0])[0].client_order_id
        proof = encode(CommittedEntries(1, 1, (committed,)), CodecKind.CAPNP)
        values = {"epoch": 1, "term": 4, "in_flight": 1, "part": 0, "positions": [0], "ids": [name], "proof": proof}
        self.active.desk.execute(0, values, 0)
        order = self.active.gateway.order(name)
        return None if order is None else order.state

    def hear(self, name: str, state: OrderState, trades: tuple[VenueTrade, ...]) -> None:
        lots = sum(trade.quantity_lots for trade in trades)
        self.active.gateway.ledger.absorb(VenueUpdate(name, 1, 0, state, lots, trades, "", NOW_NS))
        self.active.gateway.ledger.commit()

    def commit_reports(self) -> None:
        message = self.active.reports_message(self.log.state.last_report)
        batch = ReportBatch(np.frombuffer(message.records, REPORT_DTYPE), message.body, message.step)
        payload = encode_reports(batch, Serialization.CAPNP)
        assert content_is_valid(self.log.state, payload, signatures=True)
        assert self.log.apply(payload).problem == ""


def test_a_fill_after_the_end_of_its_order_reaches_the_log(tmp_path: Path) -> None:
    async def work() -> tuple[int, int]:
        log = Log()
        appointed, cash = Appointed(log, tmp_path), log.state.portfolio.cash
        await appointed.active.gateway.start()
        appointed.execute(name := log.buy(0))
        for trades in ((), TRADES[:1], TRADES[:1]):
            appointed.hear(name, OrderState.EXPIRED, trades)
        appointed.commit_reports()
        await appointed.active.gateway.stop()
        return log.state.portfolio.positions[0], cash - log.state.portfolio.cash

    assert asyncio.run(work()) == (4, 4 * PRICE_TICKS)


@pytest.mark.parametrize("unpriced", ["", "BNB"])
def test_estimated_commissions_cause_one_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, unpriced: str
) -> None:
    def paid_in_bnb(trade: VenueTrade) -> VenueTrade:
        lots = Decimal(trade.quantity_lots)
        return replace(trade, settlement=Settlement(lots, -lots * PRICE_TICKS, "BNB", Decimal(1), 3, False, unpriced))

    async def work() -> list[str]:
        log, events = Log(), list[str]()
        appointed = Appointed(log, tmp_path)
        monkeypatch.setattr(appointed.feed, "event", lambda severity, text: events.append(text))
        await appointed.active.gateway.start()
        appointed.execute(name := log.buy(0))
        appointed.hear(name, OrderState.FILLED, tuple(map(paid_in_bnb, TRADES)))
        await appointed.active.gateway.stop()
        return events

    assert sum("commissions in BNB are estimated" in text for text in asyncio.run(work())) == bool(unpriced)


@pytest.mark.slow
@pytest.mark.parametrize("journal", ["kept", "lost", "restored", "damaged"])
def test_a_half_logged_order_is_not_sent_again_and_is_booked_once(tmp_path: Path, journal: str) -> None:
    async def work() -> None:
        log, folder = Log(), tmp_path / "gateway"
        first = Appointed(log, folder)
        await first.active.gateway.start()
        shutil.copytree(folder, tmp_path / "backup")
        name = log.buy(0)
        first.execute(name)
        assert [each.client_order_id for each in first.connector.placed] == [name]
        first.hear(name, OrderState.PARTIALLY_FILLED, TRADES[:1])
        first.commit_reports()
        first.hear(name, OrderState.FILLED, TRADES)
        await first.active.close(0.0)

        if journal == "damaged":
            (folder / JOURNAL_NAME).write_bytes(b"\xff" * 8_192)
        elif journal != "kept":
            shutil.rmtree(folder)
        if journal == "restored":
            shutil.copytree(tmp_path / "backup", folder)
        second = Appointed(log, folder)
        second.connector.at_venue[name] = VenueUpdate(name, 1, 0, OrderState.FILLED, 10, TRADES, "", NOW_NS)
        second.connector.shown_balances = AFTER_TRADES
        await second.active.gateway.start()
        second.execute(name)
        refusal = second.wire.sent[-1][1]
        second.commit_reports()
        await second.active.close(0.0)

        assert (refusal.kind, second.connector.placed) == (OrderKind.REFUSED, [])
        assert "only gateway generation 1 may send" in unpack(refusal.body)["reason"]
        state = log.state
        assert (state.portfolio.positions.tolist(), state.results.turnover) == ([10, 0], 10 * PRICE_TICKS)
        assert (dict(state.open_decisions), state.generations.in_doubt, state.generations.counted) == ({}, {}, {})
        assert sum("moved to" in text for text in second.events) == (journal in ("restored", "damaged"))

    asyncio.run(work())


def test_the_orders_that_a_log_of_version_2_left_open_are_settled_after_its_upgrade(tmp_path: Path) -> None:
    """One was filled, and the log has only its first trade. The other never left. The journal is lost."""

    async def work() -> None:
        log = Log(rules=2)
        rows = proposals(0, (0, Side.BUY, 10, PRICE_TICKS), (1, Side.BUY, 10, PRICE_TICKS))
        name, _ = (each.client_order_id for each in log.apply(encoded(judged(log.state, rows))).accepted)
        log.apply(log.report(name, OrderState.PARTIALLY_FILLED, trade_id=7, lots=4))
        log.state.rules = NEWEST_RULES
        gateway = Appointed(log, tmp_path)
        gateway.connector.at_venue[name] = VenueUpdate(name, 1, 0, OrderState.FILLED, 10, TRADES, "", NOW_NS)
        gateway.connector.shown_balances = AFTER_TRADES
        await gateway.active.gateway.start()
        gateway.commit_reports()
        reports = gateway.active.gateway.reports_since(1)
        await gateway.active.close(0.0)
        assert gateway.connector.placed == []
        assert (log.state.portfolio.positions.tolist(), dict(log.state.open_decisions)) == ([10, 0], {})
        assert [each.last_quantity for each in reports if each.trade_id] == [0, 6]

    asyncio.run(work())


@pytest.mark.parametrize("moves", [0, 1, 2])
def test_a_crash_while_a_journal_is_set_aside_loses_no_part_of_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, moves: int
) -> None:
    log, settings = Log(), GatewaySettings(tmp_path, synchronous="NORMAL")

    def start() -> None:
        open_journal(settings, log.appoint(), lambda severity, text: None, on_error=print, on_damaged=print).close()

    start()
    (tmp_path / "archive").mkdir()
    before = (tmp_path / JOURNAL_NAME).read_bytes()
    log.appoint(STANDBY_ID)
    move, left = Path.replace, iter(range(moves))
    monkeypatch.setattr(Path, "replace", lambda path, target: (next(left), move(path, target)))
    with pytest.raises(StopIteration):
        start()
    monkeypatch.undo()
    start()
    (folder,) = tmp_path.glob("*-[0-9]")
    assert sorted(path.name for path in folder.iterdir()) == ["archive", JOURNAL_NAME, "reason.txt"]
    assert (folder / JOURNAL_NAME).read_bytes() == before


def test_a_copy_that_comes_first_is_the_only_order_and_the_original_is_closed(tmp_path: Path) -> None:
    async def work() -> None:
        log = Log()
        first = Appointed(log, tmp_path)
        await first.active.gateway.start()
        payload = log.decisions(0)
        (original,) = log.apply(payload).accepted
        log.apply(payload)
        assert first.request(byzantine(payload, index=3)) is OrderState.SUBMITTED
        first.execute(original.client_order_id)
        first.commit_reports()
        assert not log.state.open_decisions
        assert len(first.connector.placed) == 1
        await first.active.gateway.stop()

    asyncio.run(work())


@pytest.mark.parametrize(
    ("appointed_under", "mode", "index", "expected"),
    [
        (Consensus.BFT, Mode.BFT, 3, None),
        (Consensus.BFT, Mode.BFT, 5, None),
        (Consensus.RAFT, Mode.BFT, 5, OrderState.DENIED),
        (Consensus.RAFT, Mode.RAFT, 5, OrderState.SUBMITTED),
    ],
    ids=["before the appointment", "after it", "after a switch", "withdrawn"],
)
def test_only_a_raft_leader_may_have_a_step_of_the_previous_generation_decided_again(
    tmp_path: Path, appointed_under: Consensus, mode: Mode, index: int, expected: OrderState | None
) -> None:
    async def work() -> None:
        log = Log()
        log.state.toggles = replace(log.state.toggles, consensus=appointed_under)
        log.appoint()
        again = log.decisions(0, generation=2)
        log.apply(log.report(log.buy(0), OrderState.DENIED))
        second = Appointed(log, tmp_path, mode=mode)
        await second.active.gateway.start()
        certify = byzantine if mode is Mode.BFT else led
        assert second.request(certify(again, index=index)) is expected
        await second.active.gateway.stop()

    asyncio.run(work())


def test_in_raft_mode_a_step_gets_another_order_after_a_denial_but_not_after_one_was_sent(tmp_path: Path) -> None:
    async def work() -> None:
        log = Log()
        gateway = Appointed(log, tmp_path, mode=Mode.RAFT)
        await gateway.active.gateway.start()
        payload = log.decisions(0)
        gateway.guard.trading = TradingState.HALTED
        assert gateway.request(led(payload, index=2)) is OrderState.DENIED
        gateway.guard.trading = TradingState.ACTIVE
        assert gateway.request(led(payload, index=3)) is OrderState.SUBMITTED
        assert gateway.request(led(payload, index=4)) is OrderState.DENIED
        await gateway.active.gateway.stop()

    asyncio.run(work())
