"""Finds the chain of messages that ended a round. Its length is the round's number of message delays.

The chain follows the order of events on each node and never compares two clocks. A replica reports which message made
it send another one. Only for what a timer or the application sent is the cause inferred.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from core.model.proposals import veto_quorum
from core.timing.rounds.evidence import Header
from core.timing.rounds.model import ELECTION_KINDS, MessageKind
from core.timing.rounds.transfers import CHECK_KINDS, Transfer, ends_on

_COUNTED_KINDS: Final = (
    *(MessageKind.ACKNOWLEDGEMENT, MessageKind.VOTE, MessageKind.FINAL_VOTE),
    *(MessageKind.PRE_VOTE, MessageKind.BALLOT),
)


def _cause_in_check(transfer: Transfer, received: Sequence[Transfer]) -> Transfer | None:
    """Return which of the messages that a follower had `received` led to its poll, stance, opinion or refusal."""
    if transfer.label.kind is MessageKind.STANCE:
        polls = (each for each in received if each.label.kind is MessageKind.POLL)
        return next((each for each in polls if each.sender == transfer.receiver), None)
    stances = [each for each in received if each.label.kind is MessageKind.STANCE]
    if stances and transfer.label.kind is not MessageKind.POLL:
        return stances[-1]
    return next((each for each in received if each.label.kind is MessageKind.CHECK_REQUEST), None)


def deciding_refusal(header: Header, transfers: Sequence[Transfer]) -> Transfer | None:
    """Return the message with which f + 1 voters had refused the leader's plan; None if fewer did."""
    refusers = set()
    for _, each in ends_on(header.id.leader, transfers):
        if each.label.kind is MessageKind.PLAN_REFUSAL and each.sender in header.voters:
            refusers.add(each.sender)
            if len(refusers) == veto_quorum(len(header.voters)):
                return each
    return None


class CausalChain:
    """The causes among the messages of one round."""

    def __init__(self, header: Header, transfers: Sequence[Transfer]) -> None:
        self._leader = header.id.leader
        self._transfers = transfers
        self._needed = 0 if header.batch is None else header.opinion_quorum - 1
        first_opinions: dict[int, Transfer] = {}
        for each in self._receipts(self._leader).values():
            if each.label.kind is MessageKind.OPINION and each.sender in header.voters:
                first_opinions.setdefault(each.sender, each)
        self.opinions = list(first_opinions.values())[: self._needed]
        """The opinions that the leader counted, in order of arrival."""

    @property
    def deciding_opinion(self) -> Transfer | None:
        """The opinion that completed the quorum, if any did."""
        if self.opinions and len(self.opinions) == self._needed:
            return self.opinions[-1]
        return None

    def path_to(self, last: Transfer | None) -> list[Transfer]:
        """Return the chain that ends with `last`. It is incomplete if its first message has no record of sending."""
        path: list[Transfer] = []
        while last is not None and last not in path:  # a faulty node may report a loop
            path.insert(0, last)
            last = self._cause_of(last)
        return path

    def quorums(self, outcome_cause: Transfer | None) -> list[Transfer]:
        """Return the messages that completed a quorum: the votes on the way to the outcome, and the last opinion."""
        path = self.path_to(outcome_cause)
        found = [each for each in path if each.label.kind in _COUNTED_KINDS]
        if path and path[-1].label.kind is MessageKind.GIVE_UP:
            found.append(path[-1])
        if self.deciding_opinion is not None:
            found.append(self.deciding_opinion)
        return found

    def cause_at(self, node: int, position: int, reported: int | None) -> Transfer | None:
        """Return the message that led to a row of a node's sample.

        That is the `reported` cause if it belongs to this round. Otherwise it is the last consensus message that the
        node had received or, before any, the deciding opinion.
        """
        earlier = {at: each for at, each in self._receipts(node).items() if at < position}
        if reported is not None and reported in earlier:
            return earlier[reported]
        consensus = [each for each in earlier.values() if each.label.kind not in CHECK_KINDS]
        if consensus:
            return consensus[-1]
        return self.deciding_opinion if self.deciding_opinion in earlier.values() else None

    def _cause_of(self, transfer: Transfer) -> Transfer | None:
        label = transfer.label
        if transfer.sent is None or label.kind is MessageKind.CHECK_REQUEST:
            return None
        receipts = self._receipts(transfer.sender)
        if label.kind in CHECK_KINDS:
            return _cause_in_check(transfer, [each for at, each in receipts.items() if at < transfer.sent.position])
        reported = transfer.sent.row.cause
        if reported is not None and reported in receipts:
            return receipts[reported]
        if label.kind in ELECTION_KINDS:  # a timeout began the election
            return None
        if label.kind is MessageKind.VOTE:
            # A node that votes after its check has not waited for the votes that others broadcast in the meantime.
            for each in receipts.values():
                is_block = each.label.kind is MessageKind.PROPOSAL and each.label.is_byzantine
                if is_block and each.label.first == label.first:
                    return each
        # A delayed or repeated copy has the cause of the first one.
        first = next(
            end
            for end, each in ends_on(transfer.sender, self._transfers)
            if end.row.is_sent and (each.label.kind, each.label.is_byzantine) == (label.kind, label.is_byzantine)
        )
        return self.cause_at(transfer.sender, first.position, first.row.cause)

    def _receipts(self, node: int) -> dict[int, Transfer]:
        return {end.position: each for end, each in ends_on(node, self._transfers) if not end.row.is_sent}
