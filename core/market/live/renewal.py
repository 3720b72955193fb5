"""Replaces a stream's connection before the exchange closes it, opening the new one before closing the old one."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from itertools import count
from typing import Any, Final, NoReturn

from core.market.live.jitter import jitter
from core.market.live.link import FIRST_WAIT_S, WAIT_S_MAX
from core.market.live.source import SourceError
from net.tasks import cancel_all

LIFETIME_S: Final = 23 * 3_600.0
"""Age at which a connection is replaced. Binance and others close a connection after 24 hours."""
LIFETIME_SPREAD: Final = 0.02
"""Each connection is replaced early by a random fraction of its lifetime, up to this, so that not all renew at once."""
OVERLAP_S: Final = 2.0
"""The old connection stays open for this long, to deliver what was sent before the new one had subscribed."""


@dataclass(slots=True, eq=False)
class StreamLink:
    """One connection of a stream. The task that reads it sets `ready` and `expiring`."""

    number: int
    """0 for the first connection, higher for each replacement."""
    is_retry: bool = False
    """Whether the previous connection was told to shut down as soon as it had opened."""
    ready: asyncio.Event = field(default_factory=asyncio.Event)
    """Set once this connection delivers everything that the previous one does."""
    expiring: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the exchange announces that it will close the connection."""


class NewestLink:
    """Drops order book updates from an old connection once its replacement has delivered the same book."""

    def __init__(self) -> None:
        self._numbers: dict[object, int] = {}

    def accepts(self, link: StreamLink, subject: object) -> bool:
        """Return whether no newer connection has delivered `subject`. If one has, `link`'s update may be stale."""
        if link.number < self._numbers.get(subject, 0):
            return False
        self._numbers[subject] = link.number
        return True

    def forget(self, link: StreamLink) -> None:
        """Forget what the closed connection `link` delivered, so that older connections' updates are accepted again."""
        self._numbers = {subject: number for subject, number in self._numbers.items() if number != link.number}


async def follow_renewed(read: Callable[[StreamLink], Coroutine[Any, Any, NoReturn]]) -> NoReturn:
    """Keep a stream open by running `read` on a connection, and opening a replacement before that connection expires.

    Raises the SourceError from `read` if the current connection ends before a replacement has taken over.
    """
    numbers, tasks = count(), dict[StreamLink, asyncio.Task[NoReturn]]()

    def start(is_retry: bool) -> StreamLink:
        link = StreamLink(next(numbers), is_retry)
        tasks[link] = asyncio.create_task(read(link))
        return link

    async def replace(old: StreamLink, is_retry: bool) -> StreamLink:
        wait_s = FIRST_WAIT_S
        while True:
            new = start(is_retry)
            await _first_of(tasks[old], tasks[new], event=new.ready)
            if new.ready.is_set():
                await _first_of(tasks[old], tasks[new], timeout_s=OVERLAP_S)
                if not tasks[new].done():
                    await cancel_all(tasks[old])
                    del tasks[old]
                    return new
            _raise_if_ended(tasks[old])
            error = tasks.pop(new).exception()
            await _first_of(tasks[old], timeout_s=max(wait_s, error.wait_s if isinstance(error, SourceError) else 0))
            _raise_if_ended(tasks[old])
            wait_s = min(2 * wait_s, WAIT_S_MAX)

    try:
        link = start(False)
        while True:
            is_retry = link.expiring.is_set()
            lifetime_s = LIFETIME_S * (1 - jitter(0, LIFETIME_SPREAD))
            await _first_of(tasks[link], event=link.expiring, timeout_s=lifetime_s)
            _raise_if_ended(tasks[link])
            link = await replace(link, is_retry)
    finally:
        await cancel_all(*tasks.values())


async def _first_of(
    *tasks: asyncio.Task[Any], event: asyncio.Event | None = None, timeout_s: float | None = None
) -> None:
    with contextlib.ExitStack() as stack:
        if event is not None:
            tasks = (*tasks, asyncio.create_task(event.wait()))
            stack.callback(tasks[-1].cancel)
        await asyncio.wait(tasks, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)


def _raise_if_ended(task: asyncio.Task[NoReturn]) -> None:
    if task.done():
        task.result()
