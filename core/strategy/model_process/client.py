"""Sends requests to a model process in turn, applies their time limits, and replaces a process that has ended."""

from __future__ import annotations

import asyncio
from typing import Final

from core.strategy.guarded import CPU_POLL_S, QUEUED_LIMITS_MAX, REMEDIES, START_MAX_S
from core.strategy.load import sentence
from core.strategy.model_process.link import Link
from core.strategy.model_process.messages import (
    Call,
    Called,
    Ended,
    Failed,
    Fit,
    Fitted,
    Interrupted,
    Load,
    Loaded,
    Response,
)

INTERRUPT_S: Final = 0.25
"""How long to wait for the effect of an interrupt before repeating it."""
ABANDONED_MAX_S: Final = 2.0
"""Time after which a process is replaced if an abandoned fit does not end. There is no model to lose."""
STUCK_MAX_S: Final = 30.0
"""Time after which a process is replaced, and its model lost, if an interrupted `signals` does not end."""


class ModelClient:
    """A caller may be cancelled at any time: an import or a call then runs on, and a fit until the next one."""

    def __init__(self, load: Load, limit_s: float) -> None:
        """`limit_s` is the time limit for one call of `signals`."""
        self._load = load
        self._limit_s = limit_s
        self._link: Link | None = None
        self._response: asyncio.Future[Response] | None = None
        """The response to the latest fit or call."""
        self._loading: asyncio.Task[Loaded | Failed] | None = None
        self._calling: asyncio.Task[Called | Failed] | None = None
        self._freeing: asyncio.Task[None] | None = None
        """Interrupts the latest request that is no longer wanted."""

    async def load(self) -> Loaded | Failed:
        """Start a process and import the strategy in it, unless such a process is running."""
        is_gone = self._link is None or self._link.ended.done()
        if self._loading is None or (self._loading.done() and is_gone):
            self._loading = asyncio.create_task(self._start())
        return await asyncio.shield(self._loading)

    async def _start(self) -> Loaded | Failed:
        try:
            self._link = link = Link()
        except OSError as error:
            return self.failure(Ended(f"could not be started: {error}"))
        response = link.request(self._load)
        await asyncio.wait({response}, timeout=START_MAX_S)
        if response.done() and isinstance(loaded := response.result(), Loaded):
            return loaded
        await link.close(f"took more than {START_MAX_S:g} s for the import and was stopped")
        return self.failure(response.result())

    async def prepare_fit(self) -> Loaded | Failed:
        """Let a running call finish, abandon a running fit, and replace the process if necessary."""
        await _finished(self._calling)
        await _finished(self._freeing)
        if self._is_busy:
            self._freeing = asyncio.create_task(self._free(ABANDONED_MAX_S))
            await _finished(self._freeing)
        return await self.load()

    async def fit(self, request: Fit) -> Fitted | Failed | Ended:
        """Fit a model, without a time limit. `prepare_fit` must have succeeded."""
        assert self._link is not None
        self._response = self._link.request(request)
        response = await asyncio.shield(self._response)
        return response if isinstance(response, (Fitted, Ended)) else self.failure(response)

    async def ended(self) -> Ended:
        """Wait until the current process ends."""
        assert self._link is not None
        return await asyncio.shield(self._link.ended)

    async def finish_call(self) -> None:
        """Wait for the call of a cancelled caller, if there is one."""
        await _finished(self._calling)

    async def call(self, request: Call) -> Called | Failed:
        """Call `signals` of the current model."""
        assert self._link is not None
        if self._is_busy:
            return self._failed("the strategy is still computing an earlier step")
        self._response = self._link.request(request)
        self._calling = asyncio.create_task(self._limit_call(self._link, self._response))
        return await asyncio.shield(self._calling)

    async def _limit_call(self, link: Link, response: asyncio.Future[Response]) -> Called | Failed:
        exceeded = await self._wait(link, response)
        if not exceeded:
            result = response.result()
            return result if isinstance(result, Called) else self.failure(result)
        self._freeing = asyncio.create_task(self._free(STUCK_MAX_S))
        await asyncio.wait({response}, timeout=INTERRUPT_S)
        late = response.result() if response.done() else None
        if isinstance(late, Ended):
            return self.failure(late)
        line = late.line if isinstance(late, Interrupted) else None
        return self._failed(f"signals took more than {exceeded} and was stopped; {REMEDIES['signals']}", line)

    async def _wait(self, link: Link, response: asyncio.Future[Response]) -> str:
        """Wait for a call. Return a description of the time limit that it exceeded, or an empty string.

        As for a strategy inside the node, compiling, importing and waiting for a processor do not count.
        """
        clock = asyncio.get_running_loop().time
        limit_s = self._limit_s
        began_s = now_s = clock()
        began_queued_s = link.queued_s()
        compiled_s = queued_s = 0.0
        while (left_s := began_s + limit_s + compiled_s + queued_s - now_s) > 0.0:
            await asyncio.wait({response}, timeout=min(left_s, CPU_POLL_S, limit_s / 4))
            if response.done():
                return ""
            waited_s = clock() - now_s
            now_s += waited_s
            queued_s = min(max(queued_s, link.queued_s() - began_queued_s), QUEUED_LIMITS_MAX * limit_s)
            if link.is_compiling and compiled_s < START_MAX_S:
                compiled_s += waited_s
            link.probe()
        return f"{START_MAX_S:g} s to compile or import" if compiled_s >= START_MAX_S else f"{limit_s:g} s"

    @property
    def _is_busy(self) -> bool:
        return self._response is not None and not self._response.done()

    async def _free(self, patience_s: float) -> None:
        """Interrupt the open request until it ends. After `patience_s`, end the process instead."""
        link = self._link
        response = self._response
        assert link is not None
        assert response is not None
        for _ in range(round(patience_s / INTERRUPT_S)):
            link.interrupt()
            await asyncio.wait({response}, timeout=INTERRUPT_S)
            if response.done():
                return
        await link.close(f"was ended, because the strategy could not be interrupted for {patience_s:g} s")

    def failure(self, response: Response) -> Failed:
        """Describe a response other than the expected one."""
        if isinstance(response, Failed):
            return response
        return self._failed(f"the model process {response.cause if isinstance(response, Ended) else 'was interrupted'}")

    def _failed(self, problem: str, line: int | None = None) -> Failed:
        return Failed(sentence(self._load.source, line, problem))

    async def stop(self) -> str:
        """End the process, and return what went wrong with its exit, or ""."""
        for task in (self._loading, self._freeing):
            if task is not None:
                task.cancel()
        if self._link is None or self._link.ended.done():
            return ""
        return await self._link.close("was stopped", is_patient=True)


async def _finished(task: asyncio.Task[object] | None) -> None:
    if task is not None and not task.done():
        await asyncio.wait({task})
