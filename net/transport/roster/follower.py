"""Keeps an endpoint's roster current: the I/O around `RosterExchange`."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable
from typing import Final

from net.identity import Identity, Roster
from net.timers import until_next_tick_s
from net.transport.endpoint import Endpoint
from net.transport.loopback import family_of
from net.transport.roster.chain import RosterChain, RosterChange
from net.transport.roster.exchange import RosterExchange
from net.transport.udp import Address, numeric_address

TELL_INTERVAL_S: Final = 1.0
LOOKUP_TIMEOUT_S: Final = 2.0


class RosterFollower:
    """Keeps an endpoint's roster up to date by exchanging roster changes with other members over its socket."""

    def __init__(self, chain: RosterChain, endpoint: Endpoint, on_change: Callable[[RosterChange], None]) -> None:
        """`on_change` is called after the endpoint has the new roster."""
        self.chain = chain
        self._endpoint = endpoint
        self._on_change = on_change
        self._exchange = RosterExchange(chain, endpoint.send_datagram, self._changed)
        self._has_news = asyncio.Event()
        endpoint.on_datagram = self._exchange.receive

    def decided(self, change: RosterChange, node: Identity) -> None:
        """Countersign a change that this node's log has committed, and announce it to the members."""
        self._exchange.decided(change, node)
        self._has_news.set()

    async def run(self, *, asks_first: bool) -> None:
        """Announce this process's roster revision to the members periodically, until cancelled.

        Nothing is sent while the roster has never changed, with one exception: if `asks_first` is set, the revision is
        also announced at the start and whenever no link is up.
        """
        endpoint, is_urgent = self._endpoint, asks_first
        while True:
            linked = endpoint.linked_addresses()
            if is_urgent or self.chain.revision or self._exchange.is_collecting or (asks_first and not linked):
                listed = await member_addresses(self.chain.roster, endpoint.identity.id)
                # The order of a set would depend on PYTHONHASHSEED, so a seeded test would not repeat.
                for address in dict.fromkeys([*linked, *listed]):
                    self._exchange.tell(address)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(until_next_tick_s(endpoint.clock(), TELL_INTERVAL_S)):
                    await self._has_news.wait()
            is_urgent = self._has_news.is_set()
            self._has_news.clear()

    def _changed(self, change: RosterChange) -> None:
        # Announce the change first, or a member whose link is about to close would never learn why.
        for address in self._endpoint.linked_addresses():
            self._exchange.tell(address)
        self._endpoint.set_roster(self.chain.roster)
        self._has_news.set()
        self._on_change(change)


async def member_addresses(roster: Roster, without: int | None = None) -> list[Address]:
    """Return the socket addresses of the members that listen; a name that does not resolve is left out."""

    async def resolved(address: tuple[str, int]) -> Address | None:
        if (numeric := numeric_address(address)) is not None:
            return numeric
        with contextlib.suppress(OSError, UnicodeError):
            async with asyncio.timeout(LOOKUP_TIMEOUT_S):
                found = await asyncio.get_running_loop().getaddrinfo(*address, type=socket.SOCK_DGRAM)
                return min(found, key=lambda each: each[0] != socket.AF_INET)[4]  # prefer IPv4, as the listener does
        return None

    listed = [entry.address for entry in roster if entry.address is not None and entry.id != without]
    return [address for address in await asyncio.gather(*map(resolved, listed)) if address is not None]


async def fetch_changes(chain: RosterChain, quiet_s: float) -> None:
    """Ask the members for the changes that `chain` lacks, until none has arrived for `quiet_s`. Needs no key."""
    loop, advanced = asyncio.get_running_loop(), asyncio.Event()
    sockets: dict[socket.AddressFamily, socket.socket] = {}

    def send(data: bytes, address: Address) -> None:
        family = family_of(address[0])
        with contextlib.suppress(OSError):
            if family not in sockets:
                udp = sockets[family] = socket.socket(family, socket.SOCK_DGRAM)
                udp.setblocking(False)
                loop.add_reader(udp.fileno(), read, udp)
            sockets[family].sendto(data, address)

    def read(udp: socket.socket) -> None:
        with contextlib.suppress(OSError):
            exchange.receive(*udp.recvfrom(2_048))

    exchange = RosterExchange(chain, send, lambda change: advanced.set())
    try:
        with contextlib.suppress(TimeoutError):
            while True:
                advanced.clear()
                for address in await member_addresses(chain.roster):
                    exchange.tell(address)
                async with asyncio.timeout(quiet_s):
                    await advanced.wait()
    finally:
        for udp in sockets.values():
            loop.remove_reader(udp.fileno())
            udp.close()
