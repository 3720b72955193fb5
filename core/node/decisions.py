"""Explains decisions to monitors: the proposal, each node's opinion, and the reason for a denial."""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Final

import numpy as np

from core.market.spec import MarketSpec
from core.model.order_history import Decision, DeniedDecision, PeerOpinion
from core.model.orders import client_order_id
from core.model.proposals import Reason, Side, Veto
from core.state.entries import DecisionBatch, decode
from net.consensus.payload_batch import payloads_of
from net.consensus.replica.history import History

DENIED_KEPT: Final = 100
DENIED_OF_A_STEP: Final = 20
"""Denied decisions kept per step. In a large market, thousands may be denied at once for the same reason."""

Opinions = Sequence[tuple[int, np.void]]
"""A peer and its row of OPINION_DTYPE, each."""


class DeniedDecisions:
    """The latest, as the log is applied."""

    def __init__(self, spec: MarketSpec) -> None:
        self._spec = spec
        self._kept: deque[tuple[int, np.void, Opinions, int]] = deque(maxlen=DENIED_KEPT)

    def applied(self, batch: DecisionBatch, vetoes: Iterable[int]) -> None:
        """A batch was decided; `vetoes` are why not, by row."""
        denied = ((at, veto) for at, veto in enumerate(vetoes) if veto not in (Veto.NONE, Veto.DUPLICATE))
        for at, veto in islice(denied, DENIED_OF_A_STEP):
            row = batch.proposals[at].copy()  # a view would keep all the others
            self._kept.append((batch.proposer, row, _opinions(batch, row), veto))

    def latest(self) -> list[DeniedDecision]:
        """The newest first."""
        return [self._told(*each) for each in reversed(self._kept)]

    def _told(self, proposer: int, row: np.void, opinions: Opinions, veto: int) -> DeniedDecision:
        at, spec = int(row["instrument"]), self._spec
        return DeniedDecision(
            step=int(row["step"]),
            instrument=spec.symbols[at],
            side=_words(Side, row["side"]),
            quantity=float(row["quantity"]) * spec.lot_sizes[at],
            limit_price=float(row["limit_price"]) * spec.tick_sizes[at],
            veto=_words(Veto, veto),
            decision=_decision(proposer, row, opinions, spec),
        )


def decision_of(history: History, spec: MarketSpec, order: str, epoch: int, index: int, position: int) -> Decision:
    """The decision that an order comes from; the last three say where in the log. Raises ValueError where the log has
    none, or does not reach back so far.
    """
    found = history.between(index, index)
    if not found:
        raise ValueError(
            f"cannot show the decision: this node only keeps the log from entry {history.first_index:,} onwards"
        )
    for payload in payloads_of(found[0].entry):
        if client_order_id(epoch, index, position, hashlib.sha256(payload).digest()) == order:
            batch = decode(payload)
            assert isinstance(batch, DecisionBatch)
            row = batch.proposals[position]
            return _decision(batch.proposer, row, _opinions(batch, row), spec)
    raise ValueError(f"cannot show the decision: log entry {index:,} holds no decision for this order")


def _opinions(batch: DecisionBatch, row: np.void) -> Opinions:
    return [
        (signed.peer, each.copy())
        for signed in batch.opinions
        for each in signed.opinions[signed.opinions["instrument"] == row["instrument"]]
    ]


def _decision(proposer: int, row: np.void, opinions: Opinions, spec: MarketSpec) -> Decision:
    return Decision(
        proposer=proposer,
        agent="your own strategy" if row["reason"] == Reason.OWN else _words(Reason, row["reason"]),
        confidence=float(row["confidence"]),
        target=float(row["target"]) * spec.lot_sizes[int(row["instrument"])],
        opinions=tuple(
            PeerOpinion(peer, _words(Side, each["side"]), float(each["confidence"]), _veto(each["veto"]))
            for peer, each in opinions
        ),
    )


def _veto(code: int) -> str:
    return "" if code == Veto.NONE else _words(Veto, code)


def _words(kind: type[Side | Veto | Reason], code: int) -> str:
    """The name in words; the number of what is of another release, or of an agent that was added."""
    try:
        return kind(int(code)).name.lower().replace("_", " ")
    except ValueError:
        return f"number {code}"
