"""Decides which stops and targets the swarm wants, from the reports of nodes that may lag or lie. No I/O."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from core.model.state.order_messages import StopsWanted
from core.model.state.stops import WantedStop
from net.consensus.membership import weak_quorum


class _Exits(NamedTuple):
    stop: WantedStop | None = None
    target: WantedStop | None = None


class WantedStops:
    """Holds, for each instrument, the newest stop and target on which f + 1 voters agree.

    A stop outlasts that agreement, so its level is still watched while the nodes are behind or unreachable.
    """

    def __init__(self, last_report: int) -> None:
        """`last_report` is the last execution report that was in the log when this gateway became active."""
        self._first_report = last_report
        self._changed_by: dict[int, int] = {}
        """By instrument, the number of the latest report of a fill, a transfer or a touch."""
        self._agreed_index: dict[int, int] = {}
        self.stops: dict[int, WantedStop] = {}
        self.targets: dict[int, WantedStop] = {}
        """A change of the position ends its target until the nodes agree again, because its level may have moved."""
        self.outdated: set[int] = set()
        """The instruments whose position has changed since their entry in `stops` was agreed."""
        self.unwanted: set[str] = set()
        self.untraded: set[int] = set()
        """The instruments that the log shows as halted or delisted."""
        self.last_report = last_report
        """The last execution report that an honest node is known to have applied."""
        self.step = 0
        """The last step that an honest node is known to have decided."""

    def position_changed(self, instrument: int, report: int) -> None:
        self._changed_by[instrument] = report
        self.targets.pop(instrument, None)
        if instrument in self.stops:
            self.outdated.add(instrument)

    def drop(self, instrument: int) -> None:
        self.stops.pop(instrument, None)
        self.targets.pop(instrument, None)
        self.outdated.discard(instrument)

    def tally(self, by_node: Mapping[int, StopsWanted], voters: Sequence[int]) -> None:
        """Adopt what enough of the voters' latest reports agree on."""
        quorum = weak_quorum(len(voters))
        reports = [by_node[voter] for voter in voters if voter in by_node]
        named = Counter(name for report in reports for name in set(report.unwanted))
        self.unwanted = {name for name, count in named.items() if count >= quorum}
        untraded = Counter(at for report in reports for at in set(report.untraded))
        self.untraded = {at for at, count in untraded.items() if count >= quorum}
        self.last_report = max(self.last_report, _reached((each.last_report for each in reports), quorum))
        self.step = max(self.step, _reached((each.step for each in reports), quorum))
        tables = [_exits_in(report) for report in reports]
        mentions = Counter(at for table in tables for at in table)
        mentioned = {at for at, count in mentions.items() if count >= quorum}
        for at in sorted(mentioned.union(self.stops, self.targets)):
            indices: defaultdict[_Exits, list[int]] = defaultdict(list)
            for report, table in zip(reports, tables, strict=True):
                if report.last_report >= self._changed_by.get(at, self._first_report):
                    indices[table.get(at, _Exits())].append(report.applied_index)
            for exits, applied in indices.items():
                self._adopt_if_newest(at, exits, _reached(applied, quorum))

    def matches(self, report: StopsWanted) -> bool:
        """Return whether a node's report is exactly what has been agreed."""
        has_same_stops = set(report.stops) == set(self.stops.values())
        return has_same_stops and not self.outdated and set(report.unwanted) == self.unwanted

    def _adopt_if_newest(self, instrument: int, exits: _Exits, index: int) -> None:
        if index < self._agreed_index.get(instrument, 0):
            return
        self._agreed_index[instrument] = index
        self.drop(instrument)
        if exits.stop is not None:
            self.stops[instrument] = exits.stop
        if exits.target is not None:
            self.targets[instrument] = exits.target


def _exits_in(report: StopsWanted) -> dict[int, _Exits]:
    stops = {each.instrument: each for each in report.stops}
    targets = {each.instrument: each for each in report.targets}
    return {at: _Exits(stops.get(at), targets.get(at)) for at in stops.keys() | targets.keys()}


def _reached(numbers: Iterable[int], quorum: int) -> int:
    """Return the highest number that `quorum` nodes have reached, which no liar can raise; -1 if they are too few."""
    ordered = sorted(numbers, reverse=True)
    return ordered[quorum - 1] if len(ordered) >= quorum else -1
