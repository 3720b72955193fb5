"""Builds the services that a node's components share, without a node."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

from core.model.records import Severity
from core.model.state.deadlines import Deadlines
from core.node.context import BackgroundTasks, NodeContext
from core.node.opinions import Opinions


def event_log(event: Callable[[Severity, str], object]) -> Any:
    """Return an event log that passes each event to `event`."""
    return Mock(add=event)


def node_context(
    *, node: int = 0, state: Any = None, settings: Any = None, event: Any = None, sign: Any = None, spawn: Any = None
) -> NodeContext:
    """Return a context with a mock for each service that is not given, and real background tasks."""
    events = event_log(event or Mock())
    return NodeContext(
        node=node,
        identity=Mock(id=node, sign=sign or Mock(return_value=bytes(64))),
        settings=settings or Mock(),
        state=state or Mock(),
        events=events,
        tasks=Mock(spawn=spawn) if spawn else BackgroundTasks(events),
    )


def opinions_of(
    node: int, *, wire: Any, judge: Any, sign: Any, voters: Any = range(4), quorum: int = 3, **given: Any
) -> Opinions:
    """Return a node's `Opinions` in Raft mode. `given` has other values for the clock and the deadlines."""
    state = Mock(opinion_quorum=quorum)
    state.membership.voters = voters
    usual = {"clock_ns": time.time_ns, "deadlines": Deadlines(lifetime_ms=10_000, skew_ms=0), "judges_again": False}
    return Opinions(node_context(node=node, state=state, sign=sign), wire, judge=judge, **usual | given)
