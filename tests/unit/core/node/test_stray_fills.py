"""Fills without a decision are counted once, and raise an alert that no single node controls."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.model.records import OrderState
from core.model.state.entries import encode_trading_change
from core.model.state.signed_changes import TradingState, sign_trading
from core.node.checkpoint import NodeCheckpoint
from core.node.observer import _LogApplier
from core.observe.client.alerts import alerts
from core.session.store import GATEWAY_ID, OPERATOR_ID
from tests.support.state.generations import Log, signer
from tests.support.state.machine import committed
from tests.support.tui.fixtures import FakeSession


def test_the_count_survives_a_restart_whether_or_not_its_entries_are_replayed(tmp_path: Path) -> None:
    for stored, fills in ((0, 1), (1, 2)):
        log = Log()
        log.appoint()
        checkpoint = NodeCheckpoint(log.state, tmp_path / "proofs", durable=False)
        assert checkpoint.strays.count == stored
        applier = _LogApplier(log.state, checkpoint, followers=[], pending=Mock(), leader=Mock(), events=Mock())
        for trade_id in range(1, fills + 1):
            report = log.report("tt-unknown", OrderState.FILLED, trade_id, lots=10)
            applier.committed(committed(log.state.applied_index + 1, report), denied=False, recovered=True)
        assert checkpoint.strays.count == fills
        applier.checkpoint(log.state.applied_index)


@pytest.mark.parametrize(
    ("by_liar", "by_others", "expected"), [(9, 0, []), (9, None, []), (0, 2, ["2"]), (9, 2, ["2"])]
)
def test_one_node_can_neither_fake_nor_hide_the_alert(by_liar: int, by_others: int | None, expected: list[str]) -> None:
    taken = FakeSession(cycles=3).snapshot()
    liar, *others = (
        replace(each, stray_fills=by_others, replica=replace(each.replica, voters=(0, 1, 2, 3))) for each in taken.nodes
    )
    liar = replace(liar, stray_fills=by_liar, replica=replace(liar.replica, epoch=99, voters=(liar.node,)))
    found = alerts(replace(taken, nodes=(liar, *others)), taken.taken_ns)
    assert [each.text.split()[0] for each in found if each.kind == "fills without a decision"] == expected


@pytest.mark.parametrize(
    ("state", "member", "left"),
    [
        (TradingState.ACTIVE, OPERATOR_ID, 0),
        (TradingState.HALTED, OPERATOR_ID, 1),
        (TradingState.ACTIVE, GATEWAY_ID, 1),
    ],
)
def test_only_an_operators_resume_clears_the_count(tmp_path: Path, state: TradingState, member: int, left: int) -> None:
    def run(entries: int) -> int:
        """Restart, apply the first entries of one log, and return the stored count."""
        log = Log()
        log.appoint()
        checkpoint = NodeCheckpoint(log.state, tmp_path / "proofs", durable=False)
        applier = _LogApplier(log.state, checkpoint, followers=[], pending=Mock(), leader=Mock(), events=Mock())
        change = encode_trading_change(sign_trading(state, 1, member, "checked", signer(member)))
        for number in range(1, entries + 1):
            payload = change if number == 2 else log.report("tt-unknown", OrderState.FILLED, number, lots=10)
            applier.committed(committed(log.state.applied_index + 1, payload), denied=False, recovered=True)
        applier.checkpoint(log.state.applied_index)
        return NodeCheckpoint(log.state, tmp_path / "proofs", durable=False).strays.count

    assert [run(entries) for entries in (1, 2, 2, 3, 3)] == [1, left, left, left + 1, left + 1]
