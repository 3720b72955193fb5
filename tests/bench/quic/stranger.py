"""An unknown client that opens QUIC connections to a loopback address at a steady rate.

Run as `python -m tests.bench.quic.stranger HOST PORT PER_S ANSWERS`. If ANSWERS is 1, it also responds to a Retry
with its token, as a real client must. The initial packets are prepared in advance, and each is used once. It is a
worker, whose command `on` starts or stops the connections.
"""

from __future__ import annotations

import asyncio
import ssl
import sys
import time
from collections import deque
from typing import Any

from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.connection import QuicConnection

from core.lab.bench.worker import answer_commands
from net.transport.connection import ALPN
from net.transport.udp import UdpSocket, is_loopback

MADE_AHEAD = 600


class Stranger:
    """Opens QUIC connections, each on its own socket so that each has a different source port."""

    def __init__(self, address: tuple[str, int], per_s: float, answers: bool) -> None:
        self._address = address
        self._per_s = per_s
        self._answers = answers
        self._made: deque[QuicConnection] = deque()
        self._open: deque[tuple[QuicConnection, UdpSocket]] = deque()
        self._running: asyncio.Task[None] | None = None
        self.opened = 0

    def make(self) -> None:
        """Prepare connections with their initial packets until `MADE_AHEAD` are ready."""
        while len(self._made) < MADE_AHEAD:
            configuration = QuicConfiguration(alpn_protocols=[ALPN], is_client=True, verify_mode=ssl.CERT_NONE)
            connection = QuicConnection(configuration=configuration)
            connection.connect(self._address, now=time.monotonic())
            self._made.append(connection)

    async def answer(self, command: dict[str, Any]) -> dict[str, Any]:
        if command["on"]:
            self._running = asyncio.create_task(self._run())
        elif self._running is not None:
            self._running.cancel()
            self.make()
        return {"opened": self.opened}

    async def _run(self) -> None:
        began, first = time.monotonic(), self.opened
        while True:
            while self._made and self.opened - first < (time.monotonic() - began) * self._per_s:
                self._begin()
            self._answer()
            await asyncio.sleep(0.005)

    def _begin(self) -> None:
        connection, udp = self._made.popleft(), UdpSocket(self._address[0], 0, 1 << 18, 2_048)
        self.opened += 1
        self._send(connection, udp)
        self._open.append((connection, udp))
        if len(self._open) > 50:
            self._open.popleft()[1].close()

    def _answer(self) -> None:
        for connection, udp in self._open if self._answers else ():
            received = udp.receive(16)
            for data, address in received:
                connection.receive_datagram(data, address, time.monotonic())
            if received:
                self._send(connection, udp)

    def _send(self, connection: QuicConnection, udp: UdpSocket) -> None:
        for data, _ in connection.datagrams_to_send(time.monotonic()):
            udp.send(data, self._address)


if __name__ == "__main__":
    HOST, PORT, PER_S, ANSWERS = sys.argv[1:]
    TARGET = (HOST, int(PORT))
    if not is_loopback(TARGET):
        sys.exit(f"{HOST} is not a loopback address; this benchmark sends load only to this machine")
    STRANGER = Stranger(TARGET, float(PER_S), ANSWERS == "1")
    STRANGER.make()
    asyncio.run(answer_commands(STRANGER.answer))
