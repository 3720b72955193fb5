"""Joins the nodes' samples into one `Round` on the leader's clock."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from core.model.proposals import Veto, veto_quorum
from core.timing.clocks import ClockOffset
from core.timing.rounds.causal_chain import CausalChain, deciding_refusal
from core.timing.rounds.evidence import CommitRow, ElectionId, Header, LeaderRow, RoundSample, WorkRow
from core.timing.rounds.model import Lane, LaneState, MessageKind, Quorum, Round, RoundMessage, RoundWork, WorkKind
from core.timing.rounds.purposes import purposes_of
from core.timing.rounds.transfers import CHECK_KINDS, End, Transfer, ends_on, of_batch, of_check, of_election, pair

LOST_AFTER_NS: Final = 1_000_000_000
MESSAGES_MAX: Final = 5_000
"""A larger round would take too long to draw. With repeats, an election among ten busy nodes can exceed 2,000."""
_DISTANCE_NS_MAX: Final = 1 << 56
"""The plausible distance of an event from its round: two years. Sums of such times still fit into 64 bits."""
_VETO_CODES: Final = frozenset(each.value for each in Veto if each is not Veto.NONE)


class _Outcome(NamedTuple):
    position: int
    row: CommitRow | LeaderRow


def assemble(
    header: Header, records: Mapping[int, RoundSample | LaneState], offsets: Mapping[int, ClockOffset]
) -> Round:
    """Return the round that the leader's `header` describes.

    `records` has each node's sample, or the reason why it has none. `offsets` has an estimate for each sample. Raises
    LookupError or ValueError if the leader's sample does not hold the round, or the round is too large.
    """
    checked = dict(records)
    for node, record in records.items():
        if isinstance(record, RoundSample) and not _is_near(record, header.at_ns + offsets[node].ahead_ns):
            checked[node] = LaneState.UNKNOWN
    return _Assembly(header, checked, offsets).round()


def _is_near(sample: RoundSample, round_ns: int) -> bool:
    for row in sample.rows:
        times_ns = [row.start_ns, row.end_ns] if isinstance(row, WorkRow) else [row.at_ns]
        if any(abs(at_ns - round_ns) > _DISTANCE_NS_MAX for at_ns in times_ns):
            return False
    return True


def _outcome_in(sample: RoundSample, header: Header) -> _Outcome | None:
    batch = header.batch
    wanted = None if batch is None else (header.id.leader, batch.step, batch.first_instrument)
    for position, row in enumerate(sample.rows):
        if isinstance(row, LeaderRow) and row.election == header.id:
            return _Outcome(position, row)
        if isinstance(row, CommitRow) and wanted in row.batches:
            return _Outcome(position, row)
    return None


def _denied_rows(opinions: Sequence[Transfer], voters: int) -> set[int]:
    vetoes = Counter(row for each in opinions for row, code in enumerate(each.vetoes) if code in _VETO_CODES)
    return {row for row, count in vetoes.items() if count >= veto_quorum(voters)}


class _Assembly:
    def __init__(
        self, header: Header, records: Mapping[int, RoundSample | LaneState], offsets: Mapping[int, ClockOffset]
    ) -> None:
        self._header = header
        self._leader = header.id.leader
        self._records = records
        self._samples = {node: each for node, each in records.items() if isinstance(each, RoundSample)}
        self._outcomes = {node: found for node, each in self._samples.items() if (found := _outcome_in(each, header))}
        self._transfers = self._select()
        if len(self._transfers) > MESSAGES_MAX:
            raise ValueError(f"the round has more than {MESSAGES_MAX:,} messages")
        self._refusal = deciding_refusal(header, self._transfers)
        if self._refusal is not None:
            self._outcomes = {}  # An entry that Raft has committed meanwhile decides nothing.
        self._purposes = purposes_of(self._transfers)
        self._offsets = {
            node: offsets[node].narrowed(self._transits_ns(self._leader, node), self._transits_ns(node, self._leader))
            for node in self._samples
        }
        starters = list(self._samples) if header.batch is None else [self._leader]
        self._origin_ns = min(
            end.row.at_ns - self._offsets[node].ahead_ns
            for node in starters
            for end, _ in ends_on(node, self._transfers)
        )

    def _select(self) -> list[Transfer]:
        header = self._header
        known = {*header.voters, *self._records}
        transfers = [each for each in pair(self._samples) if {each.sender, each.receiver} <= known]
        if isinstance(header.id, ElectionId):
            ended_ns = {node: each.row.at_ns for node, each in self._outcomes.items()}
            return of_election(transfers, header.id, mode=header.toggles.consensus, ended_ns=ended_ns)
        if header.batch is None:
            raise ValueError("the sample of a trading round names no batch")
        checks = of_check(transfers, self._leader, header.batch)
        if deciding_refusal(header, checks) is not None:
            return checks
        outcome = self._outcomes.get(self._leader)
        commit = outcome.row if outcome is not None and isinstance(outcome.row, CommitRow) else None
        return of_batch(transfers, self._leader, batch=header.batch, commit=commit)

    def _transits_ns(self, sender: int, receiver: int) -> Iterator[int]:
        for each in self._transfers:
            if (each.sender, each.receiver) == (sender, receiver) and each.sent and each.received:
                yield each.received.row.at_ns - each.sent.row.at_ns

    def _since_start_ns(self, node: int, at_ns: int) -> int:
        return at_ns - self._offsets[node].ahead_ns - self._origin_ns

    def _time_ns(self, node: int, end: End | None) -> int | None:
        return None if end is None else self._since_start_ns(node, end.row.at_ns)

    def round(self) -> Round:
        header = self._header
        batch = header.batch
        chain = CausalChain(header, self._transfers)
        outcome = self._outcomes.get(self._leader)
        cause = None if outcome is None else chain.cause_at(self._leader, outcome.position, outcome.row.cause)
        length_ns, last = self._ending(cause, chain.deciding_opinion)
        path = chain.path_to(last)
        is_traced = bool(path) and path[0].sent is not None and (batch is None or path[0].sender == self._leader)
        messages = [self._message(each, is_on_path=each in path) for each in self._transfers]
        messages.sort(key=lambda each: (each.received_ns or 0) if each.sent_ns is None else each.sent_ns)
        quorums = [
            Quorum(kind=each.label.kind, node=each.receiver, at_ns=at_ns, completed_by=each.sender)
            for each in chain.quorums(cause)
            if (at_ns := self._time_ns(each.receiver, each.received)) is not None
        ]
        nodes = {*header.voters, *(each.sender for each in messages), *(each.receiver for each in messages)}
        denied = _denied_rows(chain.opinions, len(header.voters))
        return Round(
            is_election=batch is None,
            leader=self._leader,
            term=header.term,
            toggles=header.toggles,
            condition=header.condition,
            started_unix_ns=header.unix_ns + self._origin_ns - header.at_ns,
            length_ns=length_ns,
            delays=len(path) if is_traced else None,
            lanes=tuple(self._lane(node, denied) for node in sorted(nodes)),
            messages=tuple(messages),
            quorums=tuple(sorted(quorums, key=lambda each: each.at_ns)),
            step=None if batch is None else batch.step,
            proposals=0 if batch is None else batch.proposals,
            orders=0 if batch is None else batch.orders,
            vetoed=len(denied),
            is_cut=length_ns is None and self._samples[self._leader].is_full,
            is_refused=self._refusal is not None,
            is_withdrawn=self._refusal is not None and self._samples[self._leader].has_withdrawal,
        )

    def _ending(self, cause: Transfer | None, opinion: Transfer | None) -> tuple[int | None, Transfer | None]:
        """Return the round's length and the message that ended it: the outcome's `cause`, or the deciding `opinion`."""
        if self._refusal is not None:
            return self._time_ns(self._leader, self._refusal.received), self._refusal
        outcome = self._outcomes.get(self._leader)
        if outcome is None:
            return None, None
        if self._header.batch is not None:
            if opinion is None or opinion.received is None:
                return None, None
            if opinion.received.position > outcome.position:
                return self._time_ns(self._leader, opinion.received), opinion
        return self._since_start_ns(self._leader, outcome.row.at_ns), cause

    def _message(self, transfer: Transfer, *, is_on_path: bool) -> RoundMessage:
        sent_ns = self._time_ns(transfer.sender, transfer.sent)
        sample = self._samples.get(transfer.receiver)
        is_lost = False
        if transfer.received is None and sample is not None and sent_ns is not None:
            is_lost = self._since_start_ns(transfer.receiver, sample.until_ns) - sent_ns >= LOST_AFTER_NS
        return RoundMessage(
            kind=transfer.label.kind,
            sender=transfer.sender,
            receiver=transfer.receiver,
            sent_ns=sent_ns,
            received_ns=self._time_ns(transfer.receiver, transfer.received),
            is_on_path=is_on_path,
            is_lost=is_lost,
            purpose=self._purposes[transfer],
        )

    def _lane(self, node: int, denied: set[int]) -> Lane:
        record = self._records.get(node, LaneState.UNREACHABLE)
        outcome = self._outcomes.get(node)
        sent = [each for each in self._transfers if each.sender == node]
        opinion = next((each.vetoes for each in sent if each.label.kind is MessageKind.OPINION), None)
        codes = Counter(code for code in opinion or b"" if code in _VETO_CODES)
        # Only the sender's own record counts, so that no node can accuse another.
        votes = {each.label for each in sent if each.label.kind is MessageKind.VOTE and each.sent is not None}
        return Lane(
            node=node,
            state=record if isinstance(record, LaneState) else LaneState.MEASURED,
            work=self._work(node) if node in self._samples else (),
            committed_ns=None if outcome is None else self._since_start_ns(node, outcome.row.at_ns),
            clock_error_ns=self._offsets[node].error_ns if node in self._samples else None,
            vetoes=None if opinion is None else codes.total(),
            veto_codes=tuple(code for code, _ in codes.most_common()),
            has_equivocated=len(votes) > len({(each.term, each.first) for each in votes}),
            outvoted=sum(code in _VETO_CODES and row not in denied for row, code in enumerate(opinion or b"")),
            has_fault=isinstance(record, RoundSample) and record.has_fault,
        )

    def _work(self, node: int) -> tuple[RoundWork, ...]:
        """Return a node's check of the batch, and each sync that directly follows a message that it must store."""
        batch = self._header.batch
        outcome = self._outcomes.get(node)
        to_store = {end.position for end, each in ends_on(node, self._transfers) if self._needs_sync(end, each)}
        work = []
        is_sync_due = False
        for position, row in enumerate(self._samples[node].rows):
            is_sync_due = is_sync_due or position in to_store
            if not isinstance(row, WorkRow):
                continue
            if row.kind is WorkKind.SYNC:
                belongs = is_sync_due and (outcome is None or position < outcome.position)
                is_sync_due = False
            else:
                belongs = batch is not None and row.request_id == batch.request_id
            if belongs:
                start_ns = self._since_start_ns(node, row.start_ns)
                work.append(RoundWork(row.kind, start_ns, self._since_start_ns(node, self._end_ns(node, row))))
        return tuple(work)

    def _end_ns(self, node: int, work: WorkRow) -> int:
        """Return when a node's work ended, on its clock. Once a check has sent a poll, it only waits."""
        if work.kind is not WorkKind.CHECK:
            return work.end_ns
        polls = (end.row for end, each in ends_on(node, self._transfers) if each.label.kind is MessageKind.POLL)
        return next(
            (row.at_ns for row in polls if row.is_sent and work.start_ns <= row.at_ns < work.end_ns), work.end_ns
        )

    @staticmethod
    def _needs_sync(end: End, transfer: Transfer) -> bool:
        if end.row.is_sent:
            return transfer.label.kind is MessageKind.PROPOSAL
        return transfer.label.kind not in (*CHECK_KINDS, MessageKind.COMMIT_NOTICE)
