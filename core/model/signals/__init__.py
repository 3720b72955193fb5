"""Why the swarm traded at a market step, or did not: what the signals screen shows, live and in a replay.

Quantities are signed units of the instrument, and money is in the quote currency. Symbols, agents' names, headlines and
error messages are outside text. `core.model.signals.stored` has the compact form that is stored and sent.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import Protocol

from core.model.signals.reasons import Why


class Seek(StrEnum):
    """Which kept step to return, relative to a given step. If there is none, the nearest kept step is returned."""

    AT_OR_BEFORE = "at or before"
    AT_OR_AFTER = "at or after"


class Missing(Enum):
    """Why there is nothing to show."""

    NOT_YET = auto()
    """No step has been decided so far."""
    NOT_RECORDED = auto()
    """The recording or the nodes do not have it, for example because the recording is of an earlier release."""


class Outcome(Enum):
    """What became of an instrument's proposal."""

    UNDECIDED = auto()
    """No decision on the instrument is known at this step."""
    NO_ORDER = auto()
    VETOED = auto()
    """The nodes or the replicated limits refused the order."""
    OPEN = auto()
    """The order was accepted, and its end is not in the log yet."""
    IN_DOUBT = auto()
    FILLED = auto()
    PARTLY_FILLED = auto()
    UNFILLED = auto()
    """The order expired or was cancelled without a fill."""
    DENIED = auto()
    """The gateway refused to send the order."""
    REJECTED = auto()
    """The venue refused the order."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Trade:
    """A proposal's order, if any, and what became of it."""

    outcome: Outcome
    ordered: float = 0.0
    filled: float = 0.0
    reasons: tuple[Why, ...] = ()
    """Everything that made the trade differ from what the strategy wanted, the decisive reason first."""
    client_order_id: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class InstrumentSignal:
    """One instrument at one step."""

    symbol: str
    signal: float | None
    """From -1, a full short position, to +1, before stops. None if the strategy failed, or if it is not recorded."""
    wanted: float | None
    """The position that the strategy asked for, before any limit. None whenever `signal` is."""
    target: float | None
    """The position to reach within the limits, as logged. None if the outcome is UNDECIDED."""
    held: float
    """The position before this step's order."""
    pending: float
    """The net quantity of earlier orders that were still open. The strategy counts them as filled."""
    trade: Trade
    exits: tuple[Trade, ...] = ()
    """Orders that reduced the position between this bar and the next."""


class GaugeKind(StrEnum):
    """A measure of risk. The value is the setting that limits it."""

    TARGET_VALUE_AT_RISK = "target_var_fraction_max"
    """The value at risk of the targets, which are scaled down to this limit."""
    VALUE_AT_RISK = "var_budget_fraction"
    """The value at risk of the positions held. Orders that would exceed this limit are vetoed."""
    EXPOSURE = "gross_exposure_max"
    LARGEST_POSITION = "position_notional_max"
    DAILY_LOSS = "daily_loss_fraction_max"

    @property
    def is_money(self) -> bool:
        """Whether the measure is in the quote currency. The others are fractions of equity."""
        return self in (GaugeKind.EXPOSURE, GaugeKind.LARGEST_POSITION)


@dataclass(frozen=True, slots=True)
class Gauge:
    """A measure of risk before the step's orders, and the limit in force."""

    kind: GaugeKind
    value: float | None
    """None without equity. The daily loss is negative after a gain."""
    limit: float | None
    """None if there is no limit."""
    symbol: str = ""
    """The instrument of the largest position."""

    @property
    def used_fraction(self) -> float | None:
        return None if self.value is None or self.limit is None else max(self.value, 0.0) / self.limit


@dataclass(frozen=True, slots=True)
class Breaches:
    """How often a step's loss exceeded the value at risk, among the kept steps so far that began with a position."""

    count: int
    steps: int
    level: float
    """The confidence level of the value at risk, such as 0.975."""

    @property
    def expected(self) -> float:
        return self.steps * (1.0 - self.level)


@dataclass(frozen=True, slots=True, kw_only=True)
class StepSignals:
    """Every instrument, and the portfolio's risk, at one market step."""

    step: int
    market_ns: int
    first_step: int
    last_step: int
    """With `first_step`, the range of the kept steps. In a replay it ends at the time being replayed."""
    sample_interval_s: float
    """0 if every step is kept; otherwise one step is kept per interval."""
    instruments: tuple[InstrumentSignal, ...]
    gauges: tuple[Gauge, ...]
    """Empty if not recorded: only the log's part of a step is known while the node that led it is down."""
    breaches: Breaches


@dataclass(frozen=True, slots=True, kw_only=True)
class PatternMatch:
    """An instrument's latest prices, the closest pattern, and what followed the closest patterns."""

    window: tuple[float, ...]
    pattern: tuple[float, ...]
    """Z-normalised like `window`, and of the same length, oldest first."""
    alignment: tuple[tuple[int, int], ...]
    """The DTW path, as pairs of an index into `window` and an index into `pattern`."""
    distance: float
    source_symbol: str | None
    source_ns: int | None
    """The market time of the pattern's last close. A mined pattern has none, and may have no symbol."""
    followed: tuple[float, ...]
    """The return in the step after each of the closest patterns, as a fraction, the closest first."""
    expected_return: float
    deviation: float
    """With `expected_return`, the standard deviation and mean of `followed`, weighted by distance."""
    age_steps: int = 0
    """How many steps earlier the match was made. With many instruments, not every step keeps its own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Contribution:
    """One agent's part in a signal."""

    agent: str
    vote: float
    """The agent's own signal, from -1 to +1."""
    share: float
    """The weighted vote. The shares add up to the signal before it is capped at ±1."""
    memory_factor: float | None
    """The factor by which the trade memory scaled the agent's weight; None if the memory is not used."""


@dataclass(frozen=True, slots=True)
class News:
    """The sentiment on an instrument, from -1 to +1, and the latest headline on it or else on the whole market."""

    sentiment: float
    headline: str = ""
    """Empty if the leader has seen none."""
    age_steps: int = 0


@dataclass(frozen=True, slots=True)
class Memory:
    """The past trades in situations like this one, in the leader's trade memory."""

    similar: int
    won: int
    shift: float
    """How much the memory's factors changed the sum of the agents' shares."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignalDetail:
    """What made one instrument's signal at one step. A part that the strategy does not use is None."""

    step: int
    symbol: str
    contributions: tuple[Contribution, ...]
    """Empty if the strategy failed at this step."""
    match: PatternMatch | Missing | None
    news: News | None
    memory: Memory | None


class SignalSource(Protocol):
    """The attribute `signals` of a `SwarmClient` or a `Replay`.

    The methods raise SessionError if no node responds, and ValueError for damaged data.
    """

    async def step(self, step: int | None = None, seek: Seek = Seek.AT_OR_BEFORE) -> StepSignals | Missing:
        """Return a kept step, by default the latest. A later call may know more of its orders' outcomes."""

    async def detail(self, step: int, symbol: str) -> SignalDetail | Missing:
        """Return what made the signal of `symbol` at exactly this step."""
