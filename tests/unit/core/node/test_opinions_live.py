"""Peers judge a live market's proposals by the prices that their own exchange told them."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import numpy as np
import pytest
from nacl.signing import SigningKey

from core.model.proposals import OPINION_DTYPE, PROPOSAL_DTYPE, Veto, bar_rows
from core.model.state.entries import SignedOpinions, opinion_bytes
from core.node.opinions import Opinions, OtherBarsError, bars_in
from net.messages import Application
from tests.support.node_context import opinions_of
from tests.support.simulation.virtual_network import run_virtually

KEYS = [SigningKey(bytes([node + 1]) * 32) for node in range(4)]


def bars(close: int, count: int = 2) -> np.ndarray:
    return bar_rows(np.full(count, 5), np.arange(count), np.full((count, 5), close))


def proposals(*instruments: int) -> np.ndarray:
    rows = np.zeros(len(instruments), PROPOSAL_DTYPE)
    rows["step"], rows["instrument"] = 5, instruments
    return rows


class Room:
    """Four nodes that hear each other at once; each has its own bars of step 5."""

    def __init__(self, closes: Sequence[int | None]) -> None:
        self.own = [None if close is None else bars(close) for close in closes]
        self.nodes = [self._node(node) for node in range(4)]

    def _node(self, node: int) -> Opinions:
        def judge(step: int, rows: np.ndarray, asked_ns: int) -> np.ndarray:
            opinions = np.zeros(len(rows), OPINION_DTYPE)
            opinions["step"], opinions["instrument"] = rows["step"], rows["instrument"]
            return opinions

        wire = self

        class From:
            def broadcast(self, peers: Sequence[int], message: Application, *, round_id: int = 0) -> None:
                for peer in peers:
                    wire.carry(node, peer, message)

        return opinions_of(node, wire=From(), judge=judge, sign=lambda said: KEYS[node].sign(said).signature)

    def carry(self, sender: int, to: int, message: Application) -> None:
        asked = bars_in(message)
        if message.kind == 1 and asked is not None:
            mine = self.own[to]
            if mine is not None:
                self.nodes[to].deliver(sender, message, mine[asked["instrument"]])
        else:
            self.nodes[to].deliver(sender, message)

    def ask(self, rows: np.ndarray) -> tuple[SignedOpinions, ...]:
        """Who answers does so at once."""

        async def sitting() -> tuple[SignedOpinions, ...]:
            async with asyncio.timeout(0.1):
                return await self.nodes[0].ask(5, rows, self.own[0])

        return run_virtually(sitting())


def test_peers_sign_over_the_bars_that_they_were_shown() -> None:
    rows = proposals(1)
    answers = Room([100, 100, 100, 100]).ask(rows)
    assert len(answers) >= 2
    for answer in answers:
        assert (answer.opinions["veto"] == Veto.NONE).all()
        said = opinion_bytes(answer.peer, rows, answer.opinions, bars(100)[1:])
        KEYS[answer.peer].verify_key.verify(said, answer.signature)


def test_one_peer_with_other_prices_vetoes_and_two_are_believed() -> None:
    answers = Room([100, 101, 100, 100]).ask(proposals(0, 1))
    assert {answer.peer: set(answer.opinions["veto"].tolist()) for answer in answers[:2]} == {
        1: {int(Veto.BAR_DIFFERS)},
        2: {0},
    }
    with pytest.raises(OtherBarsError) as other:
        Room([100, 101, 101, 101]).ask(proposals(0, 1))
    assert other.value.bars.tobytes() == bars(101).tobytes()


def test_peers_that_contradict_each_other_too_are_not_believed() -> None:
    answers = Room([100, 101, 102, None]).ask(proposals(0))
    assert [set(answer.opinions["veto"].tolist()) for answer in answers] == [{int(Veto.BAR_DIFFERS)}] * 2


def test_a_peer_without_its_bars_does_not_answer() -> None:
    with pytest.raises(TimeoutError):
        Room([100, 100, None, None]).ask(proposals(0))
