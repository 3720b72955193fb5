"""Switches a gateway process between active and standby, as `Candidate` decides."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable
from typing import Final

from core.exchanges.connectors.connector import Connector
from core.model.node_status import mode_name
from core.model.records import Severity, VenueState
from core.model.rules import NEWEST_RULES
from core.model.state.generations import encode_candidacy
from core.model.state.handover import Handover
from core.model.state.order_messages import Appointed, Offer, VenueStatus
from core.orders.gateway.context import GatewayContext
from core.orders.gateway.generations.active import ActiveGateway
from core.orders.gateway.generations.candidate import Candidate
from core.orders.gateway.generations.journals import open_journal
from core.orders.gateway.journal import OrderJournal
from core.orders.gateway.kill_switch import KillSwitch
from core.session.process.disk_trouble import is_full
from core.session.process.process_care import end_process, essential
from net.consensus.membership import MembershipError
from net.messages import Mode

CHECK_INTERVAL_S: Final = 0.5
DRAIN_S: Final = 2.0
"""How long the gateway waits for orders in flight when it steps down voluntarily."""
ALONE_CHECKS: Final = 6
"""After this many checks without a reachable node, the gateway steps down and disconnects from the venue, which may
allow only one connection."""
CLOCK_JUMP_S: Final = 0.5
"""A larger jump of this machine's clock makes the gateway reconnect. A connector checks its clock against the venue's
only on connecting; without that, every order would expire unsent or be rejected. The gateway does not step down,
because a new generation puts all open orders in doubt, even those that were never sent."""


class Failover:
    """Holds the `ActiveGateway` while the log appoints this process to trade. Otherwise the process is a standby."""

    def __init__(self, context: GatewayContext, switch: KillSwitch, make_connector: Callable[[], Connector]) -> None:
        """Start as a standby. Raises the errors of `make_connector`."""
        self._context = context
        self._switch = switch
        self._make_connector = make_connector
        self._swarm, self._members, self._feed = context.swarm, context.swarm.members, context.feed
        self._was_full = False
        self._clock_offset_s = _clock_offset_s()
        self._candidate = Candidate(context.swarm.gateway_id, context.swarm.sign, os.urandom)
        self._handovers: dict[int, tuple[bytes, bytes]] = {}
        self._ending: asyncio.Task[None] | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._is_closed = False
        self.connector = make_connector()  # early, so that bad settings fail before a failover depends on them
        self.active: ActiveGateway | None = None
        context.feed.is_standby = True

    async def start(self) -> None:
        self._tasks.append(essential(self._check_forever()))

    async def close(self, drain_s: float) -> None:
        self._is_closed = True
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, *filter(None, [self._ending]), return_exceptions=True)
        if self.active is not None:
            await self.active.close(drain_s)

    def hear(self, node: int, appointed: Appointed) -> None:
        """Handle a node's report of which gateway is appointed: make an offer, become active, or step down."""
        self._candidate.hear(node, appointed.number, appointed.nonce, wanted=appointed.wanted)
        if appointed.handover and self._is_waiting():
            self._handovers[node] = appointed.handover, appointed.signature
            self._confirm(node)
        self._leave_if_replaced()
        self._offer()

    def hear_members(self, node: int, epoch: int, mode: Mode, membership: bytes, rules: int) -> None:
        """Handle a node's report of its epoch and membership, and adopt them once enough voters agree."""
        members = self._members
        try:
            if not members.heard(node, epoch, mode, membership, rules):
                return
        except (MembershipError, OSError) as error:
            self._feed.event(Severity.WARNING, f"node {node} reported a membership that cannot be stored: {error}")
            return
        self._context.guard.set_members(members.membership, members.modes, members.rules[epoch])
        self._members_changed()
        if self.active is not None:
            self.active.desk.epoch_known()
        voters = ", ".join(map(str, members.membership.voters))
        self._feed.event(
            Severity.INFO,
            f"the gateway accepts signatures of nodes {voters} starting with epoch {epoch} (consensus mode "
            f"{mode_name(mode)}, log rules version {rules})",
        )

    def _members_changed(self) -> None:
        for node in list(self._handovers):
            self._confirm(node)
        self._leave_if_replaced()
        self._offer()

    def _is_waiting(self) -> bool:
        return self.active is None and self._ending is None and not self._is_closed

    def _offer(self) -> None:
        members = self._members
        may_trade = members.rules[members.epoch] == NEWEST_RULES and not self._was_full
        if may_trade and self._is_waiting() and (candidacy := self._candidate.offer(members.membership)) is not None:
            self._swarm.send_to_nodes(Offer(encode_candidacy(candidacy), NEWEST_RULES).message())

    def _confirm(self, node: int) -> None:
        if node not in self._handovers or not self._is_waiting():
            return
        handover = self._candidate.confirm(node, *self._handovers[node], self._members.membership)
        if handover is None:
            return
        data = self._handovers[node][0]
        signers = [each for each, (signed, _) in self._handovers.items() if signed == data]
        self._handovers.clear()
        try:
            for signer in signers:
                self.hear_members(signer, handover.epoch, Mode(handover.mode), handover.membership, handover.rules)
            active = self._begin(handover)
        except Exception as error:
            # An appointed gateway that cannot work must exit, so that a standby or its own restart replaces it.
            end_process(error)
        text = f"generation {active.generation} starts, confirmed by nodes {', '.join(map(str, sorted(signers)))}"
        self._feed.event(Severity.INFO, text)
        self._tasks = [task for task in self._tasks if not task.done()] + [essential(self._connect(active))]

    async def _connect(self, active: ActiveGateway) -> None:
        if self.active is active:
            # Report that this generation has started, or the nodes would replace it while it connects.
            active.venue_changed(active.gateway.state, "")
            await active.gateway.start(wait=False)

    def _begin(self, handover: Handover) -> ActiveGateway:
        journal = self._open_journal(handover)
        active = ActiveGateway(
            self._context, self._switch, connector=self.connector, journal=journal, handover=handover
        )
        self._switch.attach(active.gateway, handover)
        self.active = active
        self._feed.active = active
        self._feed.generation = active.generation
        self._feed.is_standby = False
        return active

    def _open_journal(self, handover: Handover) -> OrderJournal:
        settings = self._context.settings
        loop = asyncio.get_running_loop()

        def on_error(text: str) -> None:
            loop.call_soon_threadsafe(self._feed.event, Severity.WARNING, text)

        def on_damaged(journal: OrderJournal, error: Exception) -> None:
            loop.call_soon_threadsafe(self._give_up_journal, journal, error)

        return open_journal(settings, handover, self._feed.event, on_error=on_error, on_damaged=on_damaged)

    def _give_up_journal(self, journal: OrderJournal, error: Exception) -> None:
        """Step down because the journal is damaged. The next activation starts a new journal."""
        if self.active is not None and self.active.journal is journal:
            self._feed.event(Severity.ERROR, f"{error}; generation {self.active.generation} ends")
            self._end(0.0)

    def _leave_if_replaced(self) -> None:
        if self.active is not None and self._candidate.is_replaced(self._members.membership):
            text = f"generation {self.active.generation} was replaced; this gateway is now a standby"
            self._feed.event(Severity.WARNING, text)
            self._end(0.0, is_replaced=True)

    def _end(self, drain_s: float, *, is_replaced: bool = False) -> None:
        active, feed = self.active, self._feed
        if active is None or self._is_closed:
            return
        self.active = None
        feed.generation, feed.is_standby, feed.venue = 0, True, VenueState.UNKNOWN
        feed.active = None
        active.step_down()
        self._context.stops_wanted.clear()
        self._switch.detach(is_replaced=is_replaced)
        self._ending = essential(self._finish(active, drain_s))

    async def _finish(self, active: ActiveGateway, drain_s: float) -> None:
        await active.close(drain_s)
        self.connector = self._make_connector()
        self._ending = None
        self._resign()

    def _resign(self) -> None:
        self._candidate.resign()
        self._handovers.clear()
        self._offer()

    async def _check_forever(self) -> None:
        alone = 0
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            alone = alone + 1 if self._swarm.signers.has_standby and not self._swarm.reaches_a_node() else 0
            if self.active is not None and alone >= ALONE_CHECKS:
                self._feed.event(Severity.WARNING, "no node is reachable; this gateway is now a standby")
                self._end(DRAIN_S)
            self._check_disk()
            self._check_clock()
            if self._is_waiting() and self._candidate.is_overdue(self._members.membership, time.monotonic()):
                self._resign()
            # Resend an uncommitted halt: it binds other gateways only once it is in the log.
            self._switch.remind(*self._swarm.nodes)

    def _check_disk(self) -> None:
        """Become a standby while the disk is full, if another gateway can replace this one."""
        folder, was_full = self._context.settings.directory, self._was_full
        self._was_full = self._swarm.signers.has_standby and is_full(folder)
        if self._was_full and not was_full:
            text = f"the disk that holds {folder} is full; this gateway is a standby until you free some space"
            self._feed.event(Severity.ERROR, text)
        if self._was_full and self.active is not None:
            self._end(0.0)
            self._swarm.send_to_nodes(VenueStatus(VenueState.UNKNOWN, 0, NEWEST_RULES).message())
        elif was_full and not self._was_full:
            self._offer()

    def _check_clock(self) -> None:
        if self._context.settings.clock is not None:  # the exchange's clock does not jump with this machine's
            return
        before_s, self._clock_offset_s = self._clock_offset_s, _clock_offset_s()
        jump_s = self._clock_offset_s - before_s
        if abs(jump_s) > CLOCK_JUMP_S and self.active is not None:
            text = f"this machine's clock jumped by {jump_s:+,.1f} s; the gateway connects to the venue again"
            self._feed.event(Severity.WARNING, text)
            self.active.gateway.reconnect_soon("the clocks must be compared again")


def _clock_offset_s() -> float:
    return time.time_ns() / 1e9 - time.monotonic()
