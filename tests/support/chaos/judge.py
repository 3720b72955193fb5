"""Judges a chaos run by the exchange's own record.

This module imports nothing from the product, not even to parse the record, so a fault in the product cannot hide
itself here. Money is in ticks times lots; times are Unix seconds by the machine's clock, which the exchange uses.
"""

from __future__ import annotations

import struct
import zlib
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations, pairwise

import msgpack

PAUSE_MAX_S = 10.0
INSTRUMENT_PAUSE_MAX_S = 30.0
"""An instrument with an order in doubt rests until the exchange can no longer accept that order."""

_MAGIC = b"TTVENUE1"
_FRAME = struct.Struct("<II")
_ACCEPTED, _TRADED = 2, 3

Span = tuple[float, float]


@dataclass(frozen=True)
class Order:
    """An order that the exchange accepted."""

    name: str
    """The client order id."""
    time_s: float
    instrument: int
    side: int
    price_ticks: int
    lots: int
    fills: list[int] = field(default_factory=list)
    """Lots of each trade."""


@dataclass(frozen=True)
class Books:
    """What the swarm believes after the run."""

    filled_lots: Mapping[str, int]
    """By client order id, for every order that the swarm has closed."""
    positions: Sequence[int]


@dataclass(frozen=True)
class Limits:
    order_max: int
    position_max: int
    gross_max: int
    price_ticks_min: int
    """The market's lowest price. Positions are valued at it, so that a moving price is never taken for a breach."""


def read_orders(record: bytes) -> list[Order]:
    """Parse the exchange's journal: frames of length, CRC-32 and MessagePack rows. Raises ValueError."""
    if not record.startswith(_MAGIC):
        raise ValueError("the exchange's journal does not start with its first event")
    orders: dict[int, Order] = {}
    offset = len(_MAGIC)
    while offset < len(record):
        size, checksum = _FRAME.unpack_from(record, offset)
        body = record[offset + _FRAME.size : offset + _FRAME.size + size]
        if zlib.crc32(body) != checksum:
            raise ValueError(f"the exchange's journal is damaged at byte {offset}")
        offset += _FRAME.size + size
        for kind, _, time_ms, *values in msgpack.unpackb(body):
            if kind == _ACCEPTED:
                number, name, _, instrument, side, price_ticks, lots, *_ = values
                orders[number] = Order(name, time_ms / 1e3, instrument, side, price_ticks, lots)
            elif kind == _TRADED:
                number, _, _, lots, *_ = values
                orders[number].fills.append(lots)
    return list(orders.values())


def doubled(orders: Sequence[Order], books: Books) -> list[str]:
    """Describe each order that arrived more than once, or is booked with more than the exchange filled."""
    filled = _filled_lots(orders)
    return [
        *(f"{name} arrived {n} times" for name, n in Counter(order.name for order in orders).items() if n > 1),
        *(
            f"{name} filled {filled[name]} lots, but {lots} are booked"
            for name, lots in books.filled_lots.items()
            if lots > filled[name]
        ),
    ]


def lost(orders: Sequence[Order], books: Books) -> list[str]:
    """Describe each order or fill that the books lack, and each position that differs from the exchange's."""
    positions = [0] * len(books.positions)
    for order in orders:
        positions[order.instrument] += order.side * sum(order.fills)
    return [
        *(
            f"{name} filled {lots} lots, but the books have {books.filled_lots.get(name, 'no such order')}"
            for name, lots in _filled_lots(orders).items()
            if books.filled_lots.get(name, -1) < lots
        ),
        *(
            f"instrument {instrument}: the account holds {held} lots, the books say {booked}"
            for instrument, (held, booked) in enumerate(zip(positions, books.positions, strict=True))
            if held != booked
        ),
    ]


def _filled_lots(orders: Sequence[Order]) -> Counter[str]:
    filled = Counter[str]()
    for order in orders:
        filled[order.name] += sum(order.fills)
    return filled


def beyond_limits(orders: Sequence[Order], limits: Limits) -> list[str]:
    """Describe each order that breaks a limit if it fills completely. An order that only reduces breaks none."""
    found, positions = [], Counter[int]()
    for order in orders:
        before = positions[order.instrument]
        after = before + order.side * order.lots
        gross = sum(map(abs, positions.values())) - abs(before) + abs(after)
        if before * order.side >= 0 or order.lots > abs(before):
            values = {
                "order": (order.lots * order.price_ticks, limits.order_max),
                "position": (abs(after) * limits.price_ticks_min, limits.position_max),
                "gross exposure": (gross * limits.price_ticks_min, limits.gross_max),
            }
            found += [f"{order.name}: {what} {n} above {most}" for what, (n, most) in values.items() if n > most]
        positions[order.instrument] += order.side * sum(order.fills)
    return found


def can_trade(
    voters: Collection[str], gateways: Collection[str], unfit: Collection[str], cuts: Collection[tuple[str, str]]
) -> bool:
    """Return whether a quorum, a gateway and the host "exchange" are all fit and can reach each other.

    The quorum is the Byzantine one in every mode, because a decision needs that many opinions. Each cut goes one way.
    """

    def are_linked(*hosts: str) -> bool:
        is_cut = any((a, b) in cuts or (b, a) in cuts for a, b in combinations(hosts, 2))
        return not is_cut and not any(host in unfit for host in hosts)

    quorum = (len(voters) + (len(voters) - 1) // 3) // 2 + 1
    return any(
        are_linked(gateway, "exchange") and are_linked(gateway, *nodes)
        for gateway in gateways
        for nodes in combinations(voters, quorum)
    )


def longest_pause(times_s: Sequence[float], spans: Sequence[Span]) -> Span:
    """Return the start and the length of the longest time within one of `spans` that has none of `times_s`."""

    def pauses() -> Iterator[Span]:
        for start_s, end_s in spans:
            marks = [start_s, *sorted(each for each in times_s if start_s < each < end_s), end_s]
            yield from ((first, second - first) for first, second in pairwise(marks))

    return max(pauses(), key=lambda pause: pause[1], default=(0.0, 0.0))
