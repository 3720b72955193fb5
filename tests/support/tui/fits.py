"""Snapshots of a swarm whose strategy is fitted."""

from __future__ import annotations

from dataclasses import replace

from core.model.fit_events import Waiting
from core.model.node_status import FitState, FitStatus, StrategyStatus
from core.model.records import SwarmSnapshot
from core.model.verification import Verification
from tests.support.tui.fixtures import FakeSession

READY = FitStatus(FitState.READY, fits=3, last_duration_s=61.5)
ON_TIME = replace(READY, state=FitState.FITTING, running_s=42.0)
LATE = replace(ON_TIME, held_steps=2)
FAILED = replace(READY, state=FitState.FAILED, problem="start raised ValueError: Input contains NaN (model.py, line 9)")


def fitted_swarm(
    fit: FitStatus, *, followers: FitStatus | None = None, waits: bool = False, cycles: int = 3
) -> SwarmSnapshot:
    """Return a swarm whose leader has `fit`. If it `waits` for that fit, its last cycle was a minute ago."""
    snapshot = FakeSession(cycles=max(3, cycles)).snapshot()
    nodes = []
    for node in snapshot.nodes:
        leads = node.node == snapshot.leader
        strategy = StrategyStatus(
            "Forecast", "digest", steps=9, silent=0, fault="", printed_lines=0, fit=fit if leads else followers or fit
        )
        status = replace(node, activity=Waiting.FOR_FIT.value, awaits_fit=True) if leads and waits else node
        nodes.append(replace(status, strategies=(strategy,), verification=Verification.PLANS))
    taken_ns = snapshot.taken_ns + (60 * 10**9 if waits else 0)
    return replace(
        snapshot, nodes=tuple(nodes), taken_ns=taken_ns, cycles=snapshot.cycles[:cycles], cycles_total=cycles
    )
