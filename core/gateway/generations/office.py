"""Starts and ends the active periods of a gateway process, as `Candidate` decides."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable
from typing import Final

from core.gateway.connector import Connector
from core.gateway.generations.candidate import Candidate
from core.gateway.generations.journals import open_journal, open_only_journal
from core.gateway.generations.term import Term, TermParts
from core.gateway.in_force import GatewayMembers
from core.gateway.journal import OrderJournal
from core.gateway.kill_switch import KillSwitch
from core.model.messages import OrderKind
from core.model.records import Severity, VenueState
from core.model.rules import RULES_OF_GENERATIONS
from core.runtime.disk_trouble import is_full
from core.runtime.process_care import end_process, essential
from core.runtime.session import GATEWAY_ID
from core.state.generations import encode_candidacy
from core.state.handover import Handover
from core.state.order_messages import Appointed, VenueStatus
from net.messages import Application, Channel

CHECK_INTERVAL_S: Final = 0.5
DRAIN_S: Final = 2.0
"""How long the gateway waits for orders in flight when it ends an active period without having been replaced."""
ALONE_CHECKS: Final = 6
"""After this many checks without a reachable node, a gateway disconnects: the venue may allow only one connection."""
CLOCK_JUMP_S: Final = 0.5
"""A larger jump of this machine's clock ends the active period. A connector compares its clock with the venue's only
when it connects; until then, every order would expire unsent or be refused."""


class Office:
    """Holds the gateway's current active period (`Term`), if any. Without one the gateway is a standby."""

    def __init__(
        self,
        gateway_id: int,
        parts: TermParts,
        members: GatewayMembers,
        switch: KillSwitch,
        *,
        make_connector: Callable[[], Connector],
        on_members: Callable[[int, Handover], None],
        is_alone: Callable[[], bool],
        has_standby: Callable[[], bool] = lambda: False,
    ) -> None:
        """`on_members` receives the members that a node has confirmed with its handover. `is_alone` returns whether no
        node is reachable while the session has another gateway.

        Raises the errors of `make_connector`, and GatewayJournalError under log versions 1 and 2.
        """
        self._parts, self._members, self._switch = parts, members, switch
        self._make_connector, self._on_members, self._is_alone = make_connector, on_members, is_alone
        self._has_standby = has_standby
        self._was_full = False
        self._clock_offset_s = _clock_offset_s()
        self._candidate = Candidate(gateway_id, parts.sign, os.urandom)
        self._handovers: dict[int, tuple[bytes, bytes]] = {}
        self._ending: asyncio.Task[None] | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._is_closed = False
        self.connector = make_connector()  # early, so that bad settings fail before a takeover depends on them
        self.term: Term | None = None
        parts.feed.is_standby = True
        if gateway_id == GATEWAY_ID and not self._has_generations():
            self._begin(open_only_journal(parts.settings), None)

    async def start(self) -> None:
        """Connect to the venue in the background if no appointment is needed, and start the periodic checks."""
        if self.term is not None:
            await self.term.gateway.start(wait=False)
        self._tasks.append(essential(self._check_forever()))

    async def close(self, drain_s: float) -> None:
        self._is_closed = True
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, *filter(None, [self._ending]), return_exceptions=True)
        if self.term is not None:
            await self.term.close(drain_s)

    def hear(self, node: int, appointed: Appointed) -> None:
        """Handle a node's report of the appointed generation."""
        self._candidate.hear(node, appointed.number, appointed.nonce, wanted=appointed.wanted)
        if appointed.handover and self._is_waiting():
            self._handovers[node] = appointed.handover, appointed.signature
            self._confirm(node)
        self._leave_if_replaced()
        self._offer()

    def members_changed(self) -> None:
        """Handle a new epoch, which may require an appointment, or confirm or replace this gateway."""
        if self.term is not None and not self.term.generation and self._has_generations():
            self._end(DRAIN_S)
        for node in list(self._handovers):
            self._confirm(node)
        self._leave_if_replaced()
        self._offer()

    def _has_generations(self) -> bool:
        return self._members.rules[self._members.epoch] >= RULES_OF_GENERATIONS

    def _is_waiting(self) -> bool:
        return self.term is None and self._ending is None and not self._is_closed

    def _offer(self) -> None:
        members = self._members.membership
        if self._is_waiting() and not self._was_full and (candidacy := self._candidate.offer(members)) is not None:
            message = Application(Channel.ORDER, OrderKind.CANDIDACY, 0, 0, 0, b"", encode_candidacy(candidacy))
            for node in members.nodes:
                self._parts.wire.send(node, message)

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
                self._on_members(signer, handover)
            term = self._begin(open_journal(self._parts.settings, handover, self._parts.feed.event), handover)
        except Exception as error:
            # An appointed gateway that cannot work must exit, so that a standby or its own restart takes over.
            end_process(error)
        text = f"generation {term.generation} starts, confirmed by nodes {', '.join(map(str, sorted(signers)))}"
        self._parts.feed.event(Severity.INFO, text)
        self._tasks = [task for task in self._tasks if not task.done()] + [essential(self._connect(term))]

    async def _connect(self, term: Term) -> None:
        if self.term is term:
            # Report that this generation has started, or the nodes would replace it while it connects.
            self._parts.on_venue_state(term.gateway.state, "")
            await term.gateway.start(wait=False)

    def _begin(self, journal: OrderJournal, handover: Handover | None) -> Term:
        term = Term(self._parts, self.connector, journal, handover)
        term.load_books()
        self._switch.attach(term.gateway, handover)
        self.term = term
        self._parts.feed.generation, self._parts.feed.is_standby = term.generation, False
        loop = asyncio.get_running_loop()

        def on_error(text: str) -> None:
            loop.call_soon_threadsafe(self._parts.feed.event, Severity.WARNING, text)

        journal.on_error = on_error
        if handover is not None:

            def on_damaged(error: Exception) -> None:
                loop.call_soon_threadsafe(self._give_up_journal, term, error)

            journal.on_damaged = on_damaged
        return term

    def _give_up_journal(self, term: Term, error: Exception) -> None:
        """End the active period. The next one finds the journal marked as damaged, and sets it aside."""
        if self.term is term:
            self._parts.feed.event(Severity.ERROR, f"{error}; generation {term.generation} ends")
            self._end(0.0)

    def _leave_if_replaced(self) -> None:
        if self.term is not None and self._candidate.is_replaced(self._members.membership):
            text = f"generation {self.term.generation} was replaced; this gateway is now a standby"
            self._parts.feed.event(Severity.WARNING, text)
            self._end(0.0, is_replaced=True)

    def _end(self, drain_s: float, *, is_replaced: bool = False) -> None:
        term, feed = self.term, self._parts.feed
        if term is None or self._is_closed:
            return
        self.term = None
        feed.generation, feed.is_standby, feed.venue = 0, True, VenueState.UNKNOWN
        feed.count_doubts = lambda: (0, 0)
        self._switch.detach(is_replaced=is_replaced)
        self._ending = essential(self._finish(term, drain_s))

    async def _finish(self, term: Term, drain_s: float) -> None:
        await term.close(drain_s)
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
            alone = alone + 1 if self._is_alone() else 0
            if self.term is not None and alone >= ALONE_CHECKS:
                self._parts.feed.event(Severity.WARNING, "no node is reachable; this gateway is now a standby")
                self._end(DRAIN_S)
            self._check_disk()
            self._check_clock()
            if self._is_waiting() and self._candidate.is_overdue(self._members.membership, time.monotonic()):
                self._resign()
            # Resend an uncommitted halt: it binds other gateways only once it is in the log.
            self._switch.remind(*self._members.membership.nodes)

    def _check_disk(self) -> None:
        """Become a standby while the disk is full, if another gateway can take over."""
        folder, was_full = self._parts.settings.directory, self._was_full
        self._was_full = self._has_standby() and is_full(folder)
        if self._was_full and not was_full:
            text = f"the disk that holds {folder} is full; this gateway is a standby until you free some space"
            self._parts.feed.event(Severity.ERROR, text)
        if self._was_full and self.term is not None:
            self._end(0.0)
            for node in self._members.membership.nodes:
                self._parts.wire.send(node, VenueStatus(VenueState.UNKNOWN).message())
        elif was_full and not self._was_full:
            self._offer()

    def _check_clock(self) -> None:
        if self._parts.settings.clock is not None:  # the exchange's clock does not jump with this machine's
            return
        before_s, self._clock_offset_s = self._clock_offset_s, _clock_offset_s()
        jump_s = self._clock_offset_s - before_s
        if abs(jump_s) > CLOCK_JUMP_S and self.term is not None and self.term.generation:
            text = f"this machine's clock jumped by {jump_s:+,.1f} s; the gateway connects to the venue again"
            self._parts.feed.event(Severity.WARNING, text)
            self._end(DRAIN_S)


def _clock_offset_s() -> float:
    return time.time_ns() / 1e9 - time.monotonic()
