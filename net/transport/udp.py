"""The UDP socket of an endpoint, its emulated links, and addresses."""

from __future__ import annotations

import asyncio
import ipaddress
import re
import socket
from array import array
from collections.abc import Mapping
from dataclasses import dataclass, field
from fcntl import ioctl
from random import Random
from termios import FIONREAD
from types import MappingProxyType
from typing import Any, Final, Protocol

from net.transport.loopback import host_port

Address = Any
"""What the socket module gives: (host, port), for IPv6 (host, port, flow, scope)."""


EMULATED_IN_FLIGHT_MAX: Final = 16_384
"""Datagrams on emulated links at once; what comes on top is lost, as at a full router."""


class DatagramSocket(Protocol):
    """What an endpoint needs of its socket."""

    datagrams_sent: int
    datagrams_received: int
    bytes_sent: int
    bytes_received: int

    @property
    def bound(self) -> tuple[str, int]: ...
    def fileno(self) -> int: ...
    def receive(self, count_max: int) -> list[tuple[bytes, Address]]: ...
    def send(self, data: bytes, address: Address) -> None: ...
    def close(self) -> None: ...


class UdpSocket:
    """A bound, non-blocking socket that counts. Datagrams longer than `read_bytes` are cut, and fail to decrypt."""

    __slots__ = (
        "_read_bytes",
        "_socket",
        "_waiting",
        "bytes_received",
        "bytes_sent",
        "datagrams_received",
        "datagrams_sent",
        "send_failures",
    )

    def __init__(self, host: str, port: int, buffer_bytes: int, read_bytes: int) -> None:
        """Raises OSError when the address is taken or not ours."""
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self._socket = socket.socket(family, socket.SOCK_DGRAM)
        try:
            self._socket.setblocking(False)
            for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
                self._socket.setsockopt(socket.SOL_SOCKET, option, buffer_bytes)
            self._socket.bind((host, port))
        except OSError as error:
            self._socket.close()
            raise OSError(error.errno, f"cannot listen on UDP {host_port(host, port)}: {error.strerror}") from None
        self._read_bytes = read_bytes
        self._waiting = array("i", [0])
        self.datagrams_sent = self.datagrams_received = self.bytes_sent = self.bytes_received = 0
        self.send_failures = 0

    @property
    def bound(self) -> tuple[str, int]:
        """Host and port that the socket listens on."""
        host, port = self._socket.getsockname()[:2]
        return host, port

    def fileno(self) -> int:
        """For the loop's reader."""
        return self._socket.fileno()

    def receive(self, count_max: int) -> list[tuple[bytes, Address]]:
        """What has arrived, at most `count_max` datagrams."""
        datagrams: list[tuple[bytes, Address]] = []
        read, size, file, waiting = self._socket.recvfrom, self._read_bytes, self._socket.fileno(), self._waiting
        for _ in range(count_max):
            try:
                data, address = read(size)
            except (BlockingIOError, InterruptedError):
                break
            except ConnectionError:
                continue  # an ICMP error of an earlier datagram, not of this read
            datagrams.append((data, address))
            self.bytes_received += len(data)
            # Asking for more costs a fifth of a read that finds nothing.
            ioctl(file, FIONREAD, waiting)
            if not waiting[0]:
                break
        self.datagrams_received += len(datagrams)
        return datagrams

    def send(self, data: bytes, address: Address) -> None:
        """Hand one datagram to the kernel; a full buffer or unreachable network loses it, and QUIC sends again."""
        try:
            self._socket.sendto(data, address)
        except OSError:
            self.send_failures += 1
            return
        self.datagrams_sent += 1
        self.bytes_sent += len(data)

    def close(self) -> None:
        """Unbind. Datagrams that are still on emulated links fail to leave."""
        self._socket.close()


class EmulatedSender:
    """Sends datagrams of one link later, or never, as its model says. They count as sent when they leave."""

    __slots__ = ("_loop", "_model", "_random", "_socket", "in_flight", "lost")

    def __init__(self, model: LinkModel, udp: DatagramSocket, loop: asyncio.AbstractEventLoop, random: Random) -> None:
        self._model = model
        self._socket = udp
        self._loop = loop
        self._random = random
        self.in_flight = 0
        self.lost = 0
        """On purpose."""

    def send(self, data: bytes, address: Address) -> None:
        """Give the datagram its fate."""
        delay_s = self._model.fate(self._random)
        if delay_s is None or self.in_flight >= EMULATED_IN_FLIGHT_MAX:
            self.lost += 1
            return
        if not delay_s:
            self._socket.send(data, address)
            return
        self.in_flight += 1
        self._loop.call_later(delay_s, self._leave, data, address)

    def _leave(self, data: bytes, address: Address) -> None:
        self.in_flight -= 1
        self._socket.send(data, address)


def numeric_address(address: tuple[str, int]) -> Address | None:
    """`address` in the socket's own form when its host is an IP address, None for a name that must be resolved."""
    host, port = address
    try:
        version = ipaddress.ip_address(host).version
    except ValueError:
        return None
    return (host, port) if version == 4 else (host, port, 0, 0)


def is_loopback(address: Address) -> bool:
    """Whether a socket address is of this machine."""
    return ipaddress.ip_address(address[0].partition("%")[0]).is_loopback


def source_network(address: Address) -> bytes:
    """What one stranger can easily have many addresses of: an IPv4 address, the first 64 bits of an IPv6 one."""
    packed = ipaddress.ip_address(address[0].partition("%")[0]).packed
    return packed if len(packed) == 4 else packed[:8]


# Emulated links: delay, jitter and loss for the datagrams between two members, on purpose and by name.
#
# Sans-I/O: a datagram's fate comes from the model and a generator that was handed in, so that the same model drives a
# socket (`net.transport.udp.EmulatedSocket`) and virtual time. A direction is emulated where its datagrams are sent.

DELAY_S_MAX: Final = 10.0

_TIME: Final = re.compile(r"(\d+(?:\.\d+)?)(us|ms|s)")

_SHARE: Final = re.compile(r"(\d+(?:\.\d+)?)%")

_PAIR: Final = re.compile(r"(\d+)-(\d+)")

_SECONDS: Final = {"us": 1e-6, "ms": 1e-3, "s": 1.0}


class LinkModelError(ValueError):
    """The description of a link is wrong; the text says what and what is allowed."""


@dataclass(frozen=True, slots=True)
class LinkModel:
    """One direction of a link. Each datagram takes `delay_s`, give or take up to `jitter_s` (uniform), so jitter
    reorders; `loss` of them (0 to 1) never arrive.
    """

    delay_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0

    def fate(self, random: Random) -> float | None:
        """Seconds until the next datagram arrives, None where it is lost."""
        if self.loss and random.random() < self.loss:
            return None
        if not self.jitter_s:
            return self.delay_s
        return max(0.0, self.delay_s + random.uniform(-self.jitter_s, self.jitter_s))


PLAIN: Final = LinkModel()


@dataclass(frozen=True, slots=True)
class LinkModels:
    """What lies between every two members: `default`, save for the pairs named, lower id first."""

    default: LinkModel = PLAIN
    pairs: Mapping[tuple[int, int], LinkModel] = field(default_factory=lambda: MappingProxyType({}))

    def __bool__(self) -> bool:
        """Whether anything is emulated at all."""
        return any(model != PLAIN for model in (self.default, *self.pairs.values()))

    def between(self, one: int, other: int) -> LinkModel:
        """The model of either direction between two members."""
        return self.pairs.get((min(one, other), max(one, other)), self.default)


def parse_links(text: str) -> LinkModels:
    """`delay=4ms,jitter=1ms,loss=0.5%` for every pair; `0-1:delay=40ms` for one; several separated by `;`.

    An empty text emulates nothing. Raises LinkModelError.
    """
    default: LinkModel | None = None
    pairs: dict[tuple[int, int], LinkModel] = {}
    for part in filter(None, (part.strip() for part in text.split(";"))):
        head, colon, rest = part.partition(":")
        if not colon:
            if default is not None:
                raise LinkModelError(
                    f"invalid `link` setting {text!r}: two fault specifications apply to all pairs of nodes, but only "
                    "one may; name a pair as in 0-1:delay=4ms"
                )
            default = _parse_model(part)
            continue
        found = _PAIR.fullmatch(head.strip())
        if found is None or found[1] == found[2]:
            raise LinkModelError(f"invalid `link` setting {part!r}: {head!r} is not a pair of members, such as 0-1")
        pair = (min(int(found[1]), int(found[2])), max(int(found[1]), int(found[2])))
        if pair in pairs:
            raise LinkModelError(f"invalid `link` setting {text!r}: the pair {head} is named twice")
        pairs[pair] = _parse_model(rest)
    return LinkModels(default or PLAIN, MappingProxyType(pairs))


def _parse_model(text: str) -> LinkModel:
    values: dict[str, float] = {}
    for part in text.split(","):
        name, _, value = (piece.strip() for piece in part.partition("="))
        if name in values:
            raise LinkModelError(f"invalid `link` setting {text!r}: {name} is given twice")
        if name in ("delay", "jitter"):
            found = _TIME.fullmatch(value)
            if found is None or float(found[1]) * _SECONDS[found[2]] > DELAY_S_MAX:
                raise LinkModelError(
                    f"invalid `link` setting {text!r}: {name}={value} must be a time up to 10 s, such as 4ms"
                )
            values[name] = float(found[1]) * _SECONDS[found[2]]
        elif name == "loss":
            found = _SHARE.fullmatch(value)
            if found is None or float(found[1]) > 100:
                raise LinkModelError(
                    f"invalid `link` setting {text!r}: loss={value} must be a percentage, such as 0.5%"
                )
            values[name] = float(found[1]) / 100
        else:
            raise LinkModelError(f"invalid `link` setting {text!r}: {name!r} is unknown; use delay, jitter and loss")
    model = LinkModel(values.get("delay", 0.0), values.get("jitter", 0.0), values.get("loss", 0.0))
    if model.jitter_s > model.delay_s:
        raise LinkModelError(f"invalid `link` setting {text!r}: jitter must not exceed delay")
    return model
