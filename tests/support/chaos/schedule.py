"""Turns a seed into a schedule of faults. No I/O.

A schedule names roles, not hosts: who leads, and which hosts are members, is known only while the swarm runs.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import combinations, product


class Kind(StrEnum):
    KILL = "SIGKILL"
    FREEZE = "SIGSTOP"
    PARTITION = "partition"
    ONE_WAY = "one-way partition"
    PACKET_LOSS = "packet loss"
    FULL_DISK = "full disk"
    LOST_DISK = "lost disk"
    FLIPPED_BIT = "flipped bit"
    CLOCK_JUMP = "clock jump"
    OUTAGE = "exchange outage"
    LIAR = "lying node"
    MEMBER_CHANGE = "member change"
    TOGGLE = "toggle press"
    HALT = "kill switch"


NODES = ("leader", "follower 1", "follower 2", "follower 3")
GATEWAYS = ("active gateway", "standby gateway")
MEMBERS = (*NODES, *GATEWAYS)
EXCHANGE = "exchange"

DECK = (*Kind, Kind.KILL, Kind.KILL, Kind.FREEZE, Kind.PARTITION, Kind.PARTITION, Kind.ONE_WAY, Kind.TOGGLE)
"""Dealt in a random order and then shuffled again, so a schedule of three minutes has nearly every kind."""
TARGETS = (*MEMBERS, "leader", "leader", "active gateway", "active gateway")
LENGTH_S = (2.0, 15.0)
"""Some faults must outlast the longest pause allowed, or a swarm that only waits for their end would pass."""
LAST_START_S = 8.0
"""No fault starts this close to the end."""
DETAILS = {
    Kind.PACKET_LOSS: (2, 5, 10, 20),  # per cent
    Kind.CLOCK_JUMP: (-86_400, -3_600, -30, -3, 3, 30, 3_600, 86_400),  # seconds
    Kind.OUTAGE: ("unreachable", "refusing", "frozen"),
    Kind.LIAR: ("equivocating", "lying", "over the limits", "silent"),
    Kind.TOGGLE: tuple("bsoxzpcmm"),  # `m` switches to the other consensus mode for the fault's length
    Kind.FLIPPED_BIT: range(1_000_000),  # the seed that chooses the file and the bit
}

Link = tuple[str, str]


@dataclass(frozen=True)
class Fault:
    start_s: float
    length_s: float
    kind: Kind
    target: str = ""
    detail: int | str = ""
    links: tuple[Link, ...] = ()
    """Each goes one way."""

    def __str__(self) -> str:
        both = [f"{a} <-> {b}" for a, b in self.links if (b, a) in self.links and a < b]
        single = [f"{a} -> {b}" for a, b in self.links if (b, a) not in self.links]
        parts = filter(None, (self.target, str(self.detail), *both, *single))
        return f"{self.kind} ({', '.join(parts)}) for {self.length_s:.1f} s".replace(" ()", "")


class Deed(StrEnum):
    TRADE = "trade by hand"
    TRANSFER = "deposit or withdrawal"


@dataclass(frozen=True)
class Action:
    """Something that the account's owner does at the exchange."""

    start_s: float
    deed: Deed
    instrument: int | None
    """None for a transfer of cash."""
    amount: int
    """Lots, or dollars; negative for a sale or a withdrawal."""

    def __str__(self) -> str:
        what = "dollars" if self.instrument is None else f"lots of instrument {self.instrument}"
        return f"{self.deed}: {self.amount:+} {what}"


def actions(seed: int, faults: Sequence[Fault], instruments: int) -> list[Action]:
    """Return the owner's actions: one in every halt and every fault of the active gateway, and in some other faults."""
    source = random.Random(f"{seed} owner")
    return [
        action(source, fault.start_s + source.uniform(0.0, fault.length_s), instruments)
        for fault in faults
        if source.random() < 0.2 or fault.kind is Kind.HALT or fault.target == "active gateway"
    ]


def action(source: random.Random, start_s: float, instruments: int) -> Action:
    """Choose an action that is small beside a position, so that a repeated order still breaks a limit."""
    amount, draw = source.choice((-1, 1)) * source.randint(2, 15), source.random()
    if draw < 0.25:
        return Action(start_s, Deed.TRANSFER, None, 100 * amount)
    return Action(start_s, Deed.TRANSFER if draw < 0.5 else Deed.TRADE, source.randrange(instruments), amount)


def schedule(seed: int, mode: str, length_s: float, gap_s: float) -> list[Fault]:
    """Return faults that start `gap_s` apart on average and may overlap. `mode` is `bft` or `raft`."""
    source = random.Random(f"{seed} {mode}")
    faults: list[Fault] = []
    deck: list[Kind] = []
    start_s = source.uniform(1, 3)
    while start_s < length_s - LAST_START_S:
        if not deck:
            deck = [kind for kind in DECK if kind is not Kind.LIAR or mode == "bft"]
            source.shuffle(deck)
        faults.append(_fault(source, deck.pop(), start_s, min(source.uniform(*LENGTH_S), length_s - start_s)))
        start_s += gap_s * source.uniform(0.6, 1.4)
    return faults


def _fault(source: random.Random, kind: Kind, start_s: float, length_s: float) -> Fault:
    detail = source.choice(DETAILS.get(kind, ("",)))
    target, links = "", ()
    if kind in (Kind.PARTITION, Kind.ONE_WAY, Kind.PACKET_LOSS):
        links = _links(source)
        if kind is Kind.ONE_WAY:
            links = links if source.random() < 0.5 else tuple((b, a) for a, b in links)
        else:
            links += tuple((b, a) for a, b in links)
    elif kind is Kind.LIAR:
        target = source.choice(("leader", *NODES))
    elif kind is Kind.HALT:
        length_s /= 3
    elif kind not in (Kind.OUTAGE, Kind.TOGGLE):
        target = source.choice(TARGETS)
    return Fault(start_s, length_s, kind, target, detail, links)


def _links(source: random.Random) -> tuple[Link, ...]:
    """Choose the links of a partition, each in one direction."""
    everyone, shape = (*MEMBERS, EXCHANGE), source.randrange(5)
    if shape == 0:  # one host from all others
        host = source.choice(TARGETS)
        return tuple((host, other) for other in everyone if other != host)
    if shape == 1:  # two groups
        group = source.sample(everyone, source.randint(2, 3))
        return tuple(product(group, [other for other in everyone if other not in group]))
    if shape == 2:  # any links, so that some hosts bridge the gap
        return tuple(source.sample(list(combinations(MEMBERS, 2)), source.randint(1, 5)))
    if shape == 3:
        return tuple(("leader", other) for other in source.sample(MEMBERS[1:], source.randint(1, 3)))
    others = [*NODES, EXCHANGE]
    return tuple(("active gateway", other) for other in source.sample(others, source.randint(1, 3)))
