"""Judges from the members' reports what state each member is in."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from core.model.records import SwarmSnapshot
from core.observe.client.remote.contacts import Contact

UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """One member's row in the output of `tradetui status`."""

    id: int | None
    """None for a host's own recorder while it is not connected: it takes any free key when it connects."""
    name: str
    role: str
    host: str
    state: str
    """A node is `leader`, `voter`, `learner` or `removed`; a gateway `active` or `standby`; a recorder `recording`.
    A member that does not respond is `unknown`."""
    lag_entries: int | None
    version: str
    detail: str


def member_status(contact: Contact, snapshot: SwarmSnapshot) -> MemberStatus:
    """Describe one member. The state of a member that does not respond is unknown, whatever it last reported."""
    entry, state, lag, detail = contact.entry, UNKNOWN, None, contact.problem or "it has not reported yet"
    node = next((each for each in snapshot.nodes if each.node == entry.id and each.reachable), None)
    gateway = next((each for each in snapshot.gateways if each.id == entry.id and each.state != "away"), None)
    if node is not None and (replica := node.replica) is not None:
        lag, detail = node.lag_entries, "; ".join(filter(None, (node.activity, node.history_problem)))
        state = "voter" if entry.id in replica.voters else "learner" if entry.id in replica.learners else "removed"
        state = "leader" if entry.id == snapshot.leader else state
    elif gateway is not None:
        state, detail = gateway.state, f"venue {snapshot.venue}" if gateway.state == "active" else ""
        if gateway.state == "active" and snapshot.orders_in_doubt:
            detail += f", orders in doubt: {snapshot.orders_in_doubt:,}"
    elif contact.role == "recorder" and not contact.problem:
        state, detail = "recording", ""
    if contact.is_outdated:
        detail = "; ".join(filter(None, ("earlier release", detail)))
    return MemberStatus(
        entry.id, entry.name, contact.role, contact.host, state, lag, contact.version or UNKNOWN, detail
    )


def with_own_recorder(members: Sequence[MemberStatus]) -> list[MemberStatus]:
    """Return the members of a swarm on one host, with its recorder under that name, whether it responds or not."""
    others = [each for each in members if each.role != "recorder"]
    absent = MemberStatus(
        id=None,
        name="recorder",
        role="recorder",
        host="",
        state=UNKNOWN,
        lag_entries=None,
        version=UNKNOWN,
        detail="it is not connected",
    )
    found = next((each for each in members if each.role == "recorder"), absent)
    return [*others, replace(found, name="recorder")]


def silent_recorders_warning(members: Sequence[MemberStatus]) -> str:
    """Return a warning if the swarm has recorders and none of them responds; otherwise an empty string."""
    states = {each.state for each in members if each.role == "recorder"}
    return "no recorder responds, so no alert may be sent" if states == {UNKNOWN} else ""


def is_leader_beside_gateway(members: Sequence[MemberStatus]) -> bool | None:
    """Return whether the addresses of the leader and the active gateway name one host; None if either is unknown."""
    leader = next((each for each in members if each.state == "leader"), None)
    gateway = next((each for each in members if each.state == "active"), None)
    if leader is None or gateway is None:
        return None
    return leader.host.rpartition(":")[0] == gateway.host.rpartition(":")[0]
