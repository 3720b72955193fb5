"""Fetches kept steps from a running swarm. Any node may have led a step, so every reachable node is asked."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import msgspec

from core.model.messages import Control, application
from core.model.records import OrderRow
from core.model.signals import Missing, Seek
from core.model.signals.stored import Find, FindResponse, Follow, Found, StoredStep, best_copy
from core.observe.client.pushes import SwarmNews
from core.observe.client.questions import Questions
from core.session.store import GATEWAY_ID, SessionError
from net.messages import Channel

FIND_TIMEOUT_S: Final = 3.0


class NodeArchive:
    """The `StepArchive` of a running swarm."""

    def __init__(self, news: SwarmNews, questions: Questions) -> None:
        self._news = news
        self._questions = questions
        self._on_steps: Callable[[list[StoredStep]], None] | None = None

    async def find(self, request: Find) -> Found | Missing:
        snapshot = self._news.snapshot()
        copies = await self._ask([node.node for node in snapshot.nodes if node.reachable], request)
        if isinstance(copies, Missing):
            return copies
        step = _nearest([each.stored.step for each in copies.values()], request)
        # A node that found a later step has counted its breaches up to that step.
        ahead = [node for node, each in copies.items() if each.first_step <= step < each.stored.step]
        if ahead:
            earlier = await self._ask(ahead, Find(step, Seek.AT_OR_BEFORE))
            if not isinstance(earlier, Missing):
                copies |= earlier
        counted = [each for each in copies.values() if each.stored.step <= step]
        return Found(
            stored=best_copy([each.stored for each in counted if each.stored.step == step]),
            first_step=min(each.first_step for each in copies.values()),
            last_step=max(each.last_step for each in copies.values()),
            breaches=sum(each.breaches for each in counted),
            tested_steps=sum(each.tested_steps for each in counted),
        )

    async def _ask(self, nodes: Sequence[int], request: Find) -> dict[int, Found] | Missing:
        """Return what each node found, or why none found anything. Raises SessionError if a failure may be why."""
        values = msgspec.to_builtins(request)
        asked = (self._questions.ask(node, Control.SIGNALS, values, FIND_TIMEOUT_S) for node in nodes)
        copies = {}
        problem = "" if nodes else "no node can be reached"
        for node, reply in zip(nodes, await asyncio.gather(*asked), strict=True):
            if not isinstance(reply, dict):
                problem = str(reply)
                continue
            try:
                response = msgspec.convert(reply, FindResponse)
            except msgspec.ValidationError as error:
                problem = f"node {node} did not send its signals: {reply.get('text', error)}"
                continue
            if response.found is not None:
                copies[node] = response.found
            elif response.problem:
                problem = f"node {node} cannot read its signals: {response.problem}"
        if problem and not copies:
            raise SessionError(problem)
        return copies or Missing.NOT_YET

    def orders(self, names: Sequence[str]) -> Mapping[str, OrderRow]:
        return self._news.orders_named(names)

    def follow(self, on_steps: Callable[[list[StoredStep]], None]) -> None:
        """Have every node push its latest steps, and then each change, to `on_steps`."""
        self._on_steps = on_steps
        for peer in sorted(self._news.connected):
            self.greet(peer)

    def greet(self, peer: int) -> None:
        """Renew the subscription, if there is one, with a member that has just connected."""
        endpoint = self._questions.endpoint
        if self._on_steps is not None and endpoint is not None and peer < GATEWAY_ID:
            endpoint.send(peer, application(Channel.CONTROL, Control.SIGNALS, msgspec.to_builtins(Follow())))

    def receive(self, body: bytes) -> None:
        """Take a push of `Telemetry.SIGNALS`. Raises ValueError if it is malformed."""
        if self._on_steps is None:
            return
        try:
            self._on_steps(msgspec.msgpack.decode(body, type=list[StoredStep]))
        except msgspec.DecodeError as error:
            raise ValueError(f"malformed signals: {error}") from None


def _nearest(steps: Sequence[int], request: Find) -> int:
    if request.seek is Seek.AT_OR_BEFORE:
        return max((step for step in steps if step <= request.step), default=min(steps))
    return min((step for step in steps if step >= request.step), default=max(steps))
