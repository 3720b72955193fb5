"""Fills the gaps in a node's order history from the other nodes, so that replacing nodes does not use up the copies.

The rows carry no signatures, so a range of entries is stored only if f + 1 voters send the same rows for it. Nodes cut
their files at different entries, which is why they exchange ranges and not files. Each stored range is a file of its
own, so a restart continues where the transfer stopped. Files are read and written in threads.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
import zlib
from collections.abc import Collection
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from core.market.live.quiet_period import QUIET
from core.model.messages import Control
from core.model.records import Severity
from core.node.context import NodeContext
from core.session.order_history import EntryOrders, OrderHistoryWriter, history_files, history_path
from net.consensus.membership import weak_quorum
from net.messages import Application, Channel
from net.storage.compressed import DamagedFileError, write_compressed
from net.transport.endpoint import Endpoint
from net.wire.errors import MESSAGE_BYTES_MAX

ROWS_MAX: Final = 2_000
"""Number of decisions and reports at which a response is cut off."""
FILES_MAX: Final = 256
PAUSE_S: Final = 0.25
PAUSE_PER_WORK: Final = 9
"""After each response a node pauses for this multiple of the time spent on it, and for at least `PAUSE_S`."""
RESPONSE_S: Final = 10.0
RETRY_S: Final = 1.0
RETRY_MAX_S: Final = 300.0


class Excerpt(NamedTuple):
    """All rows of the log entries after index `after` up to `last`."""

    after: int
    last: int
    entries: list[EntryOrders]

    def without_reasons(self) -> Excerpt:
        return Excerpt(self.after, self.last, [each.without_reasons() for each in self.entries])

    def until(self, last: int) -> Excerpt:
        return Excerpt(self.after, last, [each for each in self.entries if each.entry <= last])


def read_excerpt(folder: Path, after: int, last: int) -> Excerpt:
    """Return the earliest contiguous part of (after, last] that the history in `folder` holds, which may be empty.

    The result is limited by `ROWS_MAX` and `FILES_MAX`.
    """
    first = done = after
    entries: list[EntryOrders] = []
    rows = 0
    for file in [each for each in history_files(folder) if each.last > after and each.after < last][:FILES_MAX]:
        if file.last <= done:
            continue
        if first < done < file.after or done == last:
            break
        try:
            stored = file.read()
        except (DamagedFileError, OSError):  # `verify` reports the file
            continue
        if file.after > done:
            first = done = file.after
        for entry in stored:
            if done < entry.entry <= last:
                entries.append(entry)
                rows += 1 + len(entry.decisions) + len(entry.reports)
                if rows >= ROWS_MAX:
                    return Excerpt(first, entry.entry, entries)
        done = min(file.last, last)
    return Excerpt(first, done, entries)


def agreed_excerpt(excerpts: Collection[Excerpt], after: int, needed: int) -> Excerpt | None:
    """Return the longest excerpt starting at `after` on which at least `needed` of `excerpts` agree, or None."""
    for last in sorted({each.last for each in excerpts}, reverse=True):
        parts = [each.until(last) for each in excerpts if each.after == after and each.last >= last]
        # Nodes that were upgraded at different entries do not all have the reasons.
        agreed = _repeated(parts, needed) or _repeated([part.without_reasons() for part in parts], needed)
        if agreed is not None:
            return agreed
    return None


def _repeated(excerpts: list[Excerpt], needed: int) -> Excerpt | None:
    return next((each for each in excerpts if excerpts.count(each) >= needed), None)


class HistoryBackfill:
    """Fetches the missing parts of this node's order history from other nodes, and serves their requests in turn."""

    def __init__(self, context: NodeContext, history: OrderHistoryWriter, endpoint: Endpoint) -> None:
        self._history = history
        self._endpoint = endpoint
        self._context = context
        self._obstacle = ""
        """Why the last attempt left a gap."""
        self._request_id = 0
        self._awaited: set[int] = set()
        self._responses: asyncio.Queue[bytes] = asyncio.Queue()
        """Responses to the current request, at most one per voter."""
        self._requests: dict[int, Application] = {}
        """The latest unanswered request of each node."""
        self._is_requested = asyncio.Event()

    @property
    def problem(self) -> str:
        """A description of the gaps in the history, for an operator; empty if the history is complete."""
        if not self._history.gaps:
            return ""
        missing = sum(last - after for after, last in self._history.gaps)
        return f"order history incomplete: {missing:,} log entries are missing, {self._obstacle or 'fetching them'}"

    def deliver(self, sender: int, message: Application) -> None:
        if message.kind == Control.HISTORY_WANTED:
            self._requests[sender] = message
            self._is_requested.set()
        elif message.request_id == self._request_id and sender in self._awaited:
            self._awaited.remove(sender)
            self._responses.put_nowait(message.body)

    async def serve_forever(self) -> None:
        """Respond to the other nodes' requests, one at a time. Pause after each, to leave the CPU to trading."""
        while await self._is_requested.wait():
            node, began_s = next(iter(self._requests)), time.monotonic()
            request = self._requests.pop(node)
            if not self._requests:
                self._is_requested.clear()
            with contextlib.suppress(msgspec.DecodeError, OSError):
                body = await asyncio.to_thread(self._response, request.body)
                self._send(node, Control.HISTORY, request.request_id, body)
            await asyncio.sleep(max(PAUSE_S, PAUSE_PER_WORK * (time.monotonic() - began_s)))

    def _response(self, request: bytes) -> bytes:
        after, last = msgspec.msgpack.decode(request, type=tuple[int, int])
        excerpt = read_excerpt(self._history.folder, after, last)
        return zlib.compress(msgspec.msgpack.encode(excerpt), 1)

    async def fetch_forever(self) -> None:
        """Fill each gap when it appears. While one remains, try again at growing intervals."""
        gaps, retry_s, due_s = self._history.gaps, RETRY_S, 0.0
        before: list[tuple[int, int]] = []
        while True:
            await QUIET.doze(RETRY_S)
            if not gaps or (gaps == before and time.monotonic() < due_s):
                continue
            before, self._obstacle = list(gaps), ""
            try:
                for after, last in before:
                    await self._fill(after, last)
                self._obstacle = "and too few of the nodes that responded hold them" if gaps else ""
            except OSError as error:
                self._obstacle = f"and they cannot be stored ({error})"
            retry_s = min(2 * retry_s, RETRY_MAX_S) if gaps == before else RETRY_S
            due_s = time.monotonic() + retry_s
            if not gaps:
                self._context.events.add(
                    Severity.INFO, "this node has fetched the earlier orders; its order history is complete"
                )

    async def _fill(self, after: int, last: int) -> None:
        while after < last:
            needed = weak_quorum(len(self._context.state.membership.voters))
            excerpts = await self._ask(after, last, needed)
            if (agreed := agreed_excerpt(excerpts, after, needed)) is not None:
                path = history_path(self._history.folder, after, agreed.last)
                await asyncio.to_thread(write_compressed, path, msgspec.msgpack.encode(agreed.entries))
                self._history.filled(after, agreed.last)
                after = agreed.last
                continue
            # Skip what too few nodes hold, such as the entries from before an upgrade.
            starts = sorted(each.after for each in excerpts)
            if len(starts) < needed or starts[needed - 1] == after:
                return
            after = starts[needed - 1]

    async def _ask(self, after: int, last: int, needed: int) -> list[Excerpt]:
        """Request the history of entries (after, last] from the voters, and return their valid excerpts.

        Stop waiting as soon as `needed` excerpts are identical.
        """
        self._request_id += 1
        self._responses = asyncio.Queue()
        body = msgspec.msgpack.encode((after, last))
        others = set(self._context.other_voters())
        self._awaited = {node for node in others if self._send(node, Control.HISTORY_WANTED, self._request_id, body)}
        excerpts: list[Excerpt] = []
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(RESPONSE_S):
                for _ in range(len(self._awaited)):
                    excerpt = _decoded(await self._responses.get())
                    if excerpt is not None and after <= excerpt.after < excerpt.last <= last:
                        excerpts.append(excerpt)
                        if excerpt.after == after and excerpts.count(excerpt) >= needed:
                            break
        return excerpts

    def _send(self, node: int, kind: Control, request_id: int, body: bytes) -> bool:
        message = Application(Channel.CONTROL, kind, request_id, 0, 0, b"", body)
        return self._endpoint.roster.get(node) is not None and self._endpoint.send(node, message)


def _decoded(body: bytes) -> Excerpt | None:
    try:
        return msgspec.msgpack.decode(zlib.decompressobj().decompress(body, MESSAGE_BYTES_MAX), type=Excerpt)
    except (zlib.error, ValueError, msgspec.DecodeError):
        return None
