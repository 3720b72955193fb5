"""The services that all components of a node share."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any

from core.model.records import Severity
from core.model.state.machine import SwarmState
from core.node.events import EventLog
from core.session.settings import Settings
from net.consensus.certificate import with_word
from net.identity import Identity
from net.messages import Committed
from net.tasks import cancel_all


class BackgroundTasks:
    """Runs tasks until the node closes. A task's failure is written to the event log."""

    def __init__(self, events: EventLog) -> None:
        self._events = events
        self._tasks: set[asyncio.Task[object]] = set()

    def spawn(self, work: Coroutine[Any, Any, object]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._on_done)

    async def close(self) -> None:
        await cancel_all(*self._tasks)

    def _on_done(self, task: asyncio.Task[object]) -> None:
        self._tasks.discard(task)
        if task.cancelled():
            return
        error = task.exception()
        if error is not None:
            self._events.add(Severity.ERROR, f"{type(error).__name__}: {error}")


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeContext:
    """Holds services only. With a component in it, every component could reach every other one."""

    node: int
    identity: Identity
    settings: Settings
    state: SwarmState
    events: EventLog
    tasks: BackgroundTasks

    def other_voters(self) -> list[int]:
        return [voter for voter in self.state.membership.voters if voter != self.node]

    def certify(self, committed: Committed) -> Committed:
        """Sign an entry's Raft certificate, which otherwise has no signer, so that the gateway accepts it."""
        return with_word(committed, self.node, self.identity.sign)
