from __future__ import annotations

import pytest

from core.model.node_status import FitState
from core.node.fits.readiness import LeaderLag, Outlook, Readiness

STATES = {"R": FitState.READY, "f": FitState.FITTING, "x": FitState.FAILED, "b": FitState.TOO_FEW_BARS}


@pytest.mark.parametrize(
    ("states", "outlook", "successors"),
    [
        ("RRRf", Outlook.READY, []),
        ("RRRx", Outlook.READY, []),
        ("RRff", Outlook.PENDING, []),
        ("RRfx", Outlook.PENDING, []),
        ("RR", Outlook.PENDING, []),
        ("fRRR", Outlook.PENDING, [1, 2, 3]),
        ("xRRR", Outlook.PENDING, [1, 2, 3]),
        ("RRxx", Outlook.FAILED, []),
        ("RRx", Outlook.FAILED, []),
        ("bbbb", Outlook.FAILED, []),
    ],
)
def test_the_first_of_four_nodes_leads(states: str, outlook: Outlook, successors: list[int]) -> None:
    readiness = Readiness({node: STATES[letter] for node, letter in enumerate(states)}, quorum=3)
    assert readiness.outlook(0) is outlook
    assert readiness.successors(0) == successors


@pytest.mark.parametrize(("is_holding", "lag_s"), [(True, 11), (False, 3)])
def test_the_lag_adds_up_over_models_only_while_the_leader_holds(is_holding: bool, lag_s: float) -> None:
    lag = LeaderLag()
    lag.update(0, has_successors=True, is_holding=True)
    lag.update(8, has_successors=False, is_holding=is_holding)
    assert lag.seconds(9) == 0
    lag.update(10, has_successors=True, is_holding=True)
    assert lag.seconds(13) == lag_s
