"""Verifies and counts the opinions on a batch that was committed before its opinions arrived (single-round
execution)."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from core.model.proposals import tally, unpack_proposals
from core.model.state.entries import DecisionBatch, LateOpinions, SignedOpinions, decode, opinion_bytes
from core.model.state.machine import SwarmState
from core.model.state.portfolio import Portfolio
from net.consensus.certificate import Verifier


def portfolio_before(state: SwarmState, step: int, proposals: NDArray[np.void]) -> Portfolio:
    """Return the portfolio without the reservations of `proposals`, for reading only.

    A slow node may have applied their entry before it judges them, and must not count their orders twice.
    """
    instruments = set(unpack_proposals(proposals).instruments)
    own = [name for name, each in state.open_decisions.items() if each.step == step and each.instrument in instruments]
    if not own:
        return state.portfolio
    return state.portfolio.without_orders(own)


def is_genuine(signed: SignedOpinions, batch: DecisionBatch, verifier: Verifier) -> bool:
    """Return whether a voter other than the proposer signed these opinions on exactly this batch."""
    covered = opinion_bytes(
        signed.peer, batch.proposals, signed.opinions, batch.bars, batch.deadline_ms, terms=batch.terms
    )
    is_whole = signed.opinions.size == batch.proposals.size
    return signed.peer != batch.proposer and is_whole and verifier.verifies(signed.peer, covered, signed.signature)


def late_vetoes(
    batch: DecisionBatch, payload: bytes, electorates: Sequence[Verifier], *, is_byzantine: bool = False
) -> list[int]:
    """Return a `Veto` code for each row of `batch`, from the encoded `LateOpinions` in `payload`.

    Raises ValueError unless a quorum of one of the voter sets in `electorates` signed the opinions. `is_byzantine`
    means that the batch was committed in Byzantine mode, where no unsigned claim of the sender counts.
    """
    late = decode(payload) if payload else None
    if not isinstance(late, LateOpinions):
        raise ValueError("the entry holds no opinions of other nodes, and none came with it")  # noqa: TRY004 - bad data
    for verifier in electorates:
        by_peer = {each.peer: each.opinions for each in late.opinions if is_genuine(each, batch, verifier)}
        voters = verifier.nodes
        needed = verifier.quorum
        if is_byzantine and batch.proposer not in voters:
            needed += 1  # a removed proposer is not part of this quorum
        if len(by_peer) + 1 >= needed:
            # A previous leader may have received the veto of a node that is silent now.
            silent = len(set(voters) - {batch.proposer, *by_peer}) if late.is_recalled and not is_byzantine else 0
            codes: list[int] = tally(batch.proposals, by_peer, len(voters), silent).tolist()
            return codes
    raise ValueError("too few of the opinions that came with the entry are signed by voting nodes")
