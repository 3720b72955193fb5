"""Calls as a program for release 0.1 makes them. This file passes unchanged on that release: keep its imports."""

from __future__ import annotations

import asyncio
import importlib
import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from aioquic.quic.configuration import QuicConfiguration
from textual.app import App
from textual.widgets import OptionList

from core.agreement import LeadershipLostError
from core.config import Settings
from core.cycle import Agreement
from core.leader import Swarm
from core.node import Node
from core.records import Severity
from core.report.evidence import Evidence
from core.report.report import Report
from core.session import create_session
from core.swarm_state import SwarmState
from core.telemetry_messages import Control, application
from core.venue.settings import VenueSettings
from net.bft import BftCore
from net.bft_fast import FastBftCore
from net.certificate import Verifier
from net.epoch import first_epoch
from net.laggards import Laggards
from net.membership import all_voters
from net.messages import Channel, Phase
from net.messages import Mode as ConsensusMode
from net.one_rtt_reading import ReadingConnection
from net.one_rtt_writing import SteadyConnection
from net.quic_connection import LinkConnection
from net.raft_progress import Progress
from net.settings import ConsensusSettings
from net.shell import ReplicaShell
from net.simulation.invariants import SimulatedNode
from net.simulation.keys import roster_of, signer
from net.simulation.scenario import Kind
from net.transport import TransportSettings
from tui.help import HelpScreen
from tui.quit_dialog import QuitDialog
from tui.toggle_actions import ToggleActions
from tui.view import View
from tui.widgets.chrome import Mode

CYCLES = (SimpleNamespace(orders_filled=3, orders_rejected=1),)
# Each class with the number of leading arguments on which the releases agree, and the arguments that follow them.
ORDERS: list[tuple[type, int, dict[str, Any]]] = [
    (TransportSettings, 22, {"links": object()}),
    (VenueSettings, 8, {"exchange": object(), "injection": object(), "sync_journal": True}),
    (Report, 4, {"recommendations": (1,), "gpu": object(), "compared": (2,), "flaws": ("few cycles",)}),
    (SwarmState, 14, {"switch_order": None, "decisions_committed": 5, "decisions_denied": 2, "orders_closed": {1: 1}}),
    (SimulatedNode, 7, {"replica": None, "incarnation": 3, "decided": [1], "denied": {2}}),
    (Kind, 3, {"liars": 0, "members": True, "twins": 1, "fast": False, "reads": True}),
    (View, 15, {"results": (1,), "message_rates": {0: 2.0}, "equity": (3.0,), "trace": None, "trace_note": "none"}),
    (Mode, 7, {"replaying": True, "read_only": False, "may_export": False, "owns_swarm": False, "operator": 7}),
]


@pytest.mark.parametrize(("cls", "leading", "arguments"), ORDERS, ids=[each[0].__name__ for each in ORDERS])
def test_arguments_reach_their_fields(
    cls: type, leading: int, arguments: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(SwarmState, "__post_init__", lambda self: None)  # the leading arguments are only numbers
    first = range(1, leading + 1)
    for made in (cls(*first, *arguments.values()), cls(*first, **arguments)):
        assert {name: getattr(made, name) for name in arguments} == arguments


def test_evidence_needs_no_order_counts() -> None:
    first = (*range(6), SimpleNamespace(cycles=CYCLES), None, CYCLES, {}, 1, 1, ())
    assert Evidence(*first).experiments_damaged == 0
    assert Evidence(*first, 2).experiments_damaged == Evidence(*first, experiments_damaged=2).experiments_damaged == 2


def test_progress_backs_up_and_tells_that_it_needs_a_snapshot() -> None:
    first = (1, True, 9, 4, 0.0, 0.0, 4, 4, 0, 0.0)
    progress = Progress(*first, None, 6, 8, True)
    assert (progress.probe_round, progress.assumed_index, progress.needs_snapshot) == (6, 8, True)
    assert Progress(*first, needs_snapshot=True).needs_snapshot
    assert not Progress(*first, probe=9).needs_snapshot
    progress.needs_snapshot = False
    progress.back_up(5, 7)
    assert (progress.next_index, progress.assumed_index, progress.probe_round) == (5, 4, 7)
    assert not progress.needs_snapshot


@pytest.mark.parametrize(("cls", "phase"), [(BftCore, Phase.NOTARIZE), (FastBftCore, Phase.FAST)])
def test_a_byzantine_core_reports_its_view(cls: type[BftCore], phase: Phase) -> None:
    epoch = first_epoch(ConsensusMode.BFT, 0, all_voters(roster_of(4)))
    core = cls(1, epoch, False, signer(1), Verifier(roster_of(4)), ConsensusSettings(), lambda *_: True)
    core.start(0.0)
    assert (cls.vote_phase, core.leader_of(core.view), core.leader_of(view=core.view + 1)) == (phase, 0, 1)
    assert (core.in_first_view, core.highest_height, core.is_behind, core.nullified) == (True, 0, False, False)
    core.tick(60.0)
    assert core.nullified


def test_laggards_hold_back_the_cut_of_the_log() -> None:
    laggards = Laggards(2, 10.0)
    laggards.checkpoint_for(3, SimpleNamespace(index=20), 1, 0.0)
    assert laggards.kept_from(50, 1.0) == 20
    laggards.has_reached(3, 30, 9.0)
    assert laggards.kept_from(50, 15.0) == 30
    assert (laggards.kept_from(30, 15.0), 3 in laggards) == (30, False)


@pytest.mark.parametrize("cls", [ReadingConnection, SteadyConnection])
def test_a_connection_takes_the_arguments_of_aioquic(cls: type) -> None:
    connection = cls(configuration=QuicConfiguration(is_client=True), token_handler=print)
    assert (connection._token_handler, connection._ack_delay) == (print, 0.001)


def test_every_connection_counts_its_fast_packets() -> None:
    connection = LinkConnection(configuration=QuicConfiguration(is_client=True), ack_delay_s=0.01)
    assert (connection.packets_read_short, connection.packets_built_short) == (0, 0)


def test_the_shell_calls_a_core_that_knows_no_rules() -> None:
    changes = []
    core = Mock(change_membership=lambda change, now: changes.append(change) or [], next_deadline=lambda: None)

    async def change() -> None:
        ReplicaShell(core, Mock(), Mock(), Mock()).change_membership(b"change")

    asyncio.run(change())
    assert changes == [b"change"]


def test_the_protocols_of_cycle_and_leader_can_be_inherited() -> None:
    class Own(Agreement, Swarm):
        pass

    assert (Own().take_reports(), Own().send(1, application(Channel.CONTROL, Control.PROOFS_WANTED))) == (None, None)


@pytest.mark.slow
def test_a_node_does_the_work_of_its_parts(tmp_path: Path) -> None:
    session = create_session(Settings(), tmp_path / "session")

    async def use() -> list[str]:
        node = Node(1, session)
        await node.start()
        try:
            assert (node.place(), node.entries_unproven(), node.take_reports()) == ((1, 4), 0, None)
            assert node.traffic().rounds == 0
            with pytest.raises(ValueError, match="99"):
                node.send(99, application(Channel.CONTROL, Control.PROOFS_WANTED), round_id=1)
            node.event(Severity.INFO, "from a program")
            node.evidence(2, "voted twice", b"proof")
            node.stranded(3, 40)
            node.restore(0, node.checkpoint(0))
            waiting = asyncio.ensure_future(node.commit(b"\x01"))
            await asyncio.sleep(0)
            node.leader_changed(2, 6)
            with pytest.raises(LeadershipLostError):
                await waiting
            return [event.text for event in node._telemetry.events()]
        finally:
            await node.close()

    events = "\n".join(asyncio.run(use()))
    assert all(text in events for text in ("from a program", "voted twice", "entry 40", "restored"))
    assert json.loads((session.folder("node-1") / "evidence.jsonl").read_text(encoding="utf-8"))["culprit"] == 2


@pytest.mark.slow
def test_dialogs_open_with_their_former_arguments() -> None:
    async def show() -> None:
        app: App[None] = App()
        async with app.run_test():
            for screen in (HelpScreen("manual", "help", "wide"), HelpScreen(name="manual", id="help", classes="wide")):
                assert (screen.name, screen.id, screen.has_class("wide")) == ("manual", "help", True)
            await app.push_screen(screen)
            await app.push_screen(QuitDialog(True, True))
            options = app.screen.query_one(OptionList).options
            assert [option.id for option in options] == ["keep", "stop", "cancel"]
            assert "keep trading" in str(options[0].prompt)

    asyncio.run(show())


def test_a_module_does_not_hide_the_function_of_its_name() -> None:
    module = importlib.import_module("core.memory.verdict")
    assert importlib.import_module("core.memory").verdict is module.verdict


def test_toggle_actions_include_the_kill_switch() -> None:
    actions = Mock()
    ToggleActions.action_trading(actions, "halted")
    actions._send_trading.assert_called_once_with("halted")
