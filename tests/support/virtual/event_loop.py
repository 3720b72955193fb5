"""asyncio's own event loop, waiting in the virtual scheduler and connected to the virtual network."""

from __future__ import annotations

import asyncio
import errno
import itertools
import math
import socket
from collections.abc import Callable
from functools import partial
from typing import Any

from net.transport.loopback import family_of
from tests.support.virtual.network import Network, StreamEnd, StreamServer, VirtualSocket
from tests.support.virtual.processes import VirtualProcess

TURN_S = 0.0001
"""The shortest time between two turns of a loop. Without it, a task that polls would stop the clock."""


class _Task(asyncio.Task):
    """A task whose hash, and so its position in a set, does not depend on its address in memory."""

    def __init__(self, serial_number: int, work: Any, **options: Any) -> None:
        self._serial_number = serial_number
        super().__init__(work, **options)

    def __hash__(self) -> int:
        return self._serial_number


class ProcessLoop(asyncio.BaseEventLoop):
    """The event loop of the virtual thread that creates it. It acts as its own selector."""

    def __init__(self, network: Network) -> None:
        super().__init__()
        self._network = network
        self._scheduler = network.scheduler
        self._thread = network.scheduler.current
        self._process: VirtualProcess = self._thread.owner
        self._selector = self
        self._readable: dict[int, asyncio.Handle] = {}
        self._signals: list[int] = []
        serial_numbers = itertools.count()
        self.set_task_factory(lambda loop, work, **options: _Task(next(serial_numbers), work, loop=loop, **options))

    def time(self) -> float:
        return self._scheduler.now_s

    def select(self, timeout_s: float | None) -> list[asyncio.Handle]:
        self._process.cpu_s += TURN_S
        self._scheduler.wait(math.inf if timeout_s is None else max(timeout_s, TURN_S))
        handles = list(self._readable.values())
        self._readable.clear()
        return handles

    def _process_events(self, handles: list[asyncio.Handle]) -> None:
        self._ready.extend(handles)

    def _write_to_self(self) -> None:
        self._scheduler.wake(self._thread, TURN_S)

    def close(self) -> None:
        for number in self._signals:
            self.remove_signal_handler(number)
        super().close()

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Log an error, unless it comes from the tasks that a dead process left unfinished."""
        if self._process.returncode is None:
            super().call_exception_handler(context)

    def add_reader(self, descriptor: int, callback: Callable[..., object], *arguments: Any) -> None:
        def read() -> None:
            if descriptor in self._process.readers:
                callback(*arguments)

        def notify() -> None:
            self._readable[descriptor] = handle
            self._write_to_self()

        handle = asyncio.Handle(read, (), self)
        self._process.readers[descriptor] = notify

    def remove_reader(self, descriptor: int) -> None:
        self._process.readers.pop(descriptor, None)

    def add_signal_handler(self, number: int, callback: Callable[..., object], *arguments: Any) -> None:
        self._signals.append(number)
        self._process.signal_handlers[number] = partial(self.call_soon_threadsafe, callback, *arguments)

    def remove_signal_handler(self, number: int) -> None:
        self._process.signal_handlers.pop(number, None)

    async def create_server(
        self, make_protocol: Callable[[], asyncio.Protocol], host: str, port: int, **options: Any
    ) -> StreamServer:
        listening = VirtualSocket(self._network, family_of(host), socket.SOCK_STREAM)
        listening.bind((host, port))
        return StreamServer(self._network, listening, make_protocol)

    async def sock_connect(self, sock: VirtualSocket, address: tuple[Any, ...]) -> None:
        sock.connect(address)

    async def create_connection(
        self, make_protocol: Callable[[], asyncio.Protocol], host: str = "", port: int = 0, **options: Any
    ) -> tuple[StreamEnd, asyncio.Protocol]:
        assert not options.get("ssl"), "the virtual network has no TLS over TCP"
        own = options.get("sock") or VirtualSocket(self._network, family_of(host), socket.SOCK_STREAM)
        address = own.peer_address or (host, port)
        await asyncio.sleep(0)
        server = self._network.servers.get(address[1])
        if server is None:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        end = StreamEnd(self._network, self, own, address)
        server.accept(end)
        return end, end.start(make_protocol)
