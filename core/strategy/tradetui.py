"""What a strategy of your own imports: `from tradetui import Market, Strategy, parameter, switch`.

The wheel installs this file as the module `tradetui`, so it imports nothing of ours at its start: a project with a
`core/` of its own can use it, in its tests too.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, ClassVar, Generic, NamedTuple, TypeVar, overload

import numpy as np
from numpy.typing import ArrayLike, NDArray

if TYPE_CHECKING:
    from core.strategy.inputs import AgentInputs

__all__ = [
    "Bars",
    "Book",
    "Forecast",
    "Indicators",
    "Market",
    "Parameter",
    "Strategy",
    "Switch",
    "Targets",
    "parameter",
    "switch",
]

Number = TypeVar("Number", bound=float)


class Bars(NamedTuple):
    """Prices and volumes of each step: float64[n, t], the oldest first; the last column is the present step.

    Where only closes are recorded, all four prices are the close, and the volume is 0.
    """

    open: NDArray[np.float64]
    high: NDArray[np.float64]
    low: NDArray[np.float64]
    close: NDArray[np.float64]
    volume: NDArray[np.float64]


class Indicators(NamedTuple):
    """The usual indicators at the present step: float64[n] each, NaN where the history is too short for one."""

    ema_fast: NDArray[np.float64]
    """Exponential mean of 12 steps."""
    ema_slow: NDArray[np.float64]
    """Of 26 steps."""
    macd: NDArray[np.float64]
    macd_signal: NDArray[np.float64]
    macd_histogram: NDArray[np.float64]
    rsi: NDArray[np.float64]
    """Of 14 steps, 0 to 100."""
    atr: NDArray[np.float64]
    """Mean absolute change of 14 steps, quote currency."""
    bollinger_lower: NDArray[np.float64]
    """Two deviations below the mean of 20 steps."""
    bollinger_middle: NDArray[np.float64]
    bollinger_upper: NDArray[np.float64]
    z_score: NDArray[np.float64]
    """Distance from the mean of 20 steps, in deviations."""
    donchian_lower: NDArray[np.float64]
    """Lowest close of the 20 steps before this one."""
    donchian_upper: NDArray[np.float64]
    momentum: NDArray[np.float64]
    """Return over 20 steps."""
    volatility: NDArray[np.float64]
    """Of the returns of 20 steps, a step."""


class Forecast(NamedTuple):
    """What followed the patterns of the library that are most like the last steps: float64[n] each."""

    expected_return: NDArray[np.float64]
    """Of the next step, as a fraction."""
    deviation: NDArray[np.float64]
    """Of the returns that followed."""
    confidence: NDArray[np.float64]
    """0 to 1."""


class Book(NamedTuple):
    """The best levels of an order book, best first: float64[k, 2] of price and quantity each."""

    bids: NDArray[np.float64]
    asks: NDArray[np.float64]


class Market:
    """What is known at one market step of n instruments, and nothing of what comes after it.

    No array can be written to. Prices and cash are in the quote currency, quantities in units.
    """

    def __init__(
        self,
        closes: ArrayLike,
        symbols: Sequence[str] = (),
        *,
        positions: ArrayLike | None = None,
        cash: float = 0.0,
        step: int = 0,
        time_ns: int = 0,
        bars: Callable[[], Bars] | None = None,
        inputs: AgentInputs | None = None,
        patterns: Sequence[ArrayLike] | None = None,
        news: ArrayLike | None = None,
        book: Callable[[int], tuple[ArrayLike, ArrayLike]] | None = None,
    ) -> None:
        """`closes` float64[n, t], the oldest first, is all that a test of a strategy needs.

        `bars` is called when they are first looked at. `inputs`: of these closes, where they are known already.
        """
        self.closes: NDArray[np.float64] = _locked(closes)
        """float64[n, t], the oldest first; the last column is the present step."""
        if self.closes.ndim != 2:
            raise ValueError(f"closes {self.closes.shape}: must be [instruments, steps]")
        n = len(self.closes)
        self.symbols: tuple[str, ...] = tuple(symbols) or tuple(f"S{i}" for i in range(n))
        self.positions: NDArray[np.float64] = _locked(np.zeros(n) if positions is None else positions)
        """float64[n]: units held, negative for short."""
        self.cash: float = cash
        self.step: int = step
        """Counts from 0 over the whole session."""
        self.time: np.datetime64 = np.datetime64(time_ns, "ns")
        """UTC, at which the present step was complete."""
        self.patterns: Forecast = Forecast._make(map(_locked, patterns or (np.zeros(n),) * 3))
        """Only in a strategy that `needs` them, and only in the node that leads; else all 0."""
        self.news: NDArray[np.float64] = _locked(np.zeros(n) if news is None else news)
        """float64[n]: sentiment, -1 to +1. As `patterns`."""
        self._make_book = book
        self._make_bars = bars
        self._bars: Bars | None = None
        self._inputs = inputs
        self._indicators: Indicators | None = None

    def __len__(self) -> int:
        """Instruments."""
        return len(self.closes)

    @property
    def bars(self) -> Bars:
        """Open, high, low, close and volume of the steps in `closes`."""
        if self._bars is None:
            closes = self.closes
            found = (
                self._make_bars() if self._make_bars else Bars(closes, closes, closes, closes, np.zeros_like(closes))
            )
            self._bars = Bars._make(map(_locked, found))
        return self._bars

    @property
    def volumes(self) -> NDArray[np.float64]:
        """float64[n, t], as `bars.volume`."""
        return self.bars.volume

    @property
    def indicators(self) -> Indicators:
        """RSI, MACD and others at the present step."""
        if self._indicators is None:
            if self._inputs is not None:
                table = self._inputs.indicators
            else:
                with _borrowed_names():
                    from kernels.indicator_table import indicator_table

                    table = indicator_table(self.closes)
            self._indicators = Indicators._make(map(_locked, table.T))
        return self._indicators

    @property
    def inputs(self) -> AgentInputs:
        """What the built-in agents look at: `core.strategy.agents.momentum_signal(market.inputs)`."""
        if self._inputs is None:
            with _borrowed_names():
                from core.strategy.inputs import agent_inputs

                self._inputs = agent_inputs(self.closes)
        return self._inputs

    def book(self, instrument: int) -> Book:
        """The order book of an instrument, by its place in `symbols`; only in a strategy that `needs` it.

        Raises LookupError where there is none.
        """
        if self._make_book is None:
            raise LookupError('order books are for strategies with needs = ("book",)')
        return Book._make(map(_locked, self._make_book(instrument)))

    @property
    def equity(self) -> float:
        """Cash and positions at the last closes."""
        return self.cash + float(self.positions @ self.closes[:, -1])


def _borrowed_names() -> AbstractContextManager[None]:
    """Return a context in which `core` and `kernels` are tradetui's, whatever else has those names."""
    # A checkout that is not installed has no `_tradetui`.
    module = import_module("_tradetui" if find_spec("_tradetui") else "core.own_packages")
    context: AbstractContextManager[None] = module.borrowed_names()
    return context


def _locked(values: ArrayLike) -> NDArray[np.float64]:
    """A copy that nobody can write to, or the array itself where that is so already."""
    if isinstance(values, np.ndarray) and values.dtype == np.float64 and not values.flags.writeable:
        return values
    copy = np.array(values, np.float64)
    copy.flags.writeable = False
    return copy


class Switch:
    """Reads as True or False on a strategy: `if self.fast:`. A test may set it."""

    def __init__(self, name: str, off: str, on: str) -> None:
        self.name = name
        self.off = off
        self.on = on
        self._attribute = ""

    def __set_name__(self, owner: type, name: str) -> None:
        self._attribute = f"_switch_{name}"

    @overload
    def __get__(self, instance: None, owner: type) -> Switch: ...

    @overload
    def __get__(self, instance: object, owner: type) -> bool: ...

    def __get__(self, instance: object | None, owner: type) -> Switch | bool:
        return self if instance is None else bool(instance.__dict__.get(self._attribute, False))

    def __set__(self, instance: object, value: bool) -> None:
        instance.__dict__[self._attribute] = value


def switch(name: str, *, off: str = "off", on: str = "on") -> Switch:
    """`fast = switch("vectorised", off="loop", on="numpy")` in the body of a strategy: it gets one of the keys t u v w,
    and experiments measure it. `off` and `on` are what its two positions are called.
    """
    return Switch(name, off, on)


class Parameter(Generic[Number]):
    """Reads as a number on a strategy: `self.steps`. A test may set it."""

    def __init__(self, default: Number, low: float, high: float, name: str = "") -> None:
        self.default = default
        self.low = low
        self.high = high
        self.name = name

    def __set_name__(self, owner: type, name: str) -> None:
        self.name = name

    @overload
    def __get__(self, instance: None, owner: type) -> Parameter[Number]: ...

    @overload
    def __get__(self, instance: object, owner: type) -> Number: ...

    def __get__(self, instance: object | None, owner: type) -> Parameter[Number] | Number:
        return self if instance is None else instance.__dict__.get(f"_parameter_{self.name}", self.default)

    def __set__(self, instance: object, value: float) -> None:
        """Raises ValueError for a value that it cannot have."""
        instance.__dict__[f"_parameter_{self.name}"] = self.checked(value)

    def checked(self, value: float) -> Number:
        """`value` as the kind of number that the default is. Raises ValueError for one that it cannot have."""
        kind = type(self.default)
        if not (math.isfinite(value) and self.low <= value <= self.high and kind(value) == value):
            what = "a whole number" if kind is int else "a number"
            raise ValueError(f"{self.name} = {value:g}: must be {what} from {self.low:g} to {self.high:g}")
        return kind(value)


def parameter(default: Number, *, low: float = -math.inf, high: float = math.inf) -> Parameter[Number]:
    """`steps = parameter(20, low=2, high=200)` in the body of a strategy: a number that the settings give, and that
    `tradetui parameters` changes while the swarm trades. It is whole where `default` is.

    Raises ValueError for a default that it cannot have.
    """
    made = Parameter(default, low, high, "default")
    made.checked(default)
    return made


class Targets(NamedTuple):
    """What `signals` may return in place of the signals alone; each for all instruments, or one for each."""

    signals: Any
    sizes: Any = math.nan
    """Fraction of equity that a full position takes; NaN: as the risk stage finds."""
    limit_prices: Any = math.nan
    """Worst price at which an order of this step may be filled; NaN: a little beyond the close."""


class Strategy:
    """Inherit from this, and write `signals`."""

    needs: ClassVar[tuple[str, ...]] = ()
    """What is worked out only for those that ask: `patterns`, `news`, `book`."""
    agents: ClassVar[tuple[str, ...]] = ()
    """Names of several ideas: `signals` returns a column for each, and memory weighs them by their closed trades."""

    def start(self, market: Market) -> None:
        """Called once, before the first step, with all prices before it: the place to fit a model.

        Parameters are as the session began with them.
        """

    def signals(self, market: Market) -> Any:
        """What to hold of each instrument: n numbers from -1 (short) to +1 (long), 0 for nothing; or `Targets`.

        It must depend on `market`, on what `start` made, on parameters and switches, and on nothing else: nodes join
        late and pass over steps, so what one of them kept from step to step, the others would not have.
        """
        raise NotImplementedError(f"{type(self).__name__} has no signals")

    @contextmanager
    def span(self, name: str) -> Iterator[None]:
        """`with self.span("features"):` times this part of `signals`; it stands in every table, report and trace."""
        start_ns = time.perf_counter_ns()
        try:
            yield
        finally:
            self.__dict__.setdefault("_parts", []).append((name, start_ns, time.perf_counter_ns()))
