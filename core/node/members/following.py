"""Keeps a node's roster consistent with its log. The node countersigns each roster change that it applies."""

from __future__ import annotations

import contextlib

from core.model.records import Severity
from core.node.context import NodeContext
from core.node.members.first_start import DiskRegister, lost_disk
from core.node.operators import ControlClaims
from core.session.hosts.admission import change_text
from core.session.store import Session
from net.consensus.replica.core import Replica
from net.consensus.replica.incarnation import claim_incarnation, first_incarnation
from net.identity import Identity, Roster
from net.storage.log import DurableLog
from net.transport.endpoint import Endpoint
from net.transport.roster.chain import RosterChain, RosterChange, decode_change
from net.transport.roster.follower import RosterFollower


def claim_log(
    log: DurableLog, *, session: Session, identity: Identity, first_roster: Roster, disks: DiskRegister
) -> bool:
    """Write this disk's id into `log` if it is empty, and return whether the node has lost an earlier log.

    Raises SessionError if the node must join the swarm again. See `claim_incarnation`.
    """
    name = f"node-{identity.id}"
    marker = session.started_file(name)
    if session.is_spread():
        is_empty = not log.read_all()
        if is_empty and marker.exists() and session.is_joined:
            raise lost_disk(name)
        disks.identify(is_new=is_empty and not marker.exists())
    first = first_roster.get(identity.id)
    is_founder = first is not None and first.public_key == identity.public_key
    incarnation = b"" if is_founder else first_incarnation(identity.public_key)
    return claim_incarnation(log, marker, incarnation)


class NodeMembers:
    """Follows changes of the roster for one node, and checks that the node is entitled to vote."""

    def __init__(
        self,
        context: NodeContext,
        *,
        session: Session,
        chain: RosterChain,
        endpoint: Endpoint,
        replica: Replica,
        disks: DiskRegister,
        claims: ControlClaims,
    ) -> None:
        self._session = session
        self._chain = chain
        self._identity = context.identity
        self._endpoint = endpoint
        self._events = context.events
        self._name = f"node-{context.identity.id}"
        self._is_spread = session.is_spread()
        self._follower = RosterFollower(chain, endpoint, self._changed)
        self._replica = replica
        self._claims = claims
        self.disks = disks
        chain.on_unstored = self._report_unstored
        endpoint.roster_may_lag = self._is_spread or chain.revision > 0
        self._trust_operators()
        self.follow_log()

    def follow_log(self) -> None:
        """Countersign the newest committed roster change. Call it before acting on a new epoch or snapshot."""
        if (keys := self._replica.membership.roster) is not None:
            self._endpoint.roster_may_lag = True
            with contextlib.suppress(ValueError):  # An operator signed an invalid change, which yields no roster.
                self._follower.decided(decode_change(keys.change), self._identity)

    async def run(self) -> None:
        """Exchange roster changes with the other members until cancelled."""
        if self._chain.revision or not self.disks.is_confirmed:
            self._dial()
        await self._follower.run(asks_first=self._is_spread)

    async def confirm_first_start(self) -> None:
        """Wait until the other nodes confirm that this node has never run before. Raises SessionError if it has."""
        self._events.add(Severity.INFO, "first start: waiting for most of the other nodes before taking part")
        await self.disks.confirm(self._name, self._other_nodes)

    def _other_nodes(self) -> list[int]:
        """Return the ids of the other nodes in the roster, except a single-machine session's unused spare nodes."""
        chain, count = self._chain, self._session.settings().nodes
        spare = {entry.public_key for entry in chain.first if entry.id >= count}
        nodes = chain.roster.of_role("node")
        return [each.id for each in nodes if each.public_key not in spare and each.id != self._identity.id]

    def _changed(self, change: RosterChange) -> None:
        self._events.add(Severity.INFO, change_text(self._chain, change))
        self._trust_operators()
        self._dial()
        self._claims.follow(self._chain.roster)

    def _report_unstored(self, error: OSError) -> None:
        self._events.add(Severity.ERROR, f"cannot store a change of the members: {error}")

    def _trust_operators(self) -> None:
        vouchers = self._replica.log.vouchers
        vouchers.clear()
        vouchers.update((entry.id, entry.public_key) for entry in self._chain.roster.of_role("operator"))

    def _dial(self) -> None:
        """Dial all nodes and gateways in the roster, because the members in this node's log may all have left."""
        for peer in (*self._other_nodes(), *(entry.id for entry in self._chain.roster.of_role("gateway"))):
            self._endpoint.dial(peer)
