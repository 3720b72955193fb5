"""Carries opinions (votes on proposals) between the simulated nodes, and reports vetoed orders to the judge."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final, cast

import numpy as np
from numpy.typing import NDArray

from core.lab.simulation.network import Port
from core.lab.simulation.world import NODES, Key, World
from core.model.messages import OrderKind
from core.model.proposals import OPINION_DTYPE, Veto, unpack_proposals
from core.model.state.deadlines import Deadlines
from core.model.state.entries import LateOpinions, SignedOpinions, decode, encode_late_opinions
from core.model.state.order_messages import Execute
from core.model.toggles import Serialization
from core.node.context import NodeContext
from core.node.faults import Wire
from core.node.opinions import OpinionKind, Opinions, Request, unwrapped
from net.messages import Application

QUORUM: Final = 3
VETOES_NEEDED: Final = 2
LIES: Final = (
    "withholds all opinions",
    "withholds vetoes",
    "erases vetoes",
    "signs as its peers",
    "repeats an opinion",
)


class Peers:
    """The simulated nodes that give opinions on proposals, with their common response delay and veto probability."""

    def __init__(self) -> None:
        self.nodes: list[Peer] = []
        self.veto_chance = 0.0
        """Probability that a node vetoes an order, drawn again each time the node judges it."""
        self.judge_again = False
        """Whether a node's opinions follow from the proposals, as with a user's strategy on a recording."""
        self.delay_s = 0.0
        self.vetoers = list(NODES)
        """The nodes whose vetoes most recently reached a proposer."""


class Peer(Opinions):
    """One node's real `Opinions` component, with simulated links and random vetoes."""

    def __init__(self, context: NodeContext, world: World, peers: Peers, port: Port, deadlines: Deadlines) -> None:
        wire = cast(Wire, self)  # opinions need only `broadcast`
        super().__init__(
            context, wire, judge=self._toss, clock_ns=time.time_ns, deadlines=deadlines, judges_again=peers.judge_again
        )
        self._world, self._network, self._port = world, peers, port
        self._first_answers: dict[int, tuple[int, dict[int, NDArray[np.void]]]] = {}
        """By request id, the deadline of each of this node's proposals and the first responses to it, by peer."""
        self._verdicts: dict[bytes, NDArray[np.void]] = {}
        """If `judges_again`, the opinions on each batch of proposals. They survive `forget`."""
        peers.nodes.append(self)

    def forget(self) -> None:
        """Forget the opinions that this node has given, as a restart does."""
        self._given, self._given_bytes = {}, 0

    def begin(
        self, step: int, proposals: NDArray[np.void], bars: NDArray[np.void] | None, deadline_ms: int, after_index: int
    ) -> Request:
        request = super().begin(step, proposals, bars, deadline_ms, after_index)
        self._first_answers[request.message.request_id] = deadline_ms, {}
        return request

    def broadcast(self, peer_ids: Sequence[int], message: Application, *, round_id: int = 0) -> None:
        for peer in (self._network.nodes[each] for each in peer_ids):
            if self._port.is_up and peer._port.is_up:
                delay_s = 0.001 + self._world.noise.random() * (0.008 + self._network.delay_s)
                peer._port.process.after(delay_s, peer._receive, self._node, message)

    def _receive(self, sender: int, message: Application) -> None:
        if message.kind == OpinionKind.ANSWER and message.request_id in self._first_answers:
            deadline_ms, answers = self._first_answers[message.request_id]
            answers[sender] = np.frombuffer(message.records, OPINION_DTYPE)
            if len(answers) == QUORUM - 1:
                del self._first_answers[message.request_id]
                for rows in zip(*answers.values(), strict=True):
                    if sum(row["veto"] != 0 for row in rows) >= VETOES_NEEDED:
                        self._world.note(f"the peers veto instrument {rows[0]['instrument']} of step {message.step}")
                        self._world.judge.vetoed((self._node, message.step, deadline_ms, int(rows[0]["instrument"])))
                        self._network.vetoers = list(answers)
                        self._world.on_moment("veto")
        self.deliver(sender, unwrapped(message)[1] if message.kind == OpinionKind.REQUEST_AFTER else message)

    def _toss(self, step: int, proposals: NDArray[np.void], proposed_ns: int) -> NDArray[np.void]:
        noise, chance = self._world.noise, self._network.veto_chance
        orders = unpack_proposals(proposals).rows
        rows = [(step, 1.0, each.instrument, each.side, Veto.MEMORY * (noise.random() < chance)) for each in orders]
        if not self.judges_again:
            return np.array(rows, OPINION_DTYPE)
        self._world.counts["batches judged again"] += proposals.tobytes() in self._verdicts
        return self._verdicts.setdefault(proposals.tobytes(), np.array(rows, OPINION_DTYPE)).copy()


def tampered(message: Application, lie: str, node: int) -> Application:
    """Falsify the opinions in a leader's EXECUTE request. `lie`, one of `LIES`, says how; other messages pass as is."""
    if message.kind != OrderKind.EXECUTE or not (request := Execute.decode(message.body)).opinions:
        return message
    late = decode(request.opinions)
    assert isinstance(late, LateOpinions)
    kept = [each for each in late.opinions if not each.opinions["veto"].any()]
    for each in late.opinions if lie in ("erases vetoes", "signs as its peers") else ():
        rows = each.opinions.copy()
        rows["veto"] = 0
        signature = each.signature if lie == "erases vetoes" else Key(node).sign(rows.tobytes())
        kept.append(SignedOpinions(each.peer, rows, signature))
    if lie == "repeats an opinion":
        kept = [late.opinions[0]] * QUORUM
    opinions = encode_late_opinions(LateOpinions(late.index, late.part, tuple(kept)), Serialization.CAPNP)
    request.opinions = b"" if lie == "withholds all opinions" else opinions
    return request.message(message.step)
