"""Separates the messages that a round needs from repeats, and from the votes on earlier entries."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from typing import Final

from core.timing.rounds.evidence import Label
from core.timing.rounds.model import MessageKind, Purpose
from core.timing.rounds.transfers import Transfer

_VOTES: Final = (MessageKind.VOTE, MessageKind.FINAL_VOTE)
_FROM_PROPOSER: Final = (MessageKind.PROPOSAL, MessageKind.CERTIFICATE, MessageKind.COMMIT_NOTICE)

_Links = Mapping[tuple[int, int, MessageKind, int], Sequence[Transfer]]
"""The messages about blocks, keyed by sender, receiver, kind and height."""


def purposes_of(transfers: Sequence[Transfer]) -> dict[Transfer, Purpose]:
    """Classify the messages of one round, which must be in order on each link."""
    proposers = _proposers(transfers)
    links = _by_link(transfers)
    height = max((each.label.first for each in transfers if _is_about_block(each.label)), default=0)
    seen: set[tuple[int, int, Label | MessageKind]] = set()
    purposes = {}
    for each in transfers:
        key = (each.sender, each.receiver, _content(each.label))
        if key in seen or _is_rebroadcast(each, proposers, links):
            purposes[each] = Purpose.REPEAT
        elif _is_about_block(each.label) and each.label.first < height:
            purposes[each] = Purpose.EARLIER_ENTRY
        else:
            purposes[each] = Purpose.OWN
        seen.add(key)
    return purposes


def _is_about_block(label: Label) -> bool:
    return label.is_byzantine and label.kind in (*_VOTES, *_FROM_PROPOSER)


def _content(label: Label) -> Label | MessageKind:
    """Return what a repeat shares with its original. A resent Raft entry or a relayed vote may have another label."""
    is_raft_entry = label.kind is MessageKind.PROPOSAL and not label.is_byzantine
    if is_raft_entry or label.kind is MessageKind.GIVE_UP:
        return label.kind
    return label


def _proposers(transfers: Sequence[Transfer]) -> dict[int, int]:
    """Return the node that proposed the blocks of each view. In auto mode, it need not be the round's leader."""
    senders: defaultdict[int, Counter[int]] = defaultdict(Counter)
    for each in transfers:
        if each.label.is_byzantine and each.label.kind is MessageKind.PROPOSAL:
            senders[each.label.term][each.sender] += 1
    return {view: counts.most_common(1)[0][0] for view, counts in senders.items()}


def _is_rebroadcast(transfer: Transfer, proposers: Mapping[int, int], links: _Links) -> bool:
    """Return whether the first copy of a message on its link was sent only because the block seemed overdue."""
    label = transfer.label
    if not _is_about_block(label) or label.term not in proposers:
        return False
    proposer = proposers[label.term]
    if label.kind in _FROM_PROPOSER:
        return transfer.sender != proposer
    if transfer.receiver == proposer:
        return False
    # A vote for another node is either broadcast when it is cast, or resent along with a message that was sent before.
    sent_ns = _sent_ns(transfer)
    if transfer.sender == proposer:
        proposals = links.get((proposer, transfer.receiver, MessageKind.PROPOSAL, label.first), ())
        return any(_sent_ns(each) == sent_ns for each in proposals[1:])
    copies = links.get((transfer.sender, proposer, label.kind, label.first), ())
    return len(copies) > 1 and (sent_ns is None or sent_ns != _sent_ns(copies[0]))


def _sent_ns(transfer: Transfer) -> int | None:
    return None if transfer.sent is None else transfer.sent.row.at_ns


def _by_link(transfers: Sequence[Transfer]) -> _Links:
    links: defaultdict[tuple[int, int, MessageKind, int], list[Transfer]] = defaultdict(list)
    for each in transfers:
        if _is_about_block(each.label):
            links[each.sender, each.receiver, each.label.kind, each.label.first].append(each)
    return links
