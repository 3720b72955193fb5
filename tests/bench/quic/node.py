"""The worker of `python -m tests.bench quic`, which adds closed loops and batching policies to that of the product."""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any

import uvloop

from core.lab.bench.quic.node import QuicBenchNode, TimedRounds
from core.session.process.process_care import resident_bytes
from net.consensus.batch import Batcher, BatchPolicy
from net.messages import AppendEntriesReply
from net.transport.endpoint import Endpoint


class CountedRounds(TimedRounds):
    """Also counts the committed rounds, and calls `on_commit` after each."""

    def __init__(self, endpoint: Endpoint, peers: Sequence[int]) -> None:
        super().__init__(endpoint, peers)
        self.committed = 0
        self.on_commit: Callable[[], None] = lambda: None

    @property
    def in_flight(self) -> int:
        return len(self._began)

    def replied(self, reply: AppendEntriesReply) -> None:
        before = len(self._began)
        super().replied(reply)
        if len(self._began) < before:
            self.committed += 1
            self.on_commit()


class LoadNode(QuicBenchNode):
    async def answer(self, command: dict[str, Any]) -> dict[str, Any]:
        match command:
            case {"do": "rounds", **arguments}:
                return await self._measured(self._closed_loop(**arguments))
            case {"do": "offered", **arguments}:
                return await self._measured(self._open_loop(**arguments))
        return await super().answer(command)

    def _datagrams(self) -> int:
        return self._endpoint.datagrams_sent + self._endpoint.datagrams_received

    async def _measured(self, work: Awaitable[CountedRounds]) -> dict[str, Any]:
        datagrams, began = self._datagrams(), time.perf_counter()
        rounds = await work
        return {
            "rounds_per_s": rounds.committed / (time.perf_counter() - began),
            **rounds.percentiles(),
            "datagrams": self._datagrams() - datagrams,
        }

    async def _closed_loop(self, count: int, in_flight: int = 1, peers: int | None = None) -> CountedRounds:
        loop = asyncio.get_running_loop()
        rounds = self._rounds = CountedRounds(self._endpoint, self._peers[:peers])
        done: asyncio.Future[None] = loop.create_future()
        started = min(count, in_flight)

        def next_round() -> None:
            nonlocal started
            if started < count:
                started += 1
                loop.call_soon(lambda: rounds.start((time.perf_counter(),)))
            elif rounds.committed == count and not done.done():
                done.set_result(None)

        rounds.on_commit = next_round
        for _ in range(started):
            rounds.start((time.perf_counter(),))
        async with asyncio.timeout(120):
            await done
        return rounds

    async def _open_loop(self, per_s: float, seconds: float, policy: str) -> CountedRounds:
        """Offer items at a fixed rate, regardless of progress, batched by `policy`. Return once all are committed."""
        rounds = self._rounds = CountedRounds(self._endpoint, self._peers)
        batcher: Batcher[float] = Batcher(BatchPolicy(policy))
        began, count, made = time.perf_counter(), int(per_s * seconds), 0

        def go(batches: Sequence[tuple[float, ...]]) -> None:
            for batch in batches:
                rounds.start(batch)

        def idle() -> None:
            if not rounds.in_flight:
                go(batcher.pipe_idle(time.perf_counter()))

        rounds.on_commit = idle
        async with asyncio.timeout(seconds + 60):
            while len(rounds.latencies_ms) < count:
                now = time.perf_counter()
                while made < count and (due := began + made / per_s) <= now:
                    made += 1
                    go(batcher.add(due, now))
                idle()
                go(batcher.poll(now))
                wait_s = 0.001 if made == count else began + made / per_s - now
                if (deadline := batcher.next_deadline()) is not None:
                    wait_s = min(wait_s, deadline - now)
                await asyncio.sleep(max(0.0, wait_s))
        return rounds

    def _status(self) -> dict[str, Any]:
        endpoint = self._endpoint
        return super()._status() | {
            "resident_bytes": resident_bytes(),
            "open_streams": sum(link.open_streams for link in endpoint.links()),
            "retries_sent": endpoint.retries_sent,
            "strangers_shed": endpoint.strangers_shed,
            "refusals": dict(endpoint.refusals),
        }


async def _main(folder: str, node: str, settings: str) -> None:
    await LoadNode(Path(folder), int(node), settings).serve()


if __name__ == "__main__":
    uvloop.run(_main(*sys.argv[1:]))
