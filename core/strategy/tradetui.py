"""The API for your own strategies: `from tradetui import Market, Strategy, parameter, switch`.

The wheel installs this file as the module `tradetui`. It imports no other part of tradetui when it is loaded, so a
project that has its own `core/` package can use it, also in its tests.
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
    """Prices and volume per step. Each field is float64[n, t], oldest first; the last column is the latest.

    If the data has only closing prices, all four prices equal the close and the volume is 0.
    """

    open: NDArray[np.float64]
    high: NDArray[np.float64]
    low: NDArray[np.float64]
    close: NDArray[np.float64]
    volume: NDArray[np.float64]


class Indicators(NamedTuple):
    """Technical indicators at the current step. Each field is float64[n], NaN while the history is too short."""

    ema_fast: NDArray[np.float64]
    """Exponential moving average of the close, with a span of 12 steps."""
    ema_slow: NDArray[np.float64]
    """Exponential moving average of the close, with a span of 26 steps."""
    macd: NDArray[np.float64]
    """`ema_fast` minus `ema_slow`."""
    macd_signal: NDArray[np.float64]
    """Exponential moving average of `macd`, with a span of 9 steps."""
    macd_histogram: NDArray[np.float64]
    """`macd` minus `macd_signal`."""
    rsi: NDArray[np.float64]
    """Relative strength index over 14 steps, from 0 to 100."""
    atr: NDArray[np.float64]
    """Average true range over 14 steps, computed from closes only, in the quote currency."""
    bollinger_lower: NDArray[np.float64]
    """Two standard deviations below `bollinger_middle`."""
    bollinger_middle: NDArray[np.float64]
    """Mean of the last 20 closes."""
    bollinger_upper: NDArray[np.float64]
    """Two standard deviations above `bollinger_middle`."""
    z_score: NDArray[np.float64]
    """Distance of the close from the mean of the last 20 closes, in standard deviations."""
    donchian_lower: NDArray[np.float64]
    """Lowest close of the 20 steps before the current one."""
    donchian_upper: NDArray[np.float64]
    """Highest close of the 20 steps before the current one."""
    momentum: NDArray[np.float64]
    """Simple return over the last 20 steps."""
    volatility: NDArray[np.float64]
    """Root mean square of the last 20 log returns; per step, not annualised."""


class Forecast(NamedTuple):
    """The returns that followed the library patterns most similar to the latest prices. Each field is float64[n]."""

    expected_return: NDArray[np.float64]
    """Expected return of the next step, as a fraction."""
    deviation: NDArray[np.float64]
    """Standard deviation of the returns that followed the patterns."""
    confidence: NDArray[np.float64]
    """Confidence in the forecast, from 0 to 1."""


class Book(NamedTuple):
    """The top levels of an order book. Each side is float64[k, 2]: price and quantity, best price first."""

    bids: NDArray[np.float64]
    asks: NDArray[np.float64]


class Market:
    """The data available for n instruments at one market step. It contains nothing from later steps.

    All arrays are read-only. Prices and cash are in the quote currency; quantities are in units of the instrument.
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
        """To test a strategy, pass only `closes`: float64[n, t], oldest first.

        `bars` is called when the bars are first used. Pass `inputs` if they are already computed for these closes.
        """
        self.closes: NDArray[np.float64] = _locked(closes)
        """Closing prices, float64[n, t], oldest first; the last column is the current step."""
        if self.closes.ndim != 2:
            raise ValueError(f"closes has shape {self.closes.shape}: must be [instruments, steps]")
        n = len(self.closes)
        self.symbols: tuple[str, ...] = tuple(symbols) or tuple(f"S{i}" for i in range(n))
        """Names of the instruments, in row order."""
        self.positions: NDArray[np.float64] = _locked(np.zeros(n) if positions is None else positions)
        """Units held, float64[n]; negative for a short position."""
        self.cash: float = cash
        """Cash balance in the quote currency."""
        self.step: int = step
        """Number of the market step, counted from 0 over the whole session."""
        self.time: np.datetime64 = np.datetime64(time_ns, "ns")
        """Time at which the current step ended, in UTC."""
        self.patterns: Forecast = Forecast._make(map(_locked, patterns or (np.zeros(n),) * 3))
        """Forecast from pattern matching. All 0 unless `needs` contains `"patterns"` and this node is the leader."""
        self.news: NDArray[np.float64] = _locked(np.zeros(n) if news is None else news)
        """News sentiment, float64[n] from -1 to +1. All 0 unless `needs` contains `"news"` and this node leads."""
        self._make_book = book
        self._make_bars = bars
        self._bars: Bars | None = None
        self._inputs = inputs
        self._indicators: Indicators | None = None

    def __len__(self) -> int:
        """Return the number of instruments."""
        return len(self.closes)

    @property
    def bars(self) -> Bars:
        """Open, high, low, close and volume for the same steps as `closes`."""
        if self._bars is None:
            closes = self.closes
            found = (
                self._make_bars() if self._make_bars else Bars(closes, closes, closes, closes, np.zeros_like(closes))
            )
            self._bars = Bars._make(map(_locked, found))
        return self._bars

    @property
    def volumes(self) -> NDArray[np.float64]:
        """Traded volume, float64[n, t]; short for `bars.volume`."""
        return self.bars.volume

    @property
    def indicators(self) -> Indicators:
        """RSI, MACD and other technical indicators at the current step."""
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
        """Input for the built-in agents, for example `core.strategy.agents.momentum_signal(market.inputs)`."""
        if self._inputs is None:
            with _borrowed_names():
                from core.strategy.inputs import agent_inputs

                self._inputs = agent_inputs(self.closes)
        return self._inputs

    def book(self, instrument: int) -> Book:
        """Return the order book of the instrument at this index of `symbols`.

        Raises LookupError if `needs` does not contain `"book"`, or if there is no book for the instrument.
        """
        if self._make_book is None:
            raise LookupError('to read order books, the strategy class must set needs = ("book",)')
        return Book._make(map(_locked, self._make_book(instrument)))

    @property
    def equity(self) -> float:
        """Cash plus the value of all positions at the latest closes."""
        return self.cash + float(self.positions @ self.closes[:, -1])


def _borrowed_names() -> AbstractContextManager[None]:
    """Return a context in which `core` and `kernels` are tradetui's, whatever else has those names."""
    # A checkout that is not installed has no `_tradetui`.
    module = import_module("_tradetui" if find_spec("_tradetui") else "core.own_packages")
    context: AbstractContextManager[None] = module.borrowed_names()
    return context


def _locked(values: ArrayLike) -> NDArray[np.float64]:
    """Return a read-only float64 copy of `values`, or `values` itself if it already is such an array."""
    if isinstance(values, np.ndarray) and values.dtype == np.float64 and not values.flags.writeable:
        return values
    copy = np.array(values, np.float64)
    copy.flags.writeable = False
    return copy


class Switch:
    """A strategy attribute that reads as True or False: `if self.fast:`. Create it with `switch`; tests may set it."""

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
    """Declare a switch in a strategy class: `fast = switch("vectorised", off="loop", on="numpy")`.

    Each switch is assigned a key (t, u, v or w) that toggles it in the monitor, and experiments can measure its effect.
    `off` and `on` are the labels of its two positions.
    """
    return Switch(name, off, on)


class Parameter(Generic[Number]):
    """A strategy attribute that reads as a number: `self.steps`. Create it with `parameter`; tests may set it."""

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
        """Set the value. Raises ValueError if `checked` rejects it."""
        instance.__dict__[f"_parameter_{self.name}"] = self.checked(value)

    def checked(self, value: float) -> Number:
        """Return `value` converted to the type of this parameter's default, int or float.

        Raises ValueError if it is not finite, is out of range, or has a fraction although the default is an integer.
        """
        kind = type(self.default)
        if not (math.isfinite(value) and self.low <= value <= self.high and kind(value) == value):
            what = "a whole number" if kind is int else "a number"
            raise ValueError(f"{self.name} = {value:g}: must be {what} from {self.low:g} to {self.high:g}")
        return kind(value)


def parameter(default: Number, *, low: float = -math.inf, high: float = math.inf) -> Parameter[Number]:
    """Declare a numeric parameter in a strategy class: `steps = parameter(20, low=2, high=200)`.

    The setting `strategy_parameters` overrides the default, and `tradetui parameters` changes the value while the swarm
    trades. If `default` is an integer, only integers are accepted. Raises ValueError if `default` is out of range.
    """
    made = Parameter(default, low, high, "default")
    made.checked(default)
    return made


class Targets(NamedTuple):
    """Signals with position sizes and limit prices, which `Strategy.signals` may return instead of plain signals.

    `sizes` and `limit_prices` are each one number for all instruments, or one number per instrument.
    """

    signals: Any
    """Target positions from -1 (short) to +1 (long)."""
    sizes: Any = math.nan
    """Size of a full position as a fraction of equity. NaN lets the risk stage choose it."""
    limit_prices: Any = math.nan
    """Worst price at which an order of this step may fill. NaN sets it slightly beyond the close."""


class Strategy:
    """Base class for your own strategy. Subclass it and implement `signals`."""

    needs: ClassVar[tuple[str, ...]] = ()
    """Optional inputs to compute for this strategy: any of `"patterns"`, `"news"` and `"book"`."""
    agents: ClassVar[tuple[str, ...]] = ()
    """Names of sub-strategies. `signals` returns a column for each; the results of closed trades set their weights."""

    def start(self, market: Market) -> None:
        """Prepare the strategy, for example by fitting a model. Called once, with all prices before the first step.

        Parameters have the values with which the session started.
        """

    def signals(self, market: Market) -> Any:
        """Return the target position of each instrument: n numbers from -1 (short) to +1 (long), or `Targets`.

        0 means no position. The result may depend only on `market`, on what `start` computed, and on parameters and
        switches. Keep no state between calls: nodes can join late or skip steps, so their states would differ.
        """
        raise NotImplementedError(f"{type(self).__name__} does not implement signals()")

    @contextmanager
    def span(self, name: str) -> Iterator[None]:
        """Time a part of `signals`: `with self.span("features"):`. The span appears in tables, reports and traces."""
        start_ns = time.perf_counter_ns()
        try:
            yield
        finally:
            self.__dict__.setdefault("_parts", []).append((name, start_ns, time.perf_counter_ns()))
