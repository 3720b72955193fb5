"""Fills without a decision are counted once, and raise an alert that no single node controls."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.client.alerts import alerts
from core.model.records import OrderState
from core.node.checkpoint import NodeCheckpoint
from core.node.observer import _LogApplier
from tests.support.state.generations import Log
from tests.support.state.machine import committed
from tests.support.tui.fixtures import FakeSession


def test_the_count_survives_a_restart_whether_or_not_its_entries_are_replayed(tmp_path: Path) -> None:
    for stored, fills in ((0, 1), (1, 2)):
        log = Log()
        log.appoint()
        checkpoint = NodeCheckpoint(log.state, tmp_path / "proofs", durable=False)
        assert checkpoint.strays.count == stored
        applier = _LogApplier(log.state, checkpoint, followers=[], pending=Mock(), leader=Mock(), event=Mock())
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
