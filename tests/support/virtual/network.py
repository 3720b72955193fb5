"""Datagrams and byte streams between virtual processes. Nothing reaches a real socket, whatever its address."""

from __future__ import annotations

import asyncio
import errno
import itertools
import socket
from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random
from typing import Any

from tests.support.virtual.processes import VirtualProcess
from tests.support.virtual.scheduler import Scheduler

DELAYS_S = (0.002, 0.006)
"""The range of a packet's delay. It also stands for computing time, which the clock does not count."""
RETRANSMIT_S = 0.2
QUEUED_DATAGRAMS_MAX = 1_024
FIRST_EPHEMERAL_PORT = 40_000
FIRST_DESCRIPTOR = 1 << 24
"""No real file has such a descriptor, so a system call on a virtual socket fails."""


class Network:
    """All addresses are one host, so a port identifies a socket. Packets between two processes keep their order."""

    def __init__(self, scheduler: Scheduler, random: Random) -> None:
        self.scheduler = scheduler
        self.sockets: dict[tuple[int, int], VirtualSocket] = {}
        """The bound sockets, by type and port."""
        self.servers: dict[int, StreamServer] = {}
        self.cuts: Counter[tuple[str, str]] = Counter()
        """How many cuts affect each link, by the names of its sender and receiver. A cut link loses all packets."""
        self.silent_ports: set[int] = set()
        """The TCP ports to and from which all packets are lost."""
        self.ports = itertools.count(FIRST_EPHEMERAL_PORT)
        self.descriptors = itertools.count(FIRST_DESCRIPTOR)
        self._random = random
        self._last_arrivals_s: dict[tuple[str, str], float] = {}

    def carry(
        self, sender: VirtualProcess, receiver: VirtualProcess, arrive: Callable[..., object], *packet: Any
    ) -> bool:
        """Call `arrive` with the packet after a delay. Return False if the packet is lost instead."""
        link = (sender.name, receiver.name)
        if self.cuts.get(link):
            return False
        arrival_s = self.scheduler.now_s + self._random.uniform(*DELAYS_S)
        arrival_s = max(arrival_s, self._last_arrivals_s.get(link, 0.0))
        self._last_arrivals_s[link] = arrival_s
        self.scheduler.call_at(arrival_s, arrive, *packet)
        return True


class VirtualSocket:
    """The part of `socket.socket` that the product uses. A TCP socket only has addresses; see `StreamEnd`."""

    def __init__(self, network: Network, family: int, kind: int) -> None:
        self.family = family
        self.type = kind
        self.process: VirtualProcess = network.scheduler.current.owner
        self.peer_address: tuple[Any, ...] = ()
        self._network = network
        self._address: tuple[Any, ...] = ()
        self._descriptor = next(network.descriptors)
        self._datagrams: deque[tuple[bytes, tuple[Any, ...]]] = deque()
        self.process.at_exit(self.close)

    def __enter__(self) -> VirtualSocket:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def fileno(self) -> int:
        return self._descriptor

    def setblocking(self, blocks: bool) -> None:
        assert not blocks, "a virtual socket cannot block"

    def setsockopt(self, *option: object) -> None:
        """Accept any option. None has an effect."""

    def bind(self, address: tuple[Any, ...]) -> None:
        port = address[1] or next(self._network.ports)
        if (self.type, port) in self._network.sockets:
            raise OSError(errno.EADDRINUSE, "Address already in use")
        self._network.sockets[self.type, port] = self
        self._address = ("::1", port, 0, 0) if self.family == socket.AF_INET6 else ("127.0.0.1", port)

    def connect(self, address: tuple[Any, ...]) -> None:
        """Note the address. Only `ProcessLoop.create_connection` makes a TCP connection."""
        self.peer_address = address

    def getsockname(self) -> tuple[Any, ...]:
        if not self._address:
            self.bind(("", 0))
        return self._address

    def sendto(self, data: bytes, address: tuple[Any, ...]) -> None:
        target = self._network.sockets.get((self.type, address[1]))
        if target is not None:
            self._network.carry(self.process, target.process, target._arrive, bytes(data), self.getsockname())

    def _arrive(self, data: bytes, source: tuple[Any, ...]) -> None:
        if len(self._datagrams) < QUEUED_DATAGRAMS_MAX:
            self._datagrams.append((data, source))
            self.process.notify_reader(self._descriptor)

    def recvfrom(self, bytes_max: int) -> tuple[bytes, tuple[Any, ...]]:
        if not self._datagrams:
            raise BlockingIOError
        data, source = self._datagrams.popleft()
        if self._datagrams:
            self.process.notify_reader(self._descriptor)
        return data[:bytes_max], source

    def close(self) -> None:
        if self._address and self._network.sockets.get((self.type, self._address[1])) is self:
            del self._network.sockets[self.type, self._address[1]]


class StreamEnd(asyncio.Transport):
    """One end of a TCP connection. Its buffers never fill, and a cut link delays its bytes but loses none."""

    def __init__(
        self, network: Network, loop: asyncio.AbstractEventLoop, own: VirtualSocket, peer_address: tuple[Any, ...]
    ) -> None:
        super().__init__({"socket": own, "sockname": own.getsockname(), "peername": peer_address})
        self._network = network
        self._loop = loop
        self._process = own.process
        self._ports = (own.getsockname()[1], peer_address[1])
        self._protocol: Any = None
        self._peer = self
        # In both queues, no bytes mean the end of the stream.
        self._unsent: deque[bytes] = deque()
        self._unread: deque[bytes] = deque()
        self._is_reading = True
        self._is_closing = False
        self._process.at_exit(self.close)

    def join(self, peer: StreamEnd) -> None:
        self._peer = peer
        peer._peer = self

    def start(self, make_protocol: Callable[[], asyncio.Protocol]) -> asyncio.Protocol:
        protocol = make_protocol()
        self._protocol = protocol
        protocol.connection_made(self)
        return protocol

    def get_protocol(self) -> asyncio.Protocol:
        return self._protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_write_buffer_size(self) -> int:
        return sum(map(len, self._unsent))

    def pause_reading(self) -> None:
        self._is_reading = False

    def resume_reading(self) -> None:
        self._is_reading = True
        self._call_soon(self._read)

    def is_closing(self) -> bool:
        return self._is_closing

    def write(self, data: bytes) -> None:
        if data and not self._is_closing:
            self._send(bytes(data))

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        self._send(b"")

    def close(self) -> None:
        if not self._is_closing:
            self._is_closing = True
            self._send(b"")
            self._call_soon(lambda: self._protocol.connection_lost(None))

    abort = close

    def _send(self, data: bytes) -> None:
        self._unsent.append(data)
        if len(self._unsent) == 1:
            self._transmit()

    def _transmit(self) -> None:
        peer = self._peer
        is_silent = not self._network.silent_ports.isdisjoint(self._ports)
        while self._unsent:
            if is_silent or not self._network.carry(self._process, peer._process, peer._arrive, self._unsent[0]):
                scheduler = self._network.scheduler
                scheduler.call_at(scheduler.now_s + RETRANSMIT_S, self._transmit)
                return
            self._unsent.popleft()

    def _arrive(self, data: bytes) -> None:
        self._unread.append(data)
        self._call_soon(self._read)

    def _read(self) -> None:
        while self._unread and self._is_reading and not self._is_closing:
            data = self._unread.popleft()
            if data:
                self._protocol.data_received(data)
            elif not self._protocol.eof_received():
                self.close()

    def _call_soon(self, callback: Callable[[], object]) -> None:
        if not self._loop.is_closed():
            self._loop.call_soon_threadsafe(callback)


class StreamServer(asyncio.AbstractServer):
    """Listens on a bound socket, in the running event loop."""

    def __init__(self, network: Network, bound: VirtualSocket, make_protocol: Callable[[], asyncio.Protocol]) -> None:
        self.sockets = [bound]
        self._network = network
        self._make_protocol = make_protocol
        self._ends: list[StreamEnd] = []
        self._loop = asyncio.get_running_loop()
        self._port = bound.getsockname()[1]
        network.servers[self._port] = self
        bound.process.at_exit(self.close)

    def accept(self, client: StreamEnd) -> None:
        end = StreamEnd(self._network, self._loop, self.sockets[0], client.get_extra_info("sockname"))
        end.join(client)
        self._ends = [each for each in self._ends if not each.is_closing()]
        self._ends.append(end)
        self._loop.call_soon_threadsafe(end.start, self._make_protocol)

    @contextmanager
    def silent(self) -> Iterator[None]:
        """Lose all packets during the block, so that clients learn of the outage only from their timeouts."""
        self._network.silent_ports.add(self._port)
        try:
            yield
        finally:
            self._network.silent_ports.remove(self._port)

    @contextmanager
    def refusing(self) -> Iterator[None]:
        """Close all connections, and refuse new ones during the block."""
        del self._network.servers[self._port]
        for end in self._ends:
            end.close()
        try:
            yield
        finally:
            self._network.servers[self._port] = self

    def close(self) -> None:
        self.sockets[0].close()
        if self._network.servers.get(self._port) is self:
            del self._network.servers[self._port]

    async def wait_closed(self) -> None:
        """Return at once, as in uvloop."""
