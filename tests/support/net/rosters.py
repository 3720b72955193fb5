"""A roster with all its private keys, which can make any change of itself."""

from __future__ import annotations

from collections.abc import Iterable

from net.identity import Identity, Roster, RosterEntry
from net.transport.roster.chain import RosterChain, RosterChange, WitnessedChange, witness


class Signatories:
    """Four nodes, a gateway and two operators."""

    def __init__(self) -> None:
        self.keys: dict[int, Identity] = {}
        self.first = Roster(map(self.entry, (0, 1, 2, 3, 100, 200, 201)))
        self.chain = RosterChain(self.first)

    def entry(self, member: int) -> RosterEntry:
        """Return an entry with a new key."""
        self.keys[member] = Identity.generate(member)
        role = "node" if member < 100 else "gateway" if member < 200 else "operator"
        return RosterEntry(member, f"{role}-{member}", role, self.keys[member].public_key)

    def witnessed(self, change: RosterChange, nodes: Iterable[int]) -> WitnessedChange:
        return WitnessedChange(change, {node: witness(change, self.keys[node]).witnesses[node] for node in nodes})

    def change(self, entries: Iterable[RosterEntry] = (), revoked: Iterable[int] = ()) -> WitnessedChange:
        """Apply a change by the newest operator, witnessed by the two newest nodes."""
        roster = self.chain.roster
        signed = self.chain.sign(entries, revoked, 1, self.keys[roster.of_role("operator")[-1].id])
        witnessed = self.witnessed(signed, [node.id for node in roster.of_role("node")[-2:]])
        assert self.chain.extend(witnessed)
        return witnessed
