"""Names the members that run an earlier release, and with which the others therefore do not trade."""

from __future__ import annotations

from collections.abc import Collection

from core.model.records import SwarmSnapshot
from core.model.rules import NEWEST_RULES
from core.session.store import gateway_name, is_gateway


def outdated_members(snapshot: SwarmSnapshot) -> frozenset[int]:
    """Return the ids of the nodes and gateways that a reachable node is connected to, and reports as outdated."""
    nodes = [each for each in snapshot.nodes if each.reachable]
    reported = frozenset(peer for each in nodes for peer in each.outdated_peers)
    return reported - {each.node for each in nodes if each.rules_known >= NEWEST_RULES}


def upgrade_advice(snapshot: SwarmSnapshot, outdated: Collection[int]) -> str:
    """Name the `outdated` nodes and gateways with their hosts, and say what to do."""
    names = [gateway_name(each) if is_gateway(each) else f"node-{each}" for each in sorted(outdated)]
    members = ", ".join(_with_host(snapshot, name) for name in names)
    if len(names) == 1:
        return f"{members} runs an earlier release; install this release on its host and restart it"
    return f"{members} run an earlier release; install this release on their hosts and restart them"


def _with_host(snapshot: SwarmSnapshot, name: str) -> str:
    return f"{name} at {snapshot.hosts[name]}" if name in snapshot.hosts else name
