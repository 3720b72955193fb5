"""A measured round of voting. Times are nanoseconds since the round's first message, on the leader's clock."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

import msgspec

from core.model.conditions import Condition
from core.model.toggles import Consensus, Toggles


class MessageKind(StrEnum):
    CHECK_REQUEST = "check request"
    """The leader asks for opinions on its proposals."""
    OPINION = "opinion"
    FORWARD = "forward"
    """A node submits an entry's content to the node that leads the Byzantine vote."""
    PROPOSAL = "proposal"
    """The log entry: Raft's AppendEntries, or a Byzantine block."""
    ACKNOWLEDGEMENT = "acknowledgement"
    """A Raft follower has stored the entry."""
    VOTE = "vote"
    """The first Byzantine vote."""
    CERTIFICATE = "certificate"
    """The proof that a quorum cast the first Byzantine vote."""
    FINAL_VOTE = "final vote"
    COMMIT_NOTICE = "commit notice"
    """Raft's commit index without an entry, or the certificate of the final votes."""
    PRE_VOTE_REQUEST = "pre-vote request"
    PRE_VOTE = "pre-vote"
    BALLOT_REQUEST = "ballot request"
    """Raft's RequestVote."""
    BALLOT = "ballot"
    REFUSAL = "refusal"
    """A Raft node refuses an entry, a pre-vote or a ballot."""
    HANDOVER = "handover"
    """A Raft leader asks its successor to campaign."""
    GIVE_UP = "give up"
    """A Byzantine vote to replace the leader, or the certificate of such votes."""
    POLL = "poll"
    """A follower whose plan differs from the leader's asks the other followers which of the two they computed."""
    STANCE = "stance"
    """The response to a poll."""
    PLAN_REFUSAL = "plan refusal"
    """A follower gives no opinion, because the proposals are not its own plan."""


PLAN_KINDS: Final = (MessageKind.POLL, MessageKind.STANCE, MessageKind.PLAN_REFUSAL)
ELECTION_KINDS: Final = (
    *(MessageKind.PRE_VOTE_REQUEST, MessageKind.PRE_VOTE, MessageKind.BALLOT_REQUEST, MessageKind.BALLOT),
    *(MessageKind.REFUSAL, MessageKind.HANDOVER, MessageKind.GIVE_UP),
)


class Purpose(StrEnum):
    OWN = "own"
    """The first copy of a message about the round's batch or election."""
    EARLIER_ENTRY = "earlier entry"
    """The message is about a Byzantine block that was proposed with the batch's, usually the previous orders' fills."""
    REPEAT = "repeat"
    """The message was resent or relayed. Byzantine nodes resend to all others while a block stays uncommitted."""


class RoundMessage(msgspec.Struct, frozen=True):
    """One message to one receiver. At least one of its two times is known."""

    kind: MessageKind
    sender: int
    receiver: int
    sent_ns: int | None
    """None if the sender has no record of the message."""
    received_ns: int | None
    """None if the receiver has no record of the message. Across hosts, it may precede `sent_ns` by the clock error."""
    is_on_path: bool = False
    """Whether the message is in the chain of causes that ended the round."""
    is_lost: bool = False
    """Whether the receiver kept recording for at least a second, and the message did not arrive."""
    purpose: Purpose = Purpose.OWN


class WorkKind(StrEnum):
    CHECK = "check"
    """A node judges the proposals, and signs its opinion."""
    SYNC = "sync"
    """A node waits for its disk."""


class RoundWork(msgspec.Struct, frozen=True):
    kind: WorkKind
    start_ns: int
    end_ns: int


class Quorum(msgspec.Struct, frozen=True):
    """The arrival of the message that gave `node` enough messages of one kind."""

    kind: MessageKind
    node: int
    at_ns: int
    completed_by: int


class LaneState(StrEnum):
    MEASURED = "measured"
    NO_RECORD = "no record"
    """The node responds to the monitor, but did not see the round begin, or has restarted since."""
    UNREACHABLE = "unreachable"
    UNKNOWN = "unknown"
    """The node's record is malformed."""


class Lane(msgspec.Struct, frozen=True):
    """One node's part in a round. Unless it is `MEASURED`, only what the other nodes saw of it is known."""

    node: int
    state: LaneState
    work: tuple[RoundWork, ...] = ()
    committed_ns: int | None = None
    """When the node had applied the entry or, in an election, knew the new leader; None if that was not seen."""
    clock_error_ns: int | None = None
    """How far the lane's times may be off, in either direction: 0 on the leader's clock, None if not measured."""
    vetoes: int | None = None
    """How many proposals the node vetoed; None if no opinion of it was seen, as for the leader."""
    veto_codes: tuple[int, ...] = ()
    """The distinct `core.model.proposals.Veto` codes of these vetoes, the most frequent first."""
    has_equivocated: bool = False
    """Whether the node sent contradictory votes in this round."""
    outvoted: int = 0
    """How many of the node's `vetoes` were against proposals that were not denied."""
    has_fault: bool = False
    """Whether the node had an injected fault when the round began."""


class Procedure(msgspec.Struct, frozen=True):
    """The toggles that determine the steps of a round."""

    mode: Consensus
    is_optimistic: bool

    @classmethod
    def of(cls, toggles: Toggles) -> Procedure:
        return cls(toggles.consensus, toggles.optimistic_execution)


class Round(msgspec.Struct, frozen=True, kw_only=True):
    """The decision on one batch of proposals, from the request for opinions to the commit, or one election."""

    is_election: bool = False
    leader: int
    """The node that proposed, or that won the election."""
    term: int
    toggles: Toggles
    condition: Condition = Condition.NONE
    started_unix_ns: int
    length_ns: int | None
    """When the leader had both the commit and a quorum of opinions, or had won; None if that was not seen. Commit
    notices and the messages of slow nodes come later."""
    delays: int | None
    """The number of messages that are `is_on_path`; None if the round did not end, or the chain has a gap."""
    lanes: tuple[Lane, ...]
    """The voters and any other node that took part, by id."""
    messages: tuple[RoundMessage, ...]
    """The messages in order of time, without heartbeats, gossip and the messages of concurrent rounds."""
    quorums: tuple[Quorum, ...] = ()
    step: int | None = None
    """The market step; None in an election."""
    proposals: int = 0
    orders: int = 0
    """How many of the proposals were to buy or sell."""
    vetoed: int = 0
    """How many proposals had enough vetoes to be denied."""
    is_cut: bool = False
    """Whether the leader's sample was full before the round ended, so that its outcome is unknown."""
    is_refused: bool = False
    """Whether f + 1 nodes refused the plan. The round then ends with that refusal, and lacks the log's messages."""
    is_withdrawn: bool = False
    """Whether Raft had already committed the refused batch, and the leader was seen to withdraw it."""

    @property
    def mode(self) -> Consensus:
        return self.toggles.consensus


class LatestVeto(msgspec.Struct, frozen=True):
    """The latest opinion with a veto, whether or not its round was sampled."""

    node: int
    unix_ns: int
    step: int
    code: int
    """The `core.model.proposals.Veto` code of the opinion's first veto."""


class Absence(StrEnum):
    """Why there is no round to show. The value is the explanation for the user."""

    NOT_YET = "no vote has been measured yet"
    UNREACHABLE = "no node responds"
    UNKNOWN = "unknown: some nodes sent an invalid sample"
    NOT_RECORDED = "not recorded"
    RECORDED_LATER = "not recorded: the recording's first vote comes later"


class MeasuredRounds(msgspec.Struct, frozen=True):
    """The latest sampled rounds of a swarm. Each may be old, as between long bars or during a halt."""

    latest: Round | None = None
    previous: Round | None = None
    """The last round with another `Procedure` than that of `latest`."""
    election: Round | None = None
    """The last election that a node has won."""
    absence: Absence = Absence.NOT_YET
    """Why `latest` is None; meaningless otherwise."""
    veto: LatestVeto | None = None
    """The latest veto that the leader of `latest` has received."""
    refused: Round | None = None
    """The last round in which the followers agreed on another plan than the leader's."""
