"""A client joins the samples of nodes that have other clocks, lose messages, or cannot respond."""

from __future__ import annotations

import asyncio
import time
import tracemalloc
from collections import Counter
from dataclasses import replace
from unittest.mock import Mock

import msgspec
import numpy as np
import pytest

from core.model.messages import Control, application, unpack
from core.model.proposals import OPINION_DTYPE, PROPOSAL_DTYPE, Veto
from core.model.state.plan_messages import Objection, Refusal
from core.node.opinions import OpinionKind
from core.node.reporting.rounds.events import Sent
from core.node.reporting.rounds.sampler import (
    EVENTS_PER_VOTER,
    FOLLOWER_STEPS,
    SAMPLE_BYTES_MAX,
    SAMPLES_KEPT,
    RoundSampler,
)
from core.observe.client.rounds import RoundReader
from core.timing.clocks import MemberClocks
from core.timing.rounds.assembly import MESSAGES_MAX
from core.timing.rounds.evidence import RoundsResponse
from core.timing.rounds.model import Absence, LaneState, MeasuredRounds, Purpose
from net.messages import (
    AppendEntries,
    Application,
    Channel,
    CommittedEntries,
    Entry,
    Forward,
    Message,
    Phase,
    Propose,
    TimeoutNow,
    Vote,
)
from tests.support.node_context import node_context
from tests.support.state.machine import make_state

MS = 1_000_000
HOUR_NS = 3_600_000 * MS
REFUSED = {"text": "refused: unknown request", "refused": True}
OPINION = Application(Channel.OPINION, OpinionKind.ANSWER, 1, 7, 0, np.zeros(1, OPINION_DTYPE).tobytes(), b"")


def request(number: int = 1, second: int = 1) -> Application:
    body = (second * 1_000 * MS).to_bytes(8, "little")
    return Application(Channel.OPINION, OpinionKind.REQUEST, number, 7, 0, np.zeros(1, PROPOSAL_DTYPE).tobytes(), body)


class Hosts:
    """Four samplers. The clock of node k is k hours ahead, and node 0 leads."""

    def __init__(self) -> None:
        self.now_ns = HOUR_NS
        self.running = 0
        self.has_fault = False
        self.samplers = [
            RoundSampler(node_context(node=node, state=make_state()), lambda: (1, 1), lambda: self.has_fault)
            for node in range(4)
        ]
        self.replies: dict[int, object] = {}
        self.asked: Counter[int] = Counter()
        self.reader = RoundReader(Mock(connected={0, 1, 2, 3}), self, MemberClocks())

    def clock_ns(self) -> int:
        return self.now_ns + self.running * HOUR_NS

    def send(self, sender: int, receiver: int, message: Message, delay_ms: int | None = 1) -> None:
        self.running = sender
        self.samplers[sender].sent(Sent(self.clock_ns(), [receiver], message))
        if delay_ms is not None:
            self.now_ns += delay_ms * MS
            self.running = receiver
            self.samplers[receiver].received(sender, message)
        self.running = 0

    async def ask(self, node, kind, values, timeout_s):
        self.asked[node] += 1
        self.now_ns += 50 * MS
        self.running = node
        response = self.samplers[node].response(application(Channel.CONTROL, kind, values))
        self.running = 0
        return self.replies.get(node, unpack(response.body))

    def read_an_hour_later(self) -> MeasuredRounds:
        self.now_ns += HOUR_NS
        return asyncio.run(self.reader.read())


@pytest.fixture
def hosts(monkeypatch: pytest.MonkeyPatch) -> Hosts:
    made = Hosts()
    monkeypatch.setattr(time, "perf_counter_ns", made.clock_ns)
    return made


def test_a_rounds_own_messages_bound_the_error_of_another_clock(hosts: Hosts) -> None:
    hosts.send(0, 1, request(), delay_ms=2)
    hosts.send(1, 0, OPINION, delay_ms=8)
    hosts.send(0, 2, request(), delay_ms=2)
    found = hosts.read_an_hour_later().latest
    assert [(each.sent_ns, each.received_ns) for each in found.messages[:2]] == [(0, 5 * MS), (5 * MS, 10 * MS)]
    assert [lane.clock_error_ns for lane in found.lanes[:2]] == [0, 5 * MS + 1]
    # Node 2 sent nothing, so an hour's drift remains possible.
    assert abs(found.messages[2].received_ns - 12 * MS) <= found.lanes[2].clock_error_ns
    assert found.lanes[2].clock_error_ns > 100 * MS


def test_a_stalled_round_distinguishes_lost_from_unknown(hosts: Hosts) -> None:
    for node in (1, 2, 3):
        hosts.send(0, node, request())
    hosts.send(1, 0, OPINION, delay_ms=None)
    hosts.replies = {2: REFUSED, 3: "node 3 cannot be reached"}
    found = hosts.read_an_hour_later().latest
    assert (found.length_ns, found.delays, found.is_cut) == (None, None, False)
    assert [lane.state for lane in found.lanes[2:]] == [LaneState.UNKNOWN, LaneState.UNREACHABLE]
    missing = {each.receiver: each.is_lost for each in found.messages if each.received_ns is None}
    assert missing == {0: True, 2: False, 3: False}


@pytest.mark.parametrize("reply", [REFUSED, {"rounds": b"\xc1"}, {"rounds": 3}])
def test_nodes_without_valid_samples_are_unknown(hosts: Hosts, reply: object) -> None:
    hosts.replies = dict.fromkeys(range(4), reply)
    assert hosts.read_an_hour_later() == MeasuredRounds(absence=Absence.UNKNOWN)


def test_contradictory_votes_are_marked(hosts: Hosts) -> None:
    hosts.send(0, 1, request())
    hosts.send(0, 1, Propose(1, 0, 5, b"", 0, b"", 0, b""))
    for digest in (b"one", b"other"):
        hosts.send(1, 0, Vote(1, Phase.NOTARIZE, 0, 5, digest, 1, b""))
    assert [lane.node for lane in hosts.read_an_hour_later().latest.lanes if lane.has_equivocated] == [1]


def test_samples_are_bounded_and_a_repeated_request_begins_none(hosts: Hosts) -> None:
    for number in range(1, 21):
        hosts.send(0, 1, request(number, second=number))
    for _ in range(4 * EVENTS_PER_VOTER):
        hosts.send(0, 1, request(20, second=21))
    reply = asyncio.run(hosts.ask(0, Control.ROUNDS, {}, 1))
    headers = msgspec.msgpack.decode(reply["rounds"], type=RoundsResponse).headers
    assert [each.id.unix_s for each in headers] == list(range(21 - SAMPLES_KEPT, 21))
    assert hosts.read_an_hour_later().latest.is_cut


def test_old_samples_are_freed_even_if_nobody_reads_them_and_nothing_is_committed(hosts: Hosts) -> None:
    tracemalloc.start()
    try:
        for number in range(1, 101):
            hosts.send(0, 1, request(number, second=number))
            hosts.samplers[0].received(3, replace(OPINION, body=bytes(SAMPLE_BYTES_MAX // 20)))
        held_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert held_bytes < 2 * SAMPLE_BYTES_MAX


def test_a_malformed_request_is_refused(hosts: Hosts) -> None:
    assert asyncio.run(hosts.ask(0, Control.ROUNDS, {"sample": 3}, 1))["refused"]


@pytest.mark.parametrize(
    "carrying",
    [
        lambda content: replace(OPINION, body=content),
        lambda content: Propose(1, 0, 5, b"", 0, content, 0, b""),
        lambda content: AppendEntries(1, 1, 3, 0, 0, 0, 1, (Entry(1, 1, 0, content),)),
        lambda content: Forward(1, 0, (content,)),
    ],
)
def test_large_messages_end_a_sample_instead_of_filling_the_memory(hosts: Hosts, carrying) -> None:
    hosts.send(0, 1, request())
    tracemalloc.start()
    try:
        for _ in range(40):
            hosts.samplers[0].received(3, carrying(bytes(SAMPLE_BYTES_MAX // 4)))
        held_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert held_bytes < 2 * SAMPLE_BYTES_MAX
    assert hosts.read_an_hour_later().latest.is_cut


def test_odd_messages_of_a_follower_neither_spoil_nor_displace_the_leaders_sample(hosts: Hosts) -> None:
    leader = hosts.samplers[0]
    leader.leader_changed(0, 1)
    hosts.send(0, 1, request())
    leader.received(3, TimeoutNow(1, 2**64 - 1, 3))
    for size in range(2 * PROPOSAL_DTYPE.itemsize):
        leader.received(3, replace(request(size + 2, second=size), records=b"\xff" * size))
    for records in (b"", b"\xff", b"\xff" * 99):
        leader.received(3, replace(OPINION, records=records))
        leader.received(3, replace(request(1_000 + len(records)), records=records, body=b""))
    leader.leader_changed(0, 2)
    assert hosts.read_an_hour_later().latest.lanes[0].state is LaneState.MEASURED


def test_a_veto_in_a_round_that_is_not_sampled_is_reported(hosts: Hosts) -> None:
    opinions = np.zeros(3, OPINION_DTYPE)
    opinions["veto"][1] = Veto.MEMORY
    hosts.send(0, 1, request())
    hosts.send(2, 0, replace(OPINION, request_id=2, step=8, records=opinions.tobytes()))
    hosts.send(1, 0, OPINION)
    found = hosts.read_an_hour_later()
    assert not any(lane.vetoes for lane in found.latest.lanes)
    assert (found.veto.node, found.veto.step, found.veto.code) == (2, 8, Veto.MEMORY)


def test_impossible_times_spoil_only_their_own_lane(hosts: Hosts) -> None:
    hosts.send(0, 1, request())
    hosts.samplers[1].sent(Sent(1 << 62, [0], OPINION))
    states = [lane.state for lane in hosts.read_an_hour_later().latest.lanes[:2]]
    assert states == [LaneState.MEASURED, LaneState.UNKNOWN]


def test_a_round_with_too_many_messages_is_not_drawn(hosts: Hosts) -> None:
    hosts.samplers[0].sent(Sent(hosts.clock_ns(), [1] * (MESSAGES_MAX + 1), request()))
    assert hosts.read_an_hour_later() == MeasuredRounds(absence=Absence.UNKNOWN)


def test_the_loss_of_the_leader_does_not_bring_back_a_former_leaders_round(hosts: Hosts) -> None:
    hosts.send(1, 2, request(), delay_ms=1_000)
    hosts.send(0, 2, request(second=2))
    assert hosts.read_an_hour_later().latest.leader == 0
    hosts.replies = {0: "node 0 cannot be reached"}
    assert hosts.read_an_hour_later().latest.leader == 0


def test_a_round_keeps_a_fault_that_has_been_cleared(hosts: Hosts) -> None:
    hosts.send(0, 1, request())
    hosts.has_fault = True
    hosts.send(0, 2, request())
    hosts.has_fault = False
    assert [lane.node for lane in hosts.read_an_hour_later().latest.lanes if lane.has_fault] == [2]


def test_vetoes_against_accepted_proposals_are_outvoted(hosts: Hosts) -> None:
    for node, rows in {1: [0], 2: [0], 3: [1, 2]}.items():
        opinions = np.zeros(3, OPINION_DTYPE)
        opinions["veto"][rows] = Veto.MEMORY
        hosts.send(0, node, request())
        hosts.send(node, 0, replace(OPINION, records=opinions.tobytes()))
    found = hosts.read_an_hour_later().latest
    assert found.vetoed == 1
    assert [lane.outvoted for lane in found.lanes] == [0, 0, 0, 2]


def test_a_vote_that_is_resent_to_all_counts_as_repeats(hosts: Hosts) -> None:
    hosts.send(0, 1, request())
    hosts.send(0, 1, Propose(1, 0, 5, b"", 0, b"", 0, b""))
    for receiver in (0, 0, 2, 3):
        hosts.send(1, receiver, Vote(1, Phase.NOTARIZE, 0, 5, b"one", 1, b""))
    purposes = [each.purpose for each in hosts.read_an_hour_later().latest.messages]
    assert purposes == [Purpose.OWN] * 3 + [Purpose.REPEAT] * 3


def test_broadcast_votes_are_the_rounds_own_until_they_are_resent(hosts: Hosts) -> None:
    hosts.send(0, 1, request())
    hosts.send(0, 1, Propose(1, 0, 5, b"", 0, b"", 0, b""))
    hosts.send(0, 1, Vote(1, Phase.FINALIZE, 0, 5, b"one", 0, b""))
    for _ in range(2):
        for receiver in (0, 2, 3):
            hosts.send(1, receiver, Vote(1, Phase.NOTARIZE, 0, 5, b"one", 1, b""), delay_ms=0)
        hosts.now_ns += 250 * MS
    purposes = Counter(each.purpose for each in hosts.read_an_hour_later().latest.messages)
    assert purposes == {Purpose.OWN: 6, Purpose.REPEAT: 3}


def test_a_leaders_vote_that_leaves_with_a_resent_proposal_is_a_repeat(hosts: Hosts) -> None:
    hosts.send(0, 1, request())
    for delay_ms in (250, 0):
        hosts.send(0, 1, Propose(1, 0, 5, b"", 0, b"", 0, b""), delay_ms)
    hosts.send(0, 1, Vote(1, Phase.FINALIZE, 0, 5, b"one", 0, b""))
    purposes = [each.purpose for each in hosts.read_an_hour_later().latest.messages]
    assert purposes == [Purpose.OWN] * 2 + [Purpose.REPEAT] * 2


def ordering_request(step: int, second: int = 1) -> Application:
    proposals = np.zeros(1, PROPOSAL_DTYPE)
    proposals["side"] = 1
    return replace(request(step, second), step=step, records=proposals.tobytes())


@pytest.fixture
def paused(hosts: Hosts) -> RoundSampler:
    """A follower whose sample of second 1 is complete."""
    sampler = hosts.samplers[1]
    sampler.leader_changed(0, 1)
    for step in range(FOLLOWER_STEPS + 1):
        assert not sampler.is_paused
        sampler.received(0, ordering_request(step))
    assert sampler.is_paused
    return sampler


def test_a_pause_skips_rounds_until_shortly_before_the_next_second(hosts: Hosts, paused: RoundSampler) -> None:
    hosts.now_ns += 899 * MS
    assert not paused.wants(ordering_request(9))
    assert not paused.wants(OPINION)
    hosts.now_ns += MS
    assert paused.wants(OPINION)


@pytest.mark.parametrize("message", [ordering_request(9, second=2), TimeoutNow(1, 1, 0)])
def test_the_next_second_or_an_election_ends_a_pause(paused: RoundSampler, message: Message) -> None:
    assert paused.wants(message)
    assert paused.wants(OPINION)


def test_a_heartbeat_does_not_end_a_pause(paused: RoundSampler) -> None:
    assert not paused.wants(CommittedEntries(1, 9, ()))
    assert paused.is_paused


def test_a_veto_is_noticed_during_a_pause(paused: RoundSampler) -> None:
    opinions = np.zeros(1, OPINION_DTYPE)
    opinions["veto"] = Veto.MEMORY
    paused.received(2, replace(OPINION, records=opinions.tobytes()))
    body = unpack(paused.response(application(Channel.CONTROL, Control.ROUNDS, {"sample": None})).body)
    assert msgspec.msgpack.decode(body["rounds"], type=RoundsResponse).veto.node == 2


def refuse_plan(hosts: Hosts, refusers: tuple[int, ...]) -> None:
    plain = request()
    planned = Application(Channel.OPINION, OpinionKind.PLANNED_REQUEST, 1, 7, 0, plain.records, bytes(8) + plain.body)
    body = msgspec.msgpack.encode(Refusal(Objection.OTHER_PLAN))
    for node in refusers:
        hosts.send(0, node, planned)
        hosts.send(node, 0, Application(Channel.OPINION, OpinionKind.REFUSAL, 1, 7, 0, b"", body))


@pytest.mark.parametrize(("refusers", "is_shown"), [((1, 1), False), ((1, 2), True)])
def test_a_plan_is_shown_as_refused_only_if_two_of_four_nodes_refuse(hosts: Hosts, refusers, is_shown) -> None:
    refuse_plan(hosts, refusers)
    assert (hosts.read_an_hour_later().refused is not None) == is_shown
