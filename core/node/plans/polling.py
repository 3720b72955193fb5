"""Sends a follower's polls to the other followers, and responds to theirs."""

from __future__ import annotations

import asyncio
import time
from typing import Final

import msgspec

from core.model.state.plan_messages import Poll, Stance
from core.node.context import NodeContext
from core.node.faults import Wire
from core.node.opinions import OpinionKind
from core.node.plans.own_plans import OwnPlans
from core.node.plans.poll import Outcome, outcome_of, stances_needed
from core.node.wakeup import Wakeup
from core.session.endpoints import timer_scale
from net.messages import Application, Channel

WAIT_S: Final = 0.3
"""How long a poll waits for enough stances, and then for the rest. Both fit into a view's progress timeout."""


class Polling:
    """Runs one poll at a time, and responds to one poll of each peer at a time."""

    def __init__(self, context: NodeContext, *, plans: OwnPlans, wire: Wire) -> None:
        self._node = context.node
        self._state = context.state
        self._wait_s = WAIT_S * timer_scale(context.settings)
        self._plans = plans
        self._wire = wire
        self._poll: Poll | None = None
        self._poll_id = time.time_ns()  # A response to a poll from before a restart must not count.
        self._asked: list[int] = []
        self._stances: dict[int, Stance] = {}
        self._received = Wakeup()
        self._responding_to: set[int] = set()

    async def run(self, poll: Poll, leader: int) -> Outcome | None:
        """Return the outcome, or None if too few peers have responded so far. Calling it again continues the poll."""
        voters = self._state.membership.voters
        asked = [peer for peer in voters if peer not in (self._node, leader)]
        if (poll, asked) != (self._poll, self._asked):
            self._poll = poll
            self._poll_id += 1
            self._asked = asked
            self._stances = {}
        stances = self._stances
        silent = [peer for peer in asked if peer not in stances]
        self._wire.broadcast(silent, _message(OpinionKind.POLL, self._poll_id, poll.own.step, poll))

        def is_settled(count: int) -> bool:
            return len(stances) >= count or outcome_of(stances.values(), len(voters)) is Outcome.OUTVOTED

        if not await self._received.until(lambda: is_settled(stances_needed(len(voters))), self._wait_s):
            return None
        await self._received.until(lambda: is_settled(len(asked)), self._wait_s)
        self._poll = None
        return outcome_of(stances.values(), len(voters))

    def receive_stance(self, sender: int, message: Application) -> None:
        if message.request_id == self._poll_id and sender in self._asked:
            self._stances[sender] = msgspec.msgpack.decode(message.body, type=Stance)
            self._received.set()

    async def respond(self, sender: int, message: Application) -> None:
        """Send this node's stance, once it has planned the step for the leader.

        A poll itself computes nothing. Otherwise any peer could move the feed, or disturb a strategy that keeps state.
        """
        poll = msgspec.msgpack.decode(message.body, type=Poll)
        instruments = len(self._state.spec.instruments)
        is_well_formed = poll.leaders.is_well_formed(instruments) and poll.own.is_well_formed(instruments)
        if sender in self._responding_to or not is_well_formed:
            return
        self._responding_to.add(sender)
        try:
            async with asyncio.timeout(self._wait_s):
                stance = await self._plans.stance_on(poll)
        except TimeoutError:
            return
        finally:
            self._responding_to.remove(sender)
        if stance is not None:
            self._wire.broadcast((sender,), _message(OpinionKind.STANCE, message.request_id, message.step, stance))


def _message(kind: OpinionKind, poll_id: int, step: int, body: Poll | Stance) -> Application:
    return Application(Channel.OPINION, kind, poll_id, step, 0, b"", msgspec.msgpack.encode(body))
