"""What a node tells the gateway of the operators' words: also of those that came to it with no certificate."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

import pytest

from core.model.messages import OrderKind, unpack
from core.model.state.entries import encode_limits_change, encode_trading_change
from core.model.state.snapshot import take_snapshot
from core.node.checkpoint import NodeCheckpoint
from core.node.observer import ConsensusObserver
from core.session.store import GATEWAY_ID
from net.consensus.membership import Member, Membership
from net.identity import Roster, RosterEntry
from net.messages import Application, Mode
from tests.support.gateway.kill_switch import Bench, narrowed
from tests.support.node_context import node_context
from tests.support.state.generations import signer
from tests.support.state.machine import committed
from tests.support.state.trading import ACTIVE, HALTED, press, state_with_operator

WORDS = (encode_trading_change(press(ACTIVE, 6)), encode_limits_change(narrowed(7, 6)))


class TellingNode:
    """A node that follows in Raft, with a link to the gateway that may be down."""

    def __init__(self, node: int, folder: Path) -> None:
        self.state = state_with_operator()
        self.replica: Any = SimpleNamespace(leader=None, mode=Mode.RAFT, term=2)
        self.linked = True
        self.events: list[str] = []
        self.told: list[bytes] = []
        others: Any = MagicMock()
        self.endpoint: Any = MagicMock(send=self._send)
        self.observer = ConsensusObserver(
            node_context(
                node=node, sign=signer(node), state=self.state, event=lambda severity, text: self.events.append(text)
            ),
            replica=self.replica,
            endpoint=self.endpoint,
            trader=others,
            checkpoint=NodeCheckpoint(self.state, folder / "proofs", durable=False),
            gossip=others,
            opinions=others,
            orders=others,
            pending=others,
            leader=others,
            accusations=others,
            prices=others,
            gateways=others,
            members=others,
            followers=(),
            displays=(),
        )

    def _send(self, peer: int, message: Application) -> bool:
        values = unpack(message.body)
        if self.linked and (peer, message.kind) == (GATEWAY_ID, OrderKind.TRADING) and "applied" in values:
            self.told.append(values["applied"])
        return self.linked


@pytest.mark.parametrize(("node", "dials"), [(0, [1, 4, 5]), (5, [0, 1, 4])])
def test_who_is_no_member_dials_every_node_of_the_session(tmp_path: Path, node: int, dials: list[int]) -> None:
    """A node waited for later members to dial it, and between two nodes the lower id dials."""
    other = TellingNode(node, tmp_path)
    entries = [RosterEntry(each, f"node {each}", "node", bytes([each]) * 32, ("127.0.0.1", 1)) for each in (0, 1, 4, 5)]
    members = Membership(tuple(Member(each, bytes(32)) for each in (1, 4)))
    other.replica.membership, other.replica.epoch = members, 3
    other.replica.running_epoch, other.replica.log = SimpleNamespace(rules=1), SimpleNamespace(warrant=None)
    other.endpoint.roster = Roster(entries)
    other.observer.epoch_started(3, Mode.RAFT, 7, members)
    assert sorted({call.args[0] for call in other.endpoint.dial.call_args_list}) == dials
    members = Membership(tuple(Member(each, bytes(32)) for each in sorted((4, node))))
    other.replica.membership = members
    other.observer.epoch_started(4, Mode.RAFT, 9, members)
    strangers = [each for each in dials if each != 4]
    assert sorted(call.args[0] for call in other.endpoint.stop_dialling.call_args_list) == strangers


def hear(node: TellingNode, recovered: bool) -> None:
    for index, word in enumerate(WORDS, 1):
        node.observer.committed(committed(index, word), False, recovered)


def test_followers_tell_what_they_applied_while_the_leaders_link_is_down(tmp_path: Path) -> None:
    bench = Bench(tmp_path, mode=Mode.RAFT)
    bench.press(press(HALTED, 5))
    for each in (1, 2):
        node = TellingNode(each, tmp_path)
        hear(node, recovered=False)
        for word in node.told:
            bench.switch.on_applied(each, word)
    assert not bench.gateway.halted
    assert bench.limits.limits.critical_notional == 7


@pytest.mark.parametrize("how", ["recovered", "restored", "link was down"])
def test_who_comes_to_lead_tells_however_it_got_the_words(tmp_path: Path, how: str) -> None:
    node = TellingNode(1, tmp_path)
    if how == "restored":
        other = TellingNode(2, tmp_path)
        hear(other, recovered=False)
        node.observer.restore(2, take_snapshot(other.state))
        assert node.told == list(WORDS)
        node.told.clear()
    else:
        node.linked = how != "link was down"
        hear(node, how == "recovered")
        assert not node.told
        node.linked = True
    node.replica.leader = 1
    node.observer.leader_changed(1, 3)
    assert node.told == list(WORDS)


@pytest.mark.parametrize(
    ("given_up", "events"), [(False, ["this node is the leader in term 4 (consensus mode Byzantine)"]), (True, [])]
)
def test_nobody_says_that_it_leads_a_view_that_it_gave_up(tmp_path: Path, given_up: bool, events: list[str]) -> None:
    node = TellingNode(0, tmp_path)
    node.replica.mode, node.replica.log = Mode.BFT, MagicMock(**{"byzantine.state.nullified": given_up})
    node.observer.leader_changed(0, 4)
    assert node.events == events
