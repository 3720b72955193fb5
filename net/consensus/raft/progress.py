"""A Raft leader's view of its followers: each one's log position and last acknowledgement."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

from net.former_names import former_arguments

_ROUNDS_DATED = 4096


class ProgressState(Enum):
    """How a follower is served: the three states of etcd's Raft."""

    PROBE = auto()
    """Where its log matches is not known: one message at a time, from `next_index`, until one fits."""
    REPLICATE = auto()
    """It follows: messages leave without waiting for the answers before them, as far as the window allows."""
    SNAPSHOT = auto()
    """It lacks entries that this log no longer holds: heartbeats alone, until a checkpoint has brought it further."""


def _with_state(values: dict[str, Any]) -> dict[str, Any]:
    """Translate `probe` and `needs_snapshot` of release 0.1 into a state."""
    probe = values.pop("probe", None)
    if values.pop("needs_snapshot", False):
        return {**values, "state": ProgressState.SNAPSHOT, "probed_to": values["next_index"]}
    return values if probe is None else {**values, "state": ProgressState.PROBE, "probed_to": probe}


@former_arguments(
    "state",
    "probe probe_round assumed_index needs_snapshot",
    when=lambda args, named: (
        not isinstance(args[0], ProgressState) if args else bool({"probe", "needs_snapshot"} & {*named})
    ),
    retired={"probe": None, "needs_snapshot": False},
    convert=_with_state,
)
@dataclass(slots=True)
class Progress:
    """One follower. `voter` is False for a learner, which counts in no quorum whatever it answers."""

    follower: int
    voter: bool
    next_index: int
    match_index: int
    heard_at: float
    """When the last reply that counts came: a leader that a majority does not answer steps down."""
    sent_at: float
    counted_index: int
    """`match_index`, but only by replies that count in a quorum."""
    sent_commit: int
    acked_round: int = 0
    """The latest round that a counting reply repeated ..."""
    acked_at: float = float("-inf")
    """... and when that round was sent."""
    state: ProgressState = ProgressState.REPLICATE
    """A new leader takes it that all logs match, and learns otherwise from the first answer."""
    probed_to: int = 0
    """The index behind the entries that the last probe carried: it need not be sent again once a probe fits."""
    probe_round: int = 0
    """Refusals of rounds before this one answer what was sent before the last back-up."""
    assumed_index: int = 0
    """What it is taken to hold until it tells: the window counts from here or from `match_index`."""
    is_spare: bool = False
    """Whether the last commit was reached without this follower."""
    batch_at: float | None = None
    """When a spare follower gets the entries that were held back; None if there are none."""

    def acknowledge(self, round_: int, sent_at: float | None, now: float) -> None:
        """A counting reply to `round_` came at `now`."""
        self.heard_at = now
        if sent_at is not None and round_ > self.acked_round:
            self.acked_round, self.acked_at = round_, sent_at

    def probe(self, index: int, round_: int) -> None:
        """Back up to `index`; what was sent before `round_` no longer matters."""
        self.state = ProgressState.PROBE
        self.next_index = self.probed_to = index
        self.assumed_index = index - 1
        self.probe_round = round_

    def match(self, index: int) -> None:
        """It holds everything up to `index`. Once that is all before what it gets next, it follows."""
        self.match_index = max(self.match_index, index)
        if index + 1 < self.next_index:
            return
        behind_probe = 0 if self.state is ProgressState.REPLICATE else self.probed_to
        self.state = ProgressState.REPLICATE
        self.next_index = max(index + 1, behind_probe)

    def lacks_entries(self) -> None:
        """What it gets next is no longer in the log."""
        self.state = ProgressState.SNAPSHOT
        self.probed_to = self.next_index

    def sent(self, entries: int) -> None:
        """So many `entries` from `next_index` on are on their way; a probe is repeated until it is answered."""
        if self.state is ProgressState.REPLICATE:
            self.next_index += entries
        else:
            self.probed_to = self.next_index + entries

    # Names of release 0.1

    back_up = probe

    @property
    def needs_snapshot(self) -> bool:
        """Whether the follower lacks entries that the log no longer holds."""
        return self.state is ProgressState.SNAPSHOT

    @needs_snapshot.setter
    def needs_snapshot(self, value: bool) -> None:
        if value:
            self.lacks_entries()
        elif self.needs_snapshot:
            self.state = ProgressState.PROBE


class Rounds:
    """Numbers the leader's rounds of messages and keeps their dates, so that a reply tells which date it confirms."""

    __slots__ = ("_dates", "last")

    def __init__(self) -> None:
        self.last = 0
        self._dates: deque[float] = deque(maxlen=_ROUNDS_DATED)

    def begin(self, now: float) -> int:
        """A new round: its replies prove what was so at `now` or later."""
        self.last += 1
        self._dates.append(now)
        return self.last

    def at(self, now: float) -> int:
        """The current round where it began at this very `now`, else a new one."""
        return self.last if self._dates and self._dates[-1] == now else self.begin(now)

    def sent_at(self, round_: int) -> float | None:
        """When `round_` began; None where it never did, or too long ago."""
        offset = round_ - self.last - 1
        return self._dates[offset] if -len(self._dates) <= offset < 0 else None


def quorum_value(values: Iterable[float], quorum: int) -> float:
    """The highest value that `quorum` nodes reach, the leader (not among `values`) being one that reaches any."""
    others = sorted(values, reverse=True)
    return float("inf") if quorum < 2 else others[quorum - 2]
