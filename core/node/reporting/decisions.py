"""Explains decisions to monitors: the proposal, each node's opinion, and the reason for a denial."""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final

import numpy as np

from core.model.market.spec import MarketSpec
from core.model.orders import PREFIX, STOP_PREFIX, client_order_id
from core.model.orders.history import Decision, DeniedDecision, PeerOpinion
from core.model.orders.weights import WEIGHT_REASONS
from core.model.proposals import Reason, Side, Veto
from core.model.state.entries import DecisionBatch, LateOpinions, OpenDecision, PayloadKind, SignedOpinions, decode
from core.model.state.late_opinions import is_genuine
from net.consensus.certificate import Verifier
from net.consensus.payload_batch import payloads_of
from net.consensus.replica.history import History

DENIED_KEPT: Final = 100
DENIED_OF_A_STEP: Final = 20
"""Denied decisions kept per step. In a large market, thousands may be denied at once for the same reason."""
LATE_OPINIONS_KEPT: Final = 256
"""Number of `LateOpinions` that are kept, to explain vetoes that the gateway reports after the commit."""
ENTRIES_SEARCHED: Final = 64
"""Number of log entries that are searched for the opinions on a batch that was committed without them."""

Opinions = Sequence[tuple[int, np.void]]
"""Pairs of a peer and its row of OPINION_DTYPE."""
Place = tuple[int, int]
"""A payload's location: the log index of its entry, and its position within that entry."""


@dataclass(slots=True, kw_only=True)
class _Denial:
    batch: DecisionBatch
    position: int
    veto: int
    place: Place
    opinions: tuple[SignedOpinions, ...]
    unverified: tuple[SignedOpinions, ...] = ()
    """Opinions from a later entry. Voters do not check them, so they are verified when a monitor first asks."""


class DeniedDecisions:
    """Keeps the latest denied decisions as the log is applied."""

    def __init__(self, spec: MarketSpec) -> None:
        self._spec = spec
        self._kept: deque[_Denial] = deque(maxlen=DENIED_KEPT)
        self._late: deque[LateOpinions] = deque(maxlen=LATE_OPINIONS_KEPT)
        self._unexplained: deque[_Denial] = deque(maxlen=DENIED_KEPT)
        """Denied decisions whose opinions are not in the log yet."""

    def applied(self, batch: DecisionBatch, vetoes: Iterable[int], place: Place = (0, 0)) -> None:
        """Keep the denied rows of a batch; `vetoes` has a code for each row."""
        denied = ((at, veto) for at, veto in enumerate(vetoes) if veto not in (Veto.NONE, Veto.DUPLICATE))
        for at, veto in islice(denied, DENIED_OF_A_STEP):
            self._keep(batch, at, veto, place)

    def vetoed(self, decisions: Sequence[tuple[OpenDecision, int]]) -> None:
        """Record up to `DENIED_OF_A_STEP` decisions that were vetoed after their commit, each with its `Veto` code."""
        for decision, veto in decisions[:DENIED_OF_A_STEP]:
            self._keep(decision.batch(), decision.position, veto, (decision.committed.entry.index, decision.part))

    def opinions_logged(self, late: LateOpinions) -> None:
        """Attach newly logged opinions to the denied decisions of the earlier entry that they refer to."""
        self._late.append(late)
        for _ in range(len(self._unexplained)):
            denial = self._unexplained.popleft()
            if denial.place == (late.index, late.part):
                denial.unverified = late.opinions
            elif denial.place[0] + ENTRIES_SEARCHED > late.index:
                self._unexplained.append(denial)

    def _keep(self, batch: DecisionBatch, at: int, veto: int, place: Place) -> None:
        denial = _Denial(batch=batch, position=at, veto=veto, place=place, opinions=batch.opinions)
        self._kept.append(denial)
        if batch.opinions:
            return
        logged = (each.opinions for each in reversed(self._late) if each.index == place[0] and each.part == place[1])
        denial.unverified = next(logged, ())
        if not denial.unverified:
            self._unexplained.append(denial)

    def latest_verified(self, verifier: Verifier | None) -> list[DeniedDecision]:
        """Return the denied decisions, newest first. With a `verifier`, leave out late opinions that it rejects."""
        found = []
        for denial in reversed(self._kept):
            if denial.unverified:
                denial.opinions = _genuine(denial.unverified, denial.batch, verifier)
                denial.unverified = ()
            row = denial.batch.proposals[denial.position]
            found.append(self._told(denial.batch.proposer, row, _opinions(denial.opinions, row), denial.veto))
        return found

    def _told(self, proposer: int, row: np.void, opinions: Opinions, veto: int) -> DeniedDecision:
        at, spec = int(row["instrument"]), self._spec
        return DeniedDecision(
            step=int(row["step"]),
            instrument=spec.symbols[at],
            side=_words(Side, row["side"]),
            quantity=spec.amount(at, int(row["quantity"])),
            limit_price=float(row["limit_price"]) * spec.tick_sizes[at],
            veto=_words(Veto, veto),
            decision=_decision(proposer, row, opinions, spec),
        )


def decision_of(
    history: History,
    spec: MarketSpec,
    order: str,
    epoch: int,
    index: int,
    position: int,
    verifier: Verifier | None = None,
) -> Decision:
    """Return the decision behind an order, located in the log by `epoch`, `index` and `position`.

    With a `verifier`, leave out late opinions that it rejects.
    Raises ValueError if the entry holds no such decision or has been compacted away.
    """
    found = history.between(index, index)
    if not found:
        raise ValueError(
            f"cannot show the decision: this node only keeps the log from entry {history.first_index:,} onwards"
        )
    for part, payload in enumerate(payloads_of(found[0].entry)):
        name = client_order_id(epoch, index, position, hashlib.sha256(payload).digest())
        if order in (name, STOP_PREFIX + name.removeprefix(PREFIX)):
            batch = decode(payload)
            assert isinstance(batch, DecisionBatch)
            row = batch.proposals[position]
            signed = batch.opinions or _genuine(_late_opinions(history, index, part), batch, verifier)
            return _decision(batch.proposer, row, _opinions(signed, row), spec)
    raise ValueError(f"cannot show the decision: log entry {index:,} holds no decision for this order")


def _late_opinions(history: History, index: int, part: int) -> tuple[SignedOpinions, ...]:
    """Return the opinions on payload `part` of entry `index` that were logged in a later entry, if any."""
    for committed in history.between(index + 1, index + ENTRIES_SEARCHED):
        for payload in payloads_of(committed.entry):
            late = decode(payload) if payload.startswith(bytes([PayloadKind.LATE_OPINIONS])) else None
            if isinstance(late, LateOpinions) and (late.index, late.part) == (index, part):
                return late.opinions
    return ()


def _genuine(
    opinions: Iterable[SignedOpinions], batch: DecisionBatch, verifier: Verifier | None
) -> tuple[SignedOpinions, ...]:
    by_peer = {each.peer: each for each in opinions}
    return tuple(each for each in by_peer.values() if verifier is None or is_genuine(each, batch, verifier))


def _opinions(opinions: Iterable[SignedOpinions], row: np.void) -> list[tuple[int, np.void]]:
    return [
        (signed.peer, each.copy())
        for signed in opinions
        for each in signed.opinions[signed.opinions["instrument"] == row["instrument"]]
    ]


def _decision(proposer: int, row: np.void, opinions: Opinions, spec: MarketSpec) -> Decision:
    is_weighted = int(row["reason"]) in WEIGHT_REASONS
    return Decision(
        proposer=proposer,
        agent="your own strategy" if is_weighted or row["reason"] == Reason.OWN else _words(Reason, row["reason"]),
        confidence=1.0 if is_weighted else float(row["confidence"]),
        target=spec.amount(int(row["instrument"]), int(row["target"])),
        opinions=tuple(
            PeerOpinion(peer, _words(Side, each["side"]), float(each["confidence"]), _veto(each["veto"]))
            for peer, each in opinions
        ),
    )


def _veto(code: int) -> str:
    return "" if code == Veto.NONE else _words(Veto, code)


def _words(kind: type[Side | Veto | Reason], code: int) -> str:
    """Return the name of the enumeration member `code` in lower-case words, or "number N" if it is unknown."""
    try:
        return kind(int(code)).name.lower().replace("_", " ")
    except ValueError:
        return f"number {code}"
