"""Calls in the argument order of release 0.2 are not mistaken for calls of release 0.1."""

from __future__ import annotations

from typing import Any

import pytest

from core.node.telemetry import NodeReporter
from core.report.evidence import Evidence
from core.report.report import Report
from core.state.machine import SwarmState
from core.venue.settings import VenueSettings
from net.consensus.raft.progress import Progress, ProgressState
from net.simulation.invariants import SimulatedNode
from net.simulation.scenario import Kind
from net.transport.settings import TransportSettings
from tui.help import HelpScreen
from tui.view import View
from tui.widgets.chrome import Mode

FLAGS = {"choosing": True, "replaying": False, "read_only": True, "may_export": False}
# Each class with the number of leading arguments on which the releases agree, and the arguments that follow them.
ORDERS: list[tuple[type, int, dict[str, Any]]] = [
    (TransportSettings, 22, {"quic": "qh3", "links": object()}),
    (VenueSettings, 8, {"fix_comp_id": "DESK", "exchange": object(), "injection": object()}),
    (Evidence, 13, {"orders_ended": {"filled": 1}, "experiments_damaged": 2}),
    (Report, 4, {"experiments": (0,), "recommendations": (1,), "gpu": object(), "compared": (2,), "flaws": ("few",)}),
    (SwarmState, 14, {"parameters": {"steps": 3.0}, "parameters_signed_ns": 4, "switch_order": None}),
    (SimulatedNode, 7, {"dies_at": None, "replica": None, "incarnation": 3}),
    (SimulatedNode, 7, {"dies_at": 5}),
    (Kind, 3, {"liars": 1, "members": False, "twins": 0, "fast": False, "censors": True}),
    (Kind, 3, {"liars": 0, "members": False, "twins": 0, "fast": False, "censors": False, "spares": 2}),
    (Progress, 10, {"state": ProgressState.PROBE, "probed_to": 3, "probe_round": 4}),
    (View, 15, {"is_experiment_elsewhere": True, "results": (1,), "message_rates": {0: 2.0}}),
    (Mode, 7, FLAGS),
    (Mode, 7, FLAGS | {"owns_swarm": False, "operator": 7}),
]


@pytest.mark.parametrize(("cls", "leading", "arguments"), ORDERS, ids=[each[0].__name__ for each in ORDERS])
def test_arguments_reach_their_fields(
    cls: type, leading: int, arguments: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(SwarmState, "__post_init__", lambda self: None)  # the leading arguments are only numbers
    first = range(1, leading + 1)
    for made in (cls(*first, *arguments.values()), cls(*first, **arguments)):
        assert {name: getattr(made, name) for name in arguments} == arguments


def test_the_name_of_a_screen_selects_its_help() -> None:
    screen = HelpScreen("orders", {})
    assert (screen._mode, screen._groups, screen.name) == ("orders", {}, None)


def test_the_parts_of_a_reporter_can_be_looked_up_on_its_class() -> None:
    assert {"accusations", "claims", "denials", "endpoint"} <= set(dir(NodeReporter))
