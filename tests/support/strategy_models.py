"""Runs the logic of a model process inside its node, so that fits take virtual time. Every virtual machine does so.

A request is handled at once, and its response is delayed by `fit_s` plus whatever the strategy passed to `time.sleep`.
Fits therefore never interleave, which would mix up the global random generators that the virtual processes share.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Callable
from typing import Any

import pytest

from core.strategy.api import Strategy
from core.strategy.model_process.messages import (
    HEADER,
    Ended,
    Fit,
    Interrupted,
    Load,
    Request,
    Response,
    decode,
    encode,
)
from core.strategy.model_process.server import ModelServer

SLEEPS_MAX = 10_000
_sleeps_s: list[float] = []


def _sleep(seconds: float) -> None:
    assert len(_sleeps_s) < SLEEPS_MAX, "a virtual model process cannot poll; choose its duration with fit_s"
    _sleeps_s.append(seconds)


def _transferred(message: Request | Response) -> Any:
    *buffers, last = map(bytes, encode(message))
    return decode([*buffers[1::2], last[HEADER.size :]])


class VirtualLink:
    """Stands in for `core.strategy.model_process.link.Link`."""

    is_compiling = False

    def __init__(self, fit_s: Callable[[], float]) -> None:
        self._fit_s = fit_s
        self._loop = asyncio.get_running_loop()
        self.ended: asyncio.Future[Ended] = self._loop.create_future()
        self._response: asyncio.Future[Response] = self._loop.create_future()
        self.server: ModelServer
        self.is_interruptible = True
        """False stands for compiled code, in which no signal handler runs."""

    def request(self, request: Request) -> asyncio.Future[Response]:
        self._response = self._loop.create_future()
        if self.ended.done():
            self._response.set_result(self.ended.result())
            return self._response
        request = _transferred(request)
        if isinstance(request, Load):
            self.server = ModelServer(request)
        _sleeps_s[:] = [self._fit_s()] if isinstance(request, Fit) else []
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(time, "sleep", _sleep)
            # A full collection of the test process would take longer than everything else.
            patch.setattr("core.strategy.model_process.server._free_memory", lambda: None)
            response = _transferred(self.server.handle(request))
        self._loop.call_later(sum(_sleeps_s), _settle, self._response, response)
        return self._response

    def probe(self) -> None:
        pass

    def interrupt(self) -> None:
        if self.is_interruptible:
            _settle(self._response, Interrupted(None))

    def queued_s(self) -> float:
        return 0.0

    async def close(self, cause: str, *, is_patient: bool = False) -> str:
        self._end(cause)
        return ""

    def kill(self) -> None:
        self._loop.call_soon_threadsafe(self._end, "was killed (SIGKILL), possibly for lack of memory")

    def _end(self, cause: str) -> None:
        _settle(self.ended, Ended(cause))
        _settle(self._response, Ended(cause))


def _settle(future: asyncio.Future[Any], result: Response) -> None:
    if not future.done():
        future.set_result(result)


class VirtualModels:
    """The latest model process of each node. Outside a swarm, the node's number is 0."""

    current: VirtualModels | None = None

    def __init__(self, fit_s: Callable[[int], float]) -> None:
        self.fit_s = fit_s
        """Returns the duration of the fit that a node is beginning. Tests may replace it."""
        self.links: dict[int, VirtualLink] = {}

    def open_link(self) -> VirtualLink:
        names = (word.removeprefix("node-") for word in sys.argv if word.startswith("node-"))
        node = int(next(filter(str.isdigit, names), 0))
        self.links[node] = VirtualLink(lambda: self.fit_s(node))
        return self.links[node]

    def strategy(self, node: int = 0) -> Strategy | None:
        return self.links[node].server.runner.strategy

    def kill(self, node: int = 0) -> None:
        self.links[node].kill()


def virtual_models(patch: pytest.MonkeyPatch, fit_s: Callable[[int], float] | None = None) -> VirtualModels:
    """Make model processes virtual, unless they are already, and set the duration of each node's fits."""
    models = VirtualModels.current
    if models is None:
        models = VirtualModels(lambda node: 0.0)
        patch.setattr(VirtualModels, "current", models)
        patch.setattr("core.strategy.model_process.client.Link", models.open_link)
    if fit_s is not None:
        models.fit_s = fit_s
    return models
