"""Decisions at the gateway's desk: whatever is wrong with one, the leader hears of it and the others are served."""

from __future__ import annotations

import asyncio
import sqlite3
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from core.exchanges.connectors.connector import ConnectorError, Refusal, VenueUpdate
from core.model.messages import OrderKind
from core.model.proposals import Side
from core.model.records import OrderState as S
from core.model.records import Severity
from core.model.state.entries import LateOpinions, decode, encode_decisions, encode_late_opinions
from core.model.state.order_messages import Placed
from core.model.toggles import Serialization
from core.orders.gateway.journal import OrderJournal
from core.session.store import GATEWAY_ID
from net.consensus.membership import all_voters
from net.messages import Committed, CommittedEntries, Mode
from net.wire.codec import encode
from net.wire.kinds import CodecKind
from tests.support.gateway.guard import NODES, at_step, byzantine, led, payload_of, sendable
from tests.support.gateway.order_desk import LEADER, OTHER, PAYLOAD, STEP, Desk, run
from tests.support.state.generations import Log
from tests.support.state.machine import KEYS, batch, proposals
from tests.support.waiting import until

VOTERS = all_voters({node: KEYS[node].verify_key.encode() for node in NODES})


def test_a_decided_order_is_journalled_and_sent_once(tmp_path: Path) -> None:
    async def work(desk: Desk) -> None:
        values = desk.message(PAYLOAD)
        for _ in range(2):
            desk.desk.execute(LEADER, values, STEP)
            assert desk.answer() == (OrderKind.JOURNALED, {"ids": values["ids"]})
        assert [each.client_order_id for each in desk.connector.placed] == values["ids"]

    run(tmp_path, work)


@pytest.mark.parametrize(("is_live", "is_accepted"), [(True, True), (True, False), (False, True)])
def test_only_the_first_acknowledgement_of_a_live_step_is_timed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_live: bool, is_accepted: bool
) -> None:
    monkeypatch.setattr("core.orders.gateway.order_desk.RESPONSE_WAIT_S", 0.0)

    async def work(desk: Desk) -> None:
        desk.desk.execute(LEADER, desk.message(PAYLOAD), STEP)
        ((name, answered),) = desk.connector.answers.items()
        for _ in range(2):
            answered(VenueUpdate(name, 7, 0, S.ACCEPTED, 0, (), "", 1) if is_accepted else Refusal(-2010, "no"))
        if is_live and is_accepted:
            await until(lambda: any(each.kind == OrderKind.PLACED for _, each in desk.wire.sent))
        await asyncio.sleep(0.01)  # No further acknowledgement may follow.
        placed = [Placed.decode(each.body) for _, each in desk.wire.sent if each.kind == OrderKind.PLACED]
        timed = [(each.ids, each.first.since_close_ms) for each in placed if each.first]
        assert timed == [([], 60_000)] * (is_live and is_accepted)

    quotes = SimpleNamespace(denials=lambda requests: {}, since_close_ms=lambda step: 60_000)
    run(tmp_path, work, quotes if is_live else None)


def test_the_leader_gets_the_outcome_of_an_order_that_another_node_asked_for_too(tmp_path: Path) -> None:
    async def work(desk: Desk) -> None:
        values = desk.message(PAYLOAD)
        for node in (LEADER, OTHER):
            desk.desk.execute(node, values, STEP)
        (name,) = values["ids"]
        desk.connector.answers[name](VenueUpdate(name, 7, 0, S.EXPIRED, 0, (), "", 1))
        desk.gateway.commit()
        await asyncio.sleep(0)
        assert {node for node, message in desk.wire.sent if message.kind == OrderKind.CLOSED} == {LEADER, OTHER}

    run(tmp_path, work)


@pytest.mark.parametrize(("wait_s", "first"), [(60.0, []), (0.0, [OrderKind.JOURNALED])])
def test_a_leader_that_does_not_wait_gets_one_response_with_the_reports_unless_the_venue_is_slow(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wait_s: float, first: list[OrderKind]
) -> None:
    monkeypatch.setattr("core.orders.gateway.order_desk.RESPONSE_WAIT_S", wait_s)

    async def work(desk: Desk) -> None:
        async def expect(kinds: list[OrderKind]) -> None:
            await until(lambda: len(desk.wire.sent) >= len(kinds))
            await asyncio.sleep(0.005)  # Nothing else may follow.
            assert [message.kind for _, message in desk.wire.sent] == kinds
            desk.wire.sent.clear()

        values = desk.message(PAYLOAD, since=0)
        desk.desk.execute(LEADER, values, STEP)
        await expect(first)
        (name,) = values["ids"]
        desk.connector.answers[name](VenueUpdate(name, 7, 0, S.EXPIRED, 0, (), "", 1))
        desk.gateway.commit()
        await expect([OrderKind.CLOSED] if first else [OrderKind.REPORTS, OrderKind.CLOSED])

    run(tmp_path, work)


def test_an_end_is_reported_once_and_only_after_it_is_journalled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("core.orders.gateway.link.VenueLink.reconcile_soon", lambda link: None)  # it would commit

    async def work(desk: Desk) -> None:
        values = desk.message(PAYLOAD, since=0)
        desk.desk.execute(LEADER, values, STEP)
        (name,) = values["ids"]
        desk.connector.answers[name](VenueUpdate(name, 7, 0, S.EXPIRED, 0, (), "", 1))
        await until(lambda: bool(desk.wire.sent))
        assert [message.kind for _, message in desk.wire.sent] == [OrderKind.JOURNALED]
        desk.gateway.commit()
        await asyncio.sleep(0)
        assert [message.kind for _, message in desk.wire.sent] == [OrderKind.JOURNALED, OrderKind.CLOSED]

    run(tmp_path, work)


@pytest.mark.parametrize(("is_halted", "expected"), [(False, [S.DENIED, S.SUBMITTED]), (True, [S.DENIED])])
def test_a_denial_shares_the_sync_of_the_other_orders_and_survives_their_refusal(
    tmp_path: Path, is_halted: bool, expected: list[S]
) -> None:
    async def work(desk: Desk) -> None:
        committed = byzantine(payload_of((0, Side.BUY, 10, 5_000), (1, Side.BUY, 10, 5_000)))
        names = [each.client_order_id for each in desk.guard.requests_at(committed, [0, 1])]
        if is_halted:
            desk.gateway.halt("kill switch")
        journal = desk.gateway._journal
        statements: list[str] = []
        journal._db.set_trace_callback(statements.append)
        desk.desk.execute(LEADER, desk.message(committed, positions=[0, 1], ids=names), STEP)
        assert statements.count("COMMIT") == 1
        assert [order.state for order in journal.orders(names).values()] == expected

    run(tmp_path, work, SimpleNamespace(denials=lambda requests: {requests[0].client_order_id: "stale quote"}))


def write_to_full_disk(*arguments: object, **options: object) -> None:
    raise sqlite3.OperationalError("database or disk is full")


def test_a_repeated_request_is_refused_until_its_denial_is_journalled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def work(desk: Desk) -> None:
        values = desk.message(PAYLOAD)
        with monkeypatch.context() as disk:
            disk.setattr(OrderJournal, "write", write_to_full_disk)
            for _ in range(2):
                desk.desk.execute(LEADER, values, STEP)
        assert [message.kind for _, message in desk.wire.sent] == [OrderKind.REFUSED] * 2
        desk.desk.execute(LEADER, values, STEP)
        assert desk.answer()[0] == OrderKind.CLOSED
        assert [report.state for report in desk.gateway.reports_since(0)] == [S.DENIED]

    run(tmp_path, work, SimpleNamespace(denials=lambda requests: {requests[0].client_order_id: "stale quote"}))


def test_a_repeated_request_does_not_reveal_a_staged_end(tmp_path: Path) -> None:
    async def work(desk: Desk) -> None:
        values = desk.message(PAYLOAD)
        desk.desk.execute(LEADER, values, STEP)
        (name,) = values["ids"]
        desk.connector.answers[name](VenueUpdate(name, 7, 0, S.EXPIRED, 0, (), "", 1))
        desk.wire.sent.clear()
        desk.desk.execute(LEADER, values, STEP)
        desk.gateway.commit()
        await asyncio.sleep(0)
        assert [message.kind for _, message in desk.wire.sent] == [OrderKind.JOURNALED, OrderKind.CLOSED]

    run(tmp_path, work)


def test_sent_orders_are_not_refused_if_the_disk_fills_after_their_sync(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def work(desk: Desk) -> None:
        committed = byzantine(payload_of((0, Side.BUY, 10, 5_000), (1, Side.BUY, 10, 5_000)))
        names = [each.client_order_id for each in desk.guard.requests_at(committed, [0, 1])]
        with monkeypatch.context() as patch:

            def place(order: object, answered: Any) -> None:
                patch.setattr(OrderJournal, "write", write_to_full_disk)
                desk.gateway.ledger.absorb(VenueUpdate(names[1], 7, 0, S.ACCEPTED, 0, (), "", 1))

            patch.setattr(desk.connector, "place", place)
            desk.desk.execute(LEADER, desk.message(committed, positions=[0, 1], ids=names), STEP)
        assert [message.kind for _, message in desk.wire.sent] == [OrderKind.JOURNALED, OrderKind.CLOSED]

    run(tmp_path, work, SimpleNamespace(denials=lambda requests: {requests[0].client_order_id: "stale quote"}))


def test_the_venue_moves_on_for_orders_that_are_journalled_and_before_they_leave(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Moved on for those that a full disk refused, it let them meet the prices of much later steps in the end."""

    def full(*args: object, **more: object) -> None:
        raise sqlite3.OperationalError("database or disk is full")

    async def work(desk: Desk) -> None:
        moved: list[tuple[int, int]] = []
        advance = desk.connector.advance

        def seen(step: int) -> asyncio.Future[int]:
            moved.append((step, len(desk.connector.placed)))
            return advance(step)

        desk.desk._replays = True
        monkeypatch.setattr(desk.connector, "advance", seen)
        values = desk.message(PAYLOAD)
        with monkeypatch.context() as disk:
            disk.setattr(OrderJournal, "write", full)
            desk.desk.execute(LEADER, values, STEP)
        kind, body = desk.answer()
        assert (kind, body["trouble"], moved) == (OrderKind.REFUSED, True, [])
        desk.desk.execute(LEADER, values, STEP)
        assert (moved, len(desk.connector.placed)) == ([(STEP, 0)], 1)

    run(tmp_path, work)


def of_a_raft_epoch(desk: Desk) -> dict[str, Any]:
    """EXECUTE of an order of epoch 2, which is Raft's; the desk knows of epoch 1 alone."""
    entry = led(PAYLOAD)
    committed = replace(entry, epoch=2, certificate=replace(entry.certificate, epoch=2))
    (order,) = desk.guard.requests_at(committed, [0])
    proof = encode(CommittedEntries(2, 1, (committed,)), CodecKind.CAPNP)
    return desk.message(PAYLOAD, epoch=2, ids=[order.client_order_id], proof=proof)


def test_orders_that_come_ahead_of_the_word_on_their_epoch_wait_for_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("core.orders.gateway.order_desk.HELD_MAX", 1)

    async def work(desk: Desk) -> None:
        values = of_a_raft_epoch(desk)
        for _ in range(2):
            desk.desk.execute(OTHER, values, STEP)
        desk.wire.sent.clear()
        desk.desk.execute(LEADER, values, STEP)
        assert not desk.wire.sent, "another node's orders take no room from it"
        assert not desk.connector.placed
        desk.guard.set_members(VOTERS, {1: Mode.BFT, 2: Mode.RAFT})
        desk.desk.epoch_known()
        assert desk.answer() == (OrderKind.JOURNALED, {"ids": values["ids"]})
        assert [each.client_order_id for each in desk.connector.placed] == values["ids"]
        desk.desk.epoch_known()
        assert len(desk.connector.placed) == 1

    run(tmp_path, work)


def test_opinions_of_voters_that_the_gateway_does_not_know_yet_wait_for_their_epoch(tmp_path: Path) -> None:
    """Five voters decided the entry. One was then removed, so the leader needed only two other opinions."""

    async def work(desk: Desk) -> None:
        desk.guard.set_members(
            all_voters({**VOTERS.voter_keys, 4: KEYS[GATEWAY_ID].verify_key.encode()}), {1: Mode.BFT}
        )
        judged = decode(Log().decisions(0, generation=1))
        entry = byzantine(encode_decisions(replace(judged, opinions=()), Serialization.CAPNP), NODES)
        opinions = encode_late_opinions(LateOpinions(1, 0, judged.opinions), Serialization.CAPNP)
        desk.desk.execute(LEADER, desk.message(entry, opinions=opinions), STEP)
        assert "too few of the opinions" in desk.answer()[1]["reason"]
        desk.wire.sent.clear()
        values = desk.message(entry, opinions=opinions, epoch=2)
        desk.desk.execute(LEADER, values, STEP)
        assert (desk.wire.sent, desk.connector.placed) == ([], [])
        desk.guard.set_members(VOTERS, {1: Mode.BFT, 2: Mode.BFT})
        desk.desk.epoch_known()
        assert [each.client_order_id for each in desk.connector.placed] == values["ids"]

    run(tmp_path, work)


def test_orders_of_an_epoch_that_nobody_tells_of_are_refused_at_last(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("core.orders.gateway.order_desk.HOLD_S", 0.02)
    monkeypatch.setattr("core.orders.gateway.order_desk.HELD_MAX", 1)

    async def work(desk: Desk) -> None:
        values = of_a_raft_epoch(desk)
        desk.desk.execute(LEADER, values, STEP)
        desk.desk.execute(LEADER, values, STEP)
        kind, body = desk.answer()
        assert (kind, len(desk.wire.sent)) == (OrderKind.REFUSED, 1), "one waits, no more fit"
        assert "too few nodes have reported that epoch to the gateway so far" in body["reason"]
        await until(lambda: len(desk.wire.sent) == 2)
        assert "too few nodes reported their epoch within" in desk.answer()[1]["reason"]
        desk.guard.set_members(VOTERS, {1: Mode.BFT, 2: Mode.BFT})
        desk.desk.epoch_known()
        desk.desk.execute(LEADER, values, STEP)
        assert "a certificate of mode raft, epoch 2 is of mode bft" in desk.answer()[1]["reason"]
        assert not desk.connector.placed

    run(tmp_path, work)


@pytest.mark.parametrize(
    "error",
    [
        sqlite3.OperationalError("disk full"),
        ConnectorError("no credentials"),
        OverflowError("too large"),
        KeyError("x"),
        TypeError("y"),
    ],
)
def test_whatever_fails_the_leader_is_refused_and_not_left_waiting(tmp_path: Path, error: Exception) -> None:
    def fail(*args: object) -> None:
        raise error

    async def work(desk: Desk) -> None:
        values = desk.message(PAYLOAD)
        desk.connector.encode = fail  # type: ignore[method-assign, assignment]
        desk.desk.execute(LEADER, values, STEP)
        kind, body = desk.answer()
        assert (kind, body["ids"]) == (OrderKind.REFUSED, values["ids"])
        assert repr(error) == body["reason"]
        assert desk.feed.errors() == [f"refused orders of node {LEADER}: {error!r}"]
        assert not desk.guard.portfolio.reserved_buy.any()
        del desk.connector.encode
        desk.desk.execute(LEADER, values, STEP)
        assert desk.answer()[0] == OrderKind.JOURNALED

    run(tmp_path, work)


@pytest.mark.parametrize(
    "changes",
    [
        {"ids": None},
        {"ids": ["tt-other"]},
        {"proof": b"junk"},
        {"proof": None},
        {"positions": ["x"]},
        {"positions": [5]},
        {"epoch": None},
        {"part": 2**70},
        {"in_flight": 0},
        {"in_flight": 2**40},
    ],
)
def test_malformed_words_are_shown_and_refused_and_nothing_is_journalled(
    tmp_path: Path, changes: dict[str, Any]
) -> None:
    async def work(desk: Desk) -> None:
        good = desk.message(PAYLOAD)
        desk.desk.execute(LEADER, good | changes, STEP)
        assert desk.answer()[0] == OrderKind.REFUSED
        assert len(desk.feed.errors()) == 1
        assert not desk.connector.placed
        assert desk.gateway.order(good["ids"][0]) is None
        desk.desk.execute(LEADER, good, STEP)
        assert desk.answer()[0] == OrderKind.JOURNALED

    run(tmp_path, work)


@pytest.mark.parametrize("missing", ["ids", "epoch", "term", "in_flight", "part", "positions", "proof"])
def test_a_missing_field_is_refused(tmp_path: Path, missing: str) -> None:
    async def work(desk: Desk) -> None:
        values = desk.message(PAYLOAD)
        del values[missing]
        desk.desk.execute(LEADER, values, STEP)
        assert desk.answer()[0] == OrderKind.REFUSED
        assert missing in desk.feed.errors()[0]

    run(tmp_path, work)


def test_an_in_flight_of_nothing_journals_no_denial_either(tmp_path: Path) -> None:
    async def work(desk: Desk) -> None:
        too_much = payload_of((0, Side.BUY, 10**9, 5_000))
        desk.desk.execute(LEADER, desk.message(too_much, in_flight=0), STEP)
        assert desk.answer()[0] == OrderKind.REFUSED
        assert not desk.gateway.reports_since(0)

    run(tmp_path, work)


def test_one_certificate_fences_as_far_as_it_proves(tmp_path: Path) -> None:
    async def work(desk: Desk) -> None:
        desk.desk.execute(LEADER, desk.message(PAYLOAD, epoch=2**62, term=2**62), STEP)
        assert desk.answer()[0] == OrderKind.JOURNALED
        assert desk.gateway.fence == (1, 4)

    run(tmp_path, work)


@pytest.mark.parametrize(
    "values",
    [
        {},
        {"epoch": 1, "index": 1, "payload": b"junk"},
        {"epoch": 2**63, "index": 1, "payload": PAYLOAD},
        {"epoch": 1, "index": 2**63, "payload": PAYLOAD},
        {"epoch": -1, "index": 2**80, "payload": PAYLOAD},
        {"epoch": None, "index": 1, "payload": PAYLOAD},
    ],
)
def test_what_cannot_be_prepared_is_shown_and_stops_nobody(tmp_path: Path, values: dict[str, Any]) -> None:
    async def work(desk: Desk) -> None:
        desk.desk.prepare(OTHER, values)
        ((severity, text),) = desk.feed.events
        assert severity is Severity.WARNING
        assert f"nothing prepared for node {OTHER}" in text
        desk.desk.execute(LEADER, desk.message(PAYLOAD), STEP)
        assert desk.answer()[0] == OrderKind.JOURNALED

    run(tmp_path, work)


def test_a_halt_is_not_shown_as_a_failed_preparation(tmp_path: Path) -> None:
    async def work(desk: Desk) -> None:
        desk.gateway.halt("kill switch")
        desk.desk.prepare(LEADER, {"epoch": 1, "index": 1, "payload": PAYLOAD})
        assert desk.feed.events == []
        desk.desk.execute(LEADER, desk.message(PAYLOAD), STEP)
        assert desk.answer()[0] == OrderKind.REFUSED
        assert not desk.connector.placed

    run(tmp_path, work)


def test_a_later_step_of_another_node_denies_nothing_that_was_prepared(tmp_path: Path) -> None:
    async def work(desk: Desk) -> None:
        values = desk.message(PAYLOAD)
        desk.desk.prepare(LEADER, {"epoch": 1, "index": 1, "payload": PAYLOAD})
        later = encode_decisions(sendable(batch(proposals(2**40, (0, Side.BUY, 10, 5_000)))), Serialization.CAPNP)
        desk.desk.prepare(OTHER, {"epoch": 1, "index": 2, "payload": later})
        encoded = desk.connector.encoded
        desk.desk.execute(LEADER, values, STEP)
        assert desk.answer()[0] == OrderKind.JOURNALED
        assert desk.connector.encoded == encoded, "it was built before the commit"
        assert desk.gateway.order(values["ids"][0]).state is S.SUBMITTED  # type: ignore[union-attr]
        assert not desk.gateway.reports_since(0)

    run(tmp_path, work)


def test_what_the_swarm_denied_is_refused_with_an_error_and_not_journalled(tmp_path: Path) -> None:
    first, again = at_step(3, 5), at_step(3, 6, quantity=11)

    async def refused(desk: Desk, committed: Committed) -> None:
        values = desk.message(committed)
        desk.desk.execute(LEADER, values, STEP)
        assert desk.answer()[0] == OrderKind.REFUSED
        assert "decided before" in desk.feed.errors()[-1]
        assert desk.gateway.order(values["ids"][0]) is None

    async def work(desk: Desk) -> None:
        desk.desk.execute(LEADER, desk.message(first), STEP)
        assert desk.answer()[0] == OrderKind.JOURNALED
        await refused(desk, again)
        assert len(desk.connector.placed) == 1
        assert not desk.gateway.reports_since(0)

        desk.desk.execute(LEADER, desk.message(first), STEP)
        assert desk.answer()[0] != OrderKind.REFUSED, "the very order is known"
        desk.desk.execute(LEADER, desk.message(at_step(4, 7)), STEP)
        desk.desk.execute(LEADER, desk.message(at_step(1, 2)), STEP)
        assert desk.answer()[0] == OrderKind.JOURNALED, "an older entry is no second decision"

    run(tmp_path, work)
