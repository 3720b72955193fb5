"""Draws a strategy, its prices and its faults from a seed."""

from __future__ import annotations

import itertools
from dataclasses import dataclass, field
from enum import Enum, auto
from random import Random

from tests.support.agreement.rig import AUTO, BYZANTINE, DEFAULT, HEALTHY_BARS, RAFT, steady

ASSETS = ("AAA", "BBB", "CCC")
TOGGLES = (BYZANTINE, RAFT, DEFAULT, AUTO, f"{DEFAULT},m=raft")
CORRIDOR = 0.03
MOVE_MAX = 0.008
"""The largest move from a close to the next open. With `JITTER` and the spread, it stays in the price band of 1 %."""
JITTER = 0.0005
STOPS = ("", ", stop_loss=0.1", ", stop_loss=0.1", ", trailing_stop=0.1", ", stop_loss=0.1, within_bar=False")
FALL = 0.83
"""A fall to this fraction of a price passes every stop. No price within the `CORRIDOR` reaches one, so a slightly
different entry price never decides whether a stop fires."""


class Style(Enum):
    ROTATING_WEIGHTS = auto()
    ROTATING_TARGETS = auto()
    CROSSING = auto()
    REBALANCING = auto()


class Victim(Enum):
    LEADER = auto()
    FOLLOWER = auto()
    GATEWAY = auto()
    RECORDER = auto()
    LEADER_AND_GATEWAY = auto()
    ALL_NODES = auto()
    EVERYTHING = auto()
    """The supervisor dies too, and the session is resumed after `Kill.down_s`."""


@dataclass(frozen=True, kw_only=True)
class Kill:
    victim: Victim
    after_s: float = 0.0
    """The time since the close; negative for a kill before it."""
    at_order: int = 0
    """If not 0, the kill comes instead when the exchange receives this order of the bar, and before it responds."""
    down_s: float = 0.0


@dataclass(frozen=True, kw_only=True)
class Bar:
    """What happens from one close to the next."""

    moves: tuple[float, ...]
    """By instrument, the relative change from the close to the open."""
    depth: float
    """The value that each side of a book offers until the next quote; 0 for a deep book."""
    kills: tuple[Kill, ...]
    fall_after_s: float | None
    """The time after the close from which a price falls through its stop order, as soon as one rests."""


@dataclass(frozen=True, kw_only=True)
class Script:
    returns: str
    """The expression that the strategy returns."""
    toggles: str
    gateways: int
    fees_in: str
    kept: tuple[int, ...]
    """By instrument, the owner's coins in the account."""
    closes: list[list[float]] = field(repr=False)
    """By instrument and bar."""
    bars: list[Bar] = field(repr=False)
    """The bars after the `HEALTHY_BARS`."""

    def close(self, at: int, bar: int) -> float:
        closes = self.closes[at]
        return steady(bar) if bar < 0 else closes[min(bar, len(closes) - 1)]


def draw_script(seed: int, bars: int) -> Script:
    """Return a script. Any 20 consecutive seeds have every style under every setting of the toggles."""
    chance = Random(f"targets {seed}")
    styles = list(Style)
    steps = HEALTHY_BARS + bars
    return Script(
        returns=_draw_returns(chance, styles[seed % len(styles)], steps),
        toggles=TOGGLES[seed % len(TOGGLES)],
        gateways=chance.choice((1, 1, 1, 2)),
        fees_in=chance.choice(("quote", "received")),
        kept=tuple(chance.choice((0, 5_000)) for _ in ASSETS),
        closes=[_draw_closes(chance, steps) for _ in ASSETS],
        bars=[_draw_bar(chance) for _ in range(bars)],
    )


def _draw_returns(chance: Random, style: Style, steps: int) -> str:
    stop = chance.choice(STOPS)
    invested = chance.choice((1.0, 1.0, 0.6))
    if style is Style.CROSSING:
        # The signal to enter lasts for one bar, so an entry that is lost stays lost.
        crosses = "(close > market.closes[:, -2]) & (market.closes[:, -2] <= market.closes[:, -3])"
        stays = "(market.positions > 0) & (close > 0.99 * market.closes[:, -2])"
        return f"Targets({crosses} | {stays}, sizes={invested / 2}, rebalance=False{stop})"
    if style is Style.REBALANCING:
        return f"Weights({_draw_weights(chance, invested, held=len(ASSETS))}, rebalance=True{stop})"
    if style is Style.ROTATING_WEIGHTS:
        table = [_draw_weights(chance, invested, held=chance.randint(1, len(ASSETS))) for _ in range(steps)]
        return f"Weights({table}[market.step]{stop})"
    held = chance.randint(1, 2)
    choices = sorted(set(itertools.permutations([1] * held + [0] * (len(ASSETS) - held))))
    signals = [chance.choice(choices) for _ in range(steps)]
    rebalances = chance.choice((True, False))
    return f"Targets(np.array({signals}[market.step]), sizes={invested / held}, rebalance={rebalances}{stop})"


def _draw_weights(chance: Random, invested: float, *, held: int) -> list[float]:
    shares = [chance.randint(1, 5) for _ in range(held)] + [0] * (len(ASSETS) - held)
    chance.shuffle(shares)
    return [invested * share / sum(shares) for share in shares]


def _draw_closes(chance: Random, steps: int) -> list[float]:
    """Return closes within the corridor, which now and then falls through the stops at a close."""
    closes = [steady(bar) for bar in range(HEALTHY_BARS)]
    middle = 100.0
    while len(closes) <= steps:
        if chance.random() < 0.06:
            middle *= FALL
        closes.append(round(middle * (1 + chance.uniform(-CORRIDOR, CORRIDOR)), 2))
    return closes


def _draw_bar(chance: Random) -> Bar:
    return Bar(
        moves=tuple(chance.choice((0.0, chance.uniform(-MOVE_MAX, MOVE_MAX))) for _ in ASSETS),
        depth=chance.choice((0.0, chance.uniform(80_000, 400_000))),
        kills=tuple(_draw_kill(chance) for _ in range(chance.choice((0, 1, 1, 1, 2, 2)))),
        fall_after_s=chance.uniform(0, 3) if chance.random() < 0.25 else None,
    )


def _draw_kill(chance: Random) -> Kill:
    (victim,) = chance.choices(list(Victim), weights=(4, 1, 4, 1, 2, 2, 4))
    down_s = chance.choice((0.0, chance.uniform(0, 600)))
    if chance.random() < 0.5:
        return Kill(victim=victim, at_order=chance.choice((1, 1, 2, 2, 3, 4, 6)), down_s=down_s)
    # A step is decided and ordered within about a tenth of a second, and completed within a few seconds.
    earliest_s, latest_s = chance.choice(((-0.4, 0.0), (0.0, 0.15), (0.0, 0.15), (0.15, 4.0)))
    return Kill(victim=victim, after_s=chance.uniform(earliest_s, latest_s), down_s=down_s)
