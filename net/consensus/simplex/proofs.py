"""Collects proofs that a node signed contradictory votes, and relays them to the peers."""

from __future__ import annotations

from net.consensus.certificate import Verifier
from net.consensus.effects import Evidence
from net.consensus.outbox import Outbox
from net.consensus.simplex.state import BftState
from net.consensus.simplex.votes import PROOFS_PER_CULPRIT_MAX, Contradiction, EvidenceError
from net.messages import EvidenceNotice


class Proofs:
    """Tracks the known proofs of contradictory votes, one per culprit and reason."""

    def __init__(self, state: BftState, verifier: Verifier, out: Outbox) -> None:
        self._state = state
        self._verifier = verifier
        self._out = out
        self._reasons: dict[int, set[str]] = {}

    def add(self, contradiction: Contradiction) -> None:
        """Report a verified proof and broadcast it once, since other replicas may have seen only one of the votes."""
        reasons = self._reasons.setdefault(contradiction.culprit, set())
        if len(reasons) >= PROOFS_PER_CULPRIT_MAX or contradiction.reason in reasons:
            return
        reasons.add(contradiction.reason)
        self._out.add(Evidence(contradiction.culprit, contradiction.reason, contradiction.encode()))
        state = self._state
        notice = EvidenceNotice(state.epoch.number, state.witness, contradiction.first, contradiction.second)
        self._out.send_all([notice])

    def on_notice(self, sender: int, notice: EvidenceNotice) -> None:
        state = self._state
        contradiction = Contradiction(state.context, notice.first, notice.second)
        reasons = self._reasons.get(contradiction.culprit, ())
        known = contradiction.reason in reasons or contradiction.culprit == state.node
        if notice.witness is not state.witness or known or len(reasons) >= PROOFS_PER_CULPRIT_MAX:
            return
        try:
            contradiction.check(self._verifier)
        except EvidenceError as error:
            self._out.suspect(sender, f"passed on false evidence: {error}")
            return
        self.add(contradiction)
