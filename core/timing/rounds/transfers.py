"""Pairs the sends and receipts in the nodes' samples, and selects the messages of one round."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from core.model.toggles import Consensus
from core.timing.rounds.evidence import Batch, CommitRow, ElectionId, Label, MessageRow, RoundSample
from core.timing.rounds.model import ELECTION_KINDS, PLAN_KINDS, MessageKind

CHECK_KINDS: Final = (MessageKind.CHECK_REQUEST, MessageKind.OPINION, *PLAN_KINDS)
_REPLY_KINDS: Final = (MessageKind.ACKNOWLEDGEMENT, MessageKind.REFUSAL)
ELECTION_NS_MAX: Final = 3_000_000_000
"""A node that is cut off asks for the same term again and again. Attempts older than this are left out."""


class End(NamedTuple):
    """One end of a message: a row of a node's sample, and its position there."""

    position: int
    row: MessageRow


@dataclass(slots=True, eq=False)
class Transfer:
    """One message to one receiver, with the ends that were recorded."""

    sender: int
    receiver: int
    label: Label
    vetoes: bytes
    sent: End | None = None
    received: End | None = None

    def end_on(self, node: int) -> End | None:
        if node == self.sender:
            return self.sent
        return self.received if node == self.receiver else None


def pair(samples: Mapping[int, RoundSample]) -> list[Transfer]:
    """Return all messages in the samples. Equal messages on one link are paired in order."""
    transfers: dict[tuple[object, ...], Transfer] = {}
    for node, sample in samples.items():
        repeats: Counter[tuple[int, int, Label]] = Counter()
        for position, row in enumerate(sample.rows):
            if not isinstance(row, MessageRow):
                continue
            key = (node, row.peer, row.label) if row.is_sent else (row.peer, node, row.label)
            repeats[key] += 1
            transfer = transfers.setdefault((key, repeats[key]), Transfer(*key, vetoes=row.vetoes))
            if row.is_sent:
                transfer.sent = End(position, row)
            else:
                transfer.received = End(position, row)
                transfer.vetoes = row.vetoes  # what arrived counts, whatever the sender reports
    return list(transfers.values())


def ends_on(node: int, transfers: Sequence[Transfer]) -> list[tuple[End, Transfer]]:
    """Return the messages that a node recorded, in its own order."""
    ends = [(end, each) for each in transfers if (end := each.end_on(node)) is not None]
    return sorted(ends, key=lambda each: each[0].position)


def of_election(
    transfers: Sequence[Transfer], election: ElectionId, mode: Consensus, ended_ns: Mapping[int, int]
) -> list[Transfer]:
    """Select an election's messages. `ended_ns` is when each node learned the result, on its own clock."""

    def is_recent(transfer: Transfer) -> bool:
        ends = ((transfer.end_on(node), at_ns) for node, at_ns in ended_ns.items())
        return all(end is None or abs(at_ns - end.row.at_ns) < ELECTION_NS_MAX for end, at_ns in ends)

    subject = (election.epoch, election.term, mode is Consensus.BFT)
    return [
        each
        for each in transfers
        if each.label.kind in ELECTION_KINDS
        and (each.label.epoch, each.label.first, each.label.is_byzantine) == subject
        and is_recent(each)
    ]


def of_check(transfers: Sequence[Transfer], leader: int, batch: Batch) -> list[Transfer]:
    """Select a batch's requests for opinions, their responses, and the polls that followers held in between."""
    checks = [
        each
        for each in transfers
        if each.label.kind in CHECK_KINDS
        and (each.label.first, each.label.tag) == (batch.request_id, batch.step)
        and leader in (each.sender, each.receiver)
    ]
    of_step = [each for each in transfers if each.label.tag == batch.step]
    polls = [each for each in of_step if each.label.kind is MessageKind.POLL and _is_during_check(each, checks)]
    poll_ids = {(each.sender, each.label.first) for each in polls}
    stances = (each for each in of_step if each.label.kind is MessageKind.STANCE)
    return checks + polls + [each for each in stances if (each.receiver, each.label.first) in poll_ids]


def _is_during_check(poll: Transfer, checks: Sequence[Transfer]) -> bool:
    """Return whether a poll's sender had received the request, and had not yet responded."""
    if poll.sent is None:
        return False
    earlier = [end for end, _ in ends_on(poll.sender, checks) if end.position < poll.sent.position]
    return bool(earlier) and not any(end.row.is_sent for end in earlier)


def of_batch(transfers: Sequence[Transfer], leader: int, batch: Batch, commit: CommitRow | None) -> list[Transfer]:
    """Select the messages about a batch and its log entry. Raises LookupError if the leader did not send the batch."""
    checks = of_check(transfers, leader, batch)
    request, _ = ends_on(leader, checks)[0]
    later = [end.row for end, _ in ends_on(leader, transfers) if end.row.is_sent and end.position > request.position]
    if commit is None:
        # Only a commit names the batch's entry. Without one, take the next entry that the leader proposed.
        proposal = next((row.label for row in later if row.label.kind is MessageKind.PROPOSAL), None)
        if proposal is None:
            return checks
        if proposal.is_byzantine:
            return checks + _of_blocks(transfers, proposal.epoch, {proposal.last})
        return checks + _of_raft_entry(transfers, proposal.epoch, proposal.last)
    selected = checks + _of_raft_entry(transfers, commit.epoch, commit.index)
    if commit.height is not None:
        forwards = {row.label for row in later if row.label.kind is MessageKind.FORWARD and row.at_ns < commit.at_ns}
        selected += [each for each in transfers if each.label in forwards]
        selected += _of_blocks(transfers, commit.epoch, _heights_sent_with(commit.height, later))
    return selected


def _heights_sent_with(height: int, sent: Sequence[MessageRow]) -> set[int]:
    """Return `height`, and the lower ones that were proposed in the same transmission and must be committed first.

    The previous orders' fills get a Byzantine block of their own, whereas Raft sends both entries in one message.
    """
    blocks = [row for row in sent if row.label.kind is MessageKind.PROPOSAL and row.label.is_byzantine]
    sent_ns = next((row.at_ns for row in blocks if row.label.first == height), None)
    return {height, *(row.label.first for row in blocks if row.at_ns == sent_ns and row.label.first < height)}


def _of_blocks(transfers: Sequence[Transfer], epoch: int, heights: set[int]) -> list[Transfer]:
    return [
        each
        for each in transfers
        if each.label.is_byzantine
        and each.label.kind not in ELECTION_KINDS
        and each.label.epoch == epoch
        and each.label.first in heights
    ]


def _of_raft_entry(transfers: Sequence[Transfer], epoch: int, index: int) -> list[Transfer]:
    raft = [each for each in transfers if not each.label.is_byzantine and each.label.epoch == epoch]
    covering = [each for each in raft if each.label.first <= index <= each.label.last]
    proposals = [each for each in covering if each.label.kind is MessageKind.PROPOSAL]
    selected = proposals + [each for each in covering if each.label.kind is MessageKind.COMMIT_NOTICE]
    # Replies to heartbeats also acknowledge the entry, so take one reply for each proposal.
    replies: defaultdict[tuple[int, int, int, int | None], deque[Transfer]] = defaultdict(deque)
    for each in raft:
        if each.label.kind in _REPLY_KINDS:
            stored = None if each.label.kind is MessageKind.REFUSAL else each.label.last
            replies[each.receiver, each.sender, each.label.tag, stored].append(each)
    for each in proposals:
        acknowledgements = replies[each.sender, each.receiver, each.label.tag, each.label.last]
        refusals = replies[each.sender, each.receiver, each.label.tag, None]
        if waiting := acknowledgements or refusals:
            selected.append(waiting.popleft())
    return selected
