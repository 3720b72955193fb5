"""Keeps a faulty peer from spoiling a quorum of opinions with a wrong signature."""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.model.toggles import Consensus
from core.node.opinions import Opinions, Request, bars_of
from core.state.entries import SignedOpinions, opinion_bytes
from core.state.machine import SwarmState
from net.identity import verify_signature


class VerifiedOpinions(Opinions):
    """In Byzantine mode, counts only the responses that the voters and the gateway would accept."""

    def __init__(self, *, state: SwarmState, **opinions_arguments: Any) -> None:
        super().__init__(peers=state.membership.voters, quorum=state.opinion_quorum, **opinions_arguments)
        self._state = state

    def begin(
        self, step: int, proposals: NDArray[np.void], bars: NDArray[np.void] | None, deadline_ms: int, after_index: int
    ) -> Request:
        request = super().begin(step, proposals, bars, deadline_ms, after_index)
        if self._state.toggles.consensus is not Consensus.BFT:
            return request
        signed_bars = None if bars is None else bars_of(proposals, bars)
        terms = b"" if request.claim is None else request.claim.terms

        def is_signed(response: SignedOpinions) -> bool:
            key = self._state.membership.voter_keys.get(response.peer)
            covered = opinion_bytes(response.peer, proposals, response.opinions, signed_bars, deadline_ms, terms=terms)
            return key is not None and verify_signature(key, covered, response.signature)

        request.accepts = is_signed
        return request
