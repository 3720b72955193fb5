"""Sends requests to a swarm's members, and classifies what comes back."""

from __future__ import annotations

import asyncio
import itertools
from typing import Any, Final

from core.model.messages import Control, application, unpack
from core.session.endpoints import peer_name
from core.session.store import SessionError
from net.messages import Application, Channel
from net.transport.endpoint import Endpoint

REPLY_TIMEOUT_S = 60.0

REPEATABLE: Final = frozenset(
    {
        Control.EPOCH,
        Control.SET_TOGGLES,
        Control.TRADING,
        Control.LIMITS,
        Control.PARAMETERS,
        Control.CONDITION,
    }
)
"""Requests that are safe to execute twice, and so are repeated if the response was lost."""


class NotTaken(str):
    """An error text returned in place of a response: the request was not delivered, so it can safely be repeated."""


class LinkLost(str):
    """An error text returned in place of a response: the link was lost, and the request may or may not have arrived."""


class Questions:
    """Sends requests to nodes and gateways, and matches the responses to them by request id."""

    def __init__(self) -> None:
        self.endpoint: Endpoint | None = None
        self._replies: dict[int, tuple[int, asyncio.Future[Any]]] = {}
        self._numbers = itertools.count(1)

    def answered(self, sender: int, message: Application) -> None:
        """Resolve the request of a `Control.REPLY`. Checking the sender keeps a node from impersonating a gateway."""
        asked, future = self._replies.get(message.request_id, (0, None))
        if future is not None and asked == sender and not future.done():
            future.set_result(unpack(message.body))

    def link_lost(self, peer: int) -> None:
        """Resolve all pending requests to `peer` with `LinkLost`."""
        for asked, future in self._replies.values():
            if asked == peer and not future.done():
                future.set_result(LinkLost(f"the link to {peer_name(peer)} was lost before it answered"))

    async def ask(self, peer: int, kind: Control, values: dict[str, Any], timeout_s: float = REPLY_TIMEOUT_S) -> Any:
        """Send a request and return the response, a dict, or else a sentence that explains why there is none."""
        if self.endpoint is None:
            return "not connected yet"
        name = peer_name(peer)
        number = next(self._numbers)
        future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._replies[number] = (peer, future)
        try:
            if not self.endpoint.send(peer, application(Channel.CONTROL, kind, values, request_id=number)):
                return NotTaken(f"{name} cannot be reached")
            async with asyncio.timeout(timeout_s):
                return await future
        except TimeoutError:
            return f"{name} did not respond within {timeout_s:g} s"
        finally:
            del self._replies[number]


def obeyed(reply: Any) -> dict[str, Any]:
    """Return `reply` if it is a successful response. Otherwise raise SessionError with the reason."""
    if not isinstance(reply, dict):
        raise SessionError(str(reply))
    if reply.get("refused"):
        raise SessionError(str(reply["text"]))
    return reply


def is_to_be_repeated(kind: Control, reply: Any) -> bool:
    """Return whether to retry a request: it was not accepted, or it is repeatable and its response was lost."""
    if isinstance(reply, LinkLost):
        return kind in REPEATABLE
    return isinstance(reply, NotTaken) or (isinstance(reply, dict) and bool(reply.get("again")))
