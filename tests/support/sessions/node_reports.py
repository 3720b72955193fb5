"""Builds the status reports that nodes push to monitors."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from core.model.messages import NodeReport, report_message
from tests.support.tui.fixtures import FakeSession

SESSION = FakeSession(seed=5, cycles=30)


def report(node: int, **changes: Any) -> bytes:
    snapshot = SESSION.snapshot()
    values = NodeReport(
        status=snapshot.nodes[node],
        toggles=snapshot.toggles,
        cycles_total=30,
        decisions_total=600,
        denied_total=0,
        positions=snapshot.positions,
        cash=1.0,
        equity=2.0,
        events=(),
        captions=("modelled liquidity",),
        market="us-stocks",
    )
    return report_message(replace(values, **changes)).body
