"""A peer signs the deadline with its opinion, and vetoes one that is too far ahead or has passed."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import numpy as np
import pytest

from core.model.proposals import OPINION_DTYPE, Side, Veto
from core.model.state.deadlines import Deadlines
from core.model.state.entries import opinion_bytes
from core.node.opinions import Opinions
from net.messages import Application
from tests.support.node_context import opinions_of
from tests.support.state.generations import signer
from tests.support.state.machine import proposals

NOW_MS = 1_000_000


@pytest.mark.parametrize(
    ("ahead_ms", "veto"), [(11_000, Veto.NONE), (11_001, Veto.CLOCK_SKEW), (1, Veto.NONE), (-22_000, Veto.CLOCK_SKEW)]
)
def test_a_deadline_that_has_passed_or_is_beyond_lifetime_and_skew_is_vetoed(ahead_ms: int, veto: Veto) -> None:
    class Wire:
        def broadcast(self, peer_ids: Sequence[int], message: Application, *, round_id: int = 0) -> None:
            for peer in peer_ids:
                nodes[peer].deliver(1 - peer, message)

    def node(number: int) -> Opinions:
        judge = lambda step, rows, asked_ns: np.zeros(rows.size, OPINION_DTYPE)  # noqa: E731
        return opinions_of(
            number,
            wire=Wire(),
            judge=judge,
            sign=signer(number),
            voters=(0, 1),
            quorum=2,
            clock_ns=lambda: NOW_MS * 10**6,
            deadlines=Deadlines(10_000, 1_000),
        )

    nodes, rows = [node(0), node(1)], proposals(0, (0, Side.BUY, 10, 5_000))
    (signed,) = asyncio.run(nodes[0].ask(0, rows, None, NOW_MS + ahead_ms))
    assert signed.opinions["veto"].tolist() == [veto]
    assert signed.signature == signer(1)(opinion_bytes(1, rows, signed.opinions, None, NOW_MS + ahead_ms))
