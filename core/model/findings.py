"""What the repeat check (`core.strategy.repeat`) has found out about a strategy."""

from __future__ import annotations

from enum import StrEnum

from net.frozen import dataclass


class Dependence(StrEnum):
    """What a strategy's result depends on, apart from the bars and the account. Sessions store the values."""

    STATE = "state"
    FILE = "file"
    CLOCK = "clock"
    CHANCE = "chance"
    HASH_SEED = "hash seed"
    SYMBOL_ORDER = "symbol order"
    """Only stored sessions have it: their symbols may be in another order than a backtest's."""
    STEP = "step"
    """Only stored sessions have it: `market.step` began at 0 in each of them."""
    START_ACCOUNT = "account at the start"
    START_BARS = "bars at the start"
    OUTSIDE = "outside"
    """It uses the network or another program, without which the check could not repeat some steps."""
    UNKNOWN = "unknown"
    """A result differed, and the check did not find the cause."""
    UNCHECKED = "unchecked"
    """The check could not run or finish."""

    @property
    def divides_nodes(self) -> bool:
        """Whether it can make nodes differ from each other, and not only all of them from a backtest."""
        return self in (self.STATE, self.FILE, self.CLOCK, self.CHANCE, self.OUTSIDE)

    @property
    def is_definite(self) -> bool:
        """Whether the check has proved this cause. It only suspects `FILE`, of a difference that it cannot explain."""
        return self not in (self.FILE, self.OUTSIDE, self.UNKNOWN, self.UNCHECKED)


@dataclass(frozen=True, slots=True)
class Finding:
    dependence: Dependence
    brief: str
    """A clause that names the strategy and the cause."""
    text: str
    """The warning, with the first difference and the remedy."""
    bars_entries: bool = False
    """Whether the finding forbids its session to open positions: it is definite, and the session is at an exchange."""
