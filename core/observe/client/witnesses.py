"""Selects the nodes whose reports count, so that no single node decides what the user is told."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

from core.model.node_status import NodeStatus
from core.model.records import SwarmSnapshot
from net.consensus.membership import weak_quorum


@dataclass(frozen=True, slots=True)
class Witnesses:
    voters: int
    statuses: tuple[NodeStatus, ...]
    """The last status of each voter that the snapshot lists."""

    @classmethod
    def of(cls, snapshot: SwarmSnapshot) -> Witnesses:
        """Take the voters that most nodes name. The node that claims to be furthest ahead could name only itself."""
        named = Counter(each.replica.voters for each in snapshot.nodes if each.replica and each.replica.voters)
        listed = tuple(each.node for each in snapshot.nodes)
        voters = max(named, key=lambda voters: (named[voters], len(voters)), default=listed)
        return cls(len(voters), tuple(each for each in snapshot.nodes if each.node in voters))

    @property
    def reachable(self) -> list[NodeStatus]:
        return [each for each in self.statuses if each.reachable]

    @property
    def enough(self) -> int:
        """f + 1, the fewest voters that are sure to include an honest one."""
        return weak_quorum(max(1, self.voters))
