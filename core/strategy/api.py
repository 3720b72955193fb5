"""The types that a user's strategy is written against. Users import them from `tradetui` (`core/public/tradetui.py`).

The wheel installs this file as `tradetui/_api.py`, and pickles name its classes by that path. The file imports no other
part of tradetui when it is loaded, so a project that has its own `core/` package can use it, also in its tests.
"""

from __future__ import annotations

import copy
import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import cache, cached_property, lru_cache
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, ClassVar, Generic, NamedTuple, Protocol, TypeVar, cast, overload

import numpy as np
from numpy.typing import ArrayLike, NDArray

if TYPE_CHECKING:
    from core.strategy.inputs import AgentInputs

Number = TypeVar("Number", bound=float)
Value = TypeVar("Value")

_FLOAT64 = np.dtype(np.float64)


class Bars(NamedTuple):
    """Prices and volume per step. Each field is float64[n, t], oldest first; the last column is the latest.

    If the data has only closing prices, a bar's open, high and low equal its close and the volume is 0.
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
    """Average true range over 14 steps, from highs, lows and closes, in the quote currency."""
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
    """The next return, predicted from the past price patterns most similar to the latest. Each field is float64[n]."""

    expected_return: NDArray[np.float64]
    """Expected return of the next step, as a fraction."""
    deviation: NDArray[np.float64]
    """Standard deviation of the returns that followed the patterns."""
    confidence: NDArray[np.float64]
    """Confidence in the forecast, from 0 to 1."""


class LastExits(NamedTuple):
    """How each instrument's last position ended. Each field has n values."""

    time: NDArray[np.datetime64]
    """Time of the first bar that ended after the exit, like `Market.time`; NaT without an exit."""
    price: NDArray[np.float64]
    """Price of the exit's last fill; NaN without an exit."""
    reason: NDArray[np.str_]
    """The round trip's `exit_reason`, such as `signal`, `stop loss` or `take profit`; empty without an exit."""
    bars_ago: NDArray[np.float64]
    """Steps since that bar: 0 if it is the current one, and infinity without an exit."""


class Book(NamedTuple):
    """The top levels of an order book. Each side is float64[k, 2]: price and quantity, best price first."""

    bids: NDArray[np.float64]
    asks: NDArray[np.float64]


class Past(Protocol):
    """The bars up to and including one step. Each method returns the last `count` bars as read-only arrays."""

    @property
    def available(self) -> int: ...

    def closes(self, count: int) -> NDArray[np.float64]: ...

    def bars(self, count: int) -> Bars: ...

    def times(self, count: int) -> NDArray[np.datetime64]: ...

    def known(self, count: int) -> NDArray[np.bool_]: ...

    def columns(self, count: int) -> Mapping[str, NDArray[np.float64]]: ...


class _Columns(dict[str, NDArray[np.float64]]):
    def __missing__(self, name: str) -> NDArray[np.float64]:
        raise KeyError(f"the data has no numeric column {name!r}; its extra columns are: {', '.join(self) or 'none'}")


class _Symbols(tuple[str, ...]):
    """Instrument names. `index` and `in` ignore case and slashes unless a name matches exactly."""

    __slots__ = ()

    def _spelling(self, name: object) -> object:
        if not isinstance(name, str) or super().__contains__(name):
            return name
        plain = name.replace("/", "").upper()
        found = [symbol for symbol in self if symbol.replace("/", "").upper() == plain]
        return found[0] if len(found) == 1 else name

    def __contains__(self, name: object) -> bool:
        return super().__contains__(self._spelling(name))

    def index(self, name: object, *bounds: Any) -> int:
        return super().index(self._spelling(name), *bounds)


class Market:
    """`Market` holds the data available for n instruments at one market step. It contains nothing from later steps.

    All arrays of a `Market` are read-only. Prices and cash are in the quote currency; quantities are in units of the
    instrument.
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
        times: ArrayLike | None = None,
        held: Callable[[], Sequence[ArrayLike]] | None = None,
        past: Past | None = None,
        states: Sequence[str] = (),
        levels: Callable[[], Sequence[ArrayLike]] | None = None,
        last_exits: Callable[[], Sequence[ArrayLike]] | None = None,
    ) -> None:
        """To test a strategy, build a `Market` from only the closing prices, `closes`: float64[n, t], oldest first.

        The other arguments of `Market` are optional. `bars` is a function that is called when a strategy first reads
        the bars. `held` is a function that returns the arrays `entry_prices`, `bars_held`, `best_prices` and
        `worst_prices`; `levels` returns `stop_prices` and `target_prices`, and `last_exits` a `LastExits`. Without
        `times`, the steps are one day apart. Tests rarely need `inputs` (the built-in strategy's indicators, if already
        computed for these closes) or `past` (the price history, which tradetui itself passes in place of `bars` and
        `times`).
        """
        self.closes: NDArray[np.float64] = _locked(closes)
        """Closing prices, float64[n, t], oldest first; the last column is the current step."""
        if self.closes.ndim != 2:
            raise ValueError(f"`closes` has shape {self.closes.shape}: must be [instruments, steps]")
        n = len(self.closes)
        self.symbols: tuple[str, ...] = _Symbols(symbols) or _Symbols(f"S{i}" for i in range(n))
        """Names of the instruments, in row order. `symbols.index("btc/usdt")` also finds `BTCUSDT`."""
        self.positions: NDArray[np.float64] = _zeros(n) if positions is None else _locked(positions)
        """Units held, float64[n]; negative for a short position."""
        self.cash: float = cash
        """Cash balance in the quote currency."""
        self.step: int = step
        """Number of the market step, counted from 0. A restart or a takeover continues the count."""
        self.time: np.datetime64 = np.datetime64(time_ns, "ns")
        """Time at which the current step ended, in UTC. A daily bar has its date instead."""
        self.patterns: Forecast = Forecast._make(map(_locked, patterns)) if patterns else _no_forecast(n)
        """Forecast from pattern matching. All 0 unless `needs` contains `"patterns"`, and on followers that
        check only limits."""
        self.news: NDArray[np.float64] = _zeros(n) if news is None else _locked(news)
        """News sentiment, float64[n] from -1 to +1. All 0 unless `needs` contains `"news"` and this node leads."""
        self.states: tuple[str, ...] = tuple(states) or ("trading",) * n
        """State of each instrument: `trading`, `late`, `halted` or `delisted`. While an
        instrument is not trading, the strategy's signal for it is ignored and its exits are not triggered."""
        self._make_book = book
        self._make_bars = bars
        self._bars: Bars | None = None
        self._inputs = inputs
        self._indicators: Indicators | None = None
        self._make_held = held
        self._held: tuple[NDArray[np.float64], ...] | None = None
        self._make_levels = levels
        self._make_last_exits = last_exits
        self._past = past
        self._wrap: Callable[[NDArray[Any]], NDArray[Any]] = np.asarray
        self._times: NDArray[np.datetime64] | None = None
        if times is not None:
            self._times = np.array(times, "datetime64[ns]")
            self._times.flags.writeable = False
            if self._times.shape != self.closes.shape[1:]:
                raise ValueError(
                    f"`times` has shape {self._times.shape}: must have one entry for each step (column) of `closes`"
                )

    def _for_strategy(self, history: int, wrap: Callable[[NDArray[Any]], NDArray[Any]]) -> Market | None:
        """Return a copy that holds at least `history` bars, or None if fewer are available.
        `wrap` is applied to each array of bars before the strategy sees it."""
        closes, past = self.closes, self._past
        if history > (closes.shape[1] if past is None else past.available):
            return None
        market = object.__new__(Market)
        market.__dict__ = self.__dict__.copy()
        if history > closes.shape[1] and past is not None:
            closes = past.closes(history)
            market._bars = market._times = market._indicators = None
        market.closes, market._wrap = wrap(closes), wrap
        return market

    def __len__(self) -> int:
        """Return the number of instruments."""
        return len(self.closes)

    @property
    def bars(self) -> Bars:
        """Open, high, low, close and volume for the same steps as `closes`."""
        if self._bars is None:
            closes = self.closes
            if self._past is not None:
                found = self._past.bars(closes.shape[1])
            elif self._make_bars is not None:
                found = self._make_bars()
            else:
                found = Bars(closes, closes, closes, closes, np.zeros(closes.shape))
            self._bars = Bars._make(self._wrap(_locked(values)) for values in found)
        return self._bars

    @property
    def volumes(self) -> NDArray[np.float64]:
        """Traded volume, float64[n, t]; short for `bars.volume`."""
        return self.bars.volume

    @cached_property
    def columns(self) -> Mapping[str, NDArray[np.float64]]:
        """The price file's extra numeric columns by name, each shaped like `closes`; NaN where a value is missing.
        Reading them on a live market is an error. Tests may assign a dict."""
        found = {} if self._past is None else self._past.columns(self.closes.shape[1])
        return _Columns({name: self._wrap(values) for name, values in found.items()})

    @property
    def known(self) -> NDArray[np.bool_]:
        """Whether each bar is known, bool[n, t]. An unknown bar repeats the last known close, with volume 0. A
        recording's bars [before an instrument's listing](strategies.md#late-listings) are NaN.
        """
        if self._past is None:
            return np.broadcast_to(np.True_, self.closes.shape)
        return self._past.known(self.closes.shape[1])

    @property
    def times(self) -> NDArray[np.datetime64]:
        """Time of each column of `closes` in UTC, datetime64[ns][t]; the last one is `time`."""
        if self._times is None:
            count = self.closes.shape[1]
            if self._past is None:
                times = self.time - np.arange(count - 1, -1, -1) * np.timedelta64(1, "D")
                times.flags.writeable = False
            else:
                times = self._past.times(count)
            self._times = times
        return self._times

    @property
    def entry_prices(self) -> NDArray[np.float64]:
        """Average entry price of each position, float64[n]; NaN without a position."""
        return self._position_fact(0)

    @property
    def bars_held(self) -> NDArray[np.float64]:
        """Steps since each position was opened, float64[n]; 0 without a position."""
        return self._position_fact(1)

    @property
    def best_prices(self) -> NDArray[np.float64]:
        """Most favourable price since each position was opened, float64[n]; NaN without a position."""
        return self._position_fact(2)

    @property
    def worst_prices(self) -> NDArray[np.float64]:
        """Least favourable price since each position was opened, float64[n]; NaN without a position."""
        return self._position_fact(3)

    def _position_fact(self, index: int) -> NDArray[np.float64]:
        if self._held is None:
            none = np.full(len(self), math.nan)
            facts = self._make_held() if self._make_held else (none, _zeros(len(self)), none, none)
            self._held = tuple(map(_locked, facts))
        return self._held[index]

    @property
    def stop_prices(self) -> NDArray[np.float64]:
        """Level of each position's stop during this bar, however it was stated, float64[n]; NaN without one."""
        return self._levels[0]

    @property
    def target_prices(self) -> NDArray[np.float64]:
        """Level of each position's target during this bar, however it was stated, float64[n]; NaN without one."""
        return self._levels[1]

    @cached_property
    def _levels(self) -> tuple[NDArray[np.float64], ...]:
        return tuple(map(_locked, self._make_levels() if self._make_levels else np.full((2, len(self)), math.nan)))

    @cached_property
    def last_exits(self) -> LastExits:
        """Time, price and reason of each instrument's last exit. `last_exits.bars_ago >= 5` is a cooldown."""
        n = len(self)
        none = (["NaT"] * n, [math.nan] * n, [""] * n, [math.inf] * n)
        fields = self._make_last_exits() if self._make_last_exits else none
        kinds = ("datetime64[ns]", "float64", "str", "float64")
        arrays = [np.array(values, kind) for values, kind in zip(fields, kinds, strict=True)]
        for each in arrays:
            each.flags.writeable = False
        return LastExits._make(arrays)

    @property
    def indicators(self) -> Indicators:
        """RSI, MACD and other technical indicators at the current step, computed from `bars`."""
        if self._indicators is None:
            high, low = self.bars[1:3]
            with _borrowed_names():
                from core.strategy.inputs import latest_indicators

                self._indicators = Indicators._make(latest_indicators(high, low, self.closes))
        return self._indicators

    @property
    def inputs(self) -> AgentInputs:
        """Input for the built-in agents, for example `core.strategy.agents.momentum_signal(market.inputs)`."""
        if self._inputs is None:
            with _borrowed_names():
                from core.strategy.inputs import agent_inputs

                self._inputs = agent_inputs(np.asarray(self.closes))
        return self._inputs

    def book(self, instrument: int) -> Book:
        """Return the order book of the instrument at this index of `symbols`.

        `book` raises LookupError if the strategy's `needs` does not contain `"book"`, or if there is no book for the
        instrument.
        """
        if self._make_book is None:
            raise LookupError('to read order books, the strategy class must set needs = ("book",)')
        return Book._make(map(_locked, self._make_book(instrument)))

    @property
    def equity(self) -> float:
        """Cash plus the value of all positions at the latest closes."""
        value = float(self.positions @ self.closes[:, -1])
        if math.isnan(value):  # An instrument is not listed yet.
            value = float(self.positions @ np.nan_to_num(self.closes[:, -1]))
        return self.cash + value


def _borrowed_names() -> AbstractContextManager[None]:
    """Return a context in which importing `core` or `kernels` gives tradetui's packages, not the user's namesakes."""
    context: AbstractContextManager[None] = _own_packages().borrowed_names()
    return context


@cache
def _own_packages() -> Any:
    # A checkout that is not installed has no `_tradetui`.
    return import_module("_tradetui" if find_spec("_tradetui") else "core.own_packages")


@lru_cache(maxsize=8)
def _zeros(n: int) -> NDArray[np.float64]:
    return _locked(np.zeros(n))


@lru_cache(maxsize=8)
def _no_forecast(n: int) -> Forecast:
    return Forecast(_zeros(n), _zeros(n), _zeros(n))


def _locked(values: ArrayLike) -> NDArray[np.float64]:
    """Return a read-only float64 copy of `values`, or `values` itself if it already is such an array."""
    if isinstance(values, np.ndarray) and values.dtype == _FLOAT64 and not values.flags.writeable:
        return values
    locked = np.array(values, np.float64)
    locked.flags.writeable = False
    return locked


class Switch:
    """A `Switch` is a strategy attribute that reads as True or False: `if self.fast:`. Create it with `switch`;
    tests may assign to it.
    """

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

    Each switch of a strategy is assigned a key (t, u, v or w) that toggles it in the monitor, and experiments can
    measure its effect. `off` and `on` are the labels of its two positions.
    """
    return Switch(name, off, on)


class Parameter(Generic[Number]):
    """A `Parameter` is a strategy attribute that reads as a number, such as `self.steps`. Create it with
    `parameter`; tests may assign to it.
    """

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

        `checked` raises ValueError if the value is not finite, is out of range, or has a fraction although the
        parameter's default is an integer.
        """
        kind = type(self.default)
        if not (math.isfinite(value) and self.low <= value <= self.high and kind(value) == value):
            what = "a whole number" if kind is int else "a number"
            raise ValueError(f"{self.name} = {value:g}: must be {what} from {self.low:g} to {self.high:g}")
        return kind(value)


def parameter(default: Number, *, low: float = -math.inf, high: float = math.inf) -> Parameter[Number]:
    """Declare a numeric parameter in a strategy class: `steps = parameter(20, low=2, high=200)`.

    The setting `strategy_parameters` overrides a parameter's default, and `tradetui parameters` changes the value while
    the swarm trades. If `default` is an integer, only integers are accepted. Raises ValueError if `default` is out of
    range.
    """
    made = Parameter(default, low, high, "default")
    made.checked(default)
    return made


class Remembered:
    """The descriptor behind `remembered`. Each instance of a strategy gets its own copy of the default."""

    def __init__(self, default: object) -> None:
        self.default = default
        self._attribute = ""

    def __set_name__(self, owner: type, name: str) -> None:
        if self._attribute not in ("", f"_remembered_{name}"):
            raise TypeError(f"`{name}` shares its remembered() with another attribute; declare each on its own line")
        self._attribute = f"_remembered_{name}"

    def __get__(self, instance: object | None, owner: type) -> Any:
        if instance is None:
            return self
        if self._attribute not in instance.__dict__:
            instance.__dict__[self._attribute] = copy.deepcopy(self.default)
        return instance.__dict__[self._attribute]

    def __set__(self, instance: object, value: object) -> None:
        instance.__dict__[self._attribute] = value


def remembered(default: Value) -> Value:
    """Declare an attribute that lasts from one step to the next: `locked_until = remembered({})`.

    Use it like any other attribute. The nodes agree on its value with each step, so it outlasts a refit, a restart, a
    change of leader and a takeover. It begins as `default`, or as what `start` assigns. It may hold
    [plain data, NumPy values and times](strategies.md#remembered-values), up to 32 KiB for the whole strategy.
    """
    return cast("Value", Remembered(default))


class Targets(NamedTuple):
    """`Targets` adds sizes, limit prices and exits to signals. `Strategy.signals` may return it instead of numbers.

    Each field of `Targets` after `signals` is one value for all instruments, or one value per instrument. A dict or a
    pandas Series is aligned by symbol; an omitted instrument gets the signal 0, or the field's default.
    A position keeps each exit that is NaN or left out at a later step, and `math.inf` removes it. While a position is
    open, its stop only tightens. To loosen it, remove it for one bar.
    """

    signals: Any
    """Target positions from -1 (short) to +1 (long)."""
    sizes: Any = math.nan
    """Size of a full position as a fraction of equity. NaN lets the risk stage choose it."""
    limit_prices: Any = math.nan
    """Worst price at which an order of this step may fill. NaN sets it slightly beyond the close."""
    stop_loss: Any = math.nan
    """Exit when the price is worse than the entry price by this fraction."""
    take_profit: Any = math.nan
    """Exit when the price is better than the entry price by this fraction."""
    trailing_stop: Any = math.nan
    """Exit when the price is worse than the best close since entry by this fraction."""
    rebalance: Any = True
    """If False, trade to the full size when the signal changes sign, and otherwise leave the position alone."""
    within_bar: Any = True
    """If False, stops and targets act only at a bar's close, and no stop rests at the exchange."""
    stop_price: Any = math.nan
    """Exit when the price falls to this level, or for a short position, rises to it."""
    target_price: Any = math.nan
    """Take the profit at this price."""


class Weights(NamedTuple):
    """`Weights` describe [a portfolio](../guides/strategy.md#weights): `Weights({"KO": 0.6, "PG": 0.4})`. When a
    weight changes, every position is traded to its weight; otherwise the positions drift. `tolerance` and the exits are
    one value for all instruments, or one value per instrument. The exits last like those of `Targets`.
    """

    weights: Any
    """Fractions of equity; negative for a short. A dict or Series is aligned by symbol, and omitted symbols get 0."""
    rebalance: Any = False
    """If True, trade to the weights at this step although they are unchanged. `all_signals` may give one per bar."""
    tolerance: Any = math.nan
    """Rebalance when a position has drifted from its weight by more than this fraction of equity. NaN: never."""
    stop_loss: Any = math.nan
    """Exit when the price is worse than the entry price by this fraction."""
    take_profit: Any = math.nan
    """Exit when the price is better than the entry price by this fraction."""
    trailing_stop: Any = math.nan
    """Exit when the price is worse than the best close since entry by this fraction."""
    within_bar: Any = True
    """If False, stops and targets act only at a bar's close, and no stop rests at the exchange."""
    stop_price: Any = math.nan
    """Exit when the price falls to this level, or for a short position, rises to it."""
    target_price: Any = math.nan
    """Take the profit at this price."""


@cache
def _tables() -> Any:
    with _borrowed_names():
        return import_module("core.strategy.user.tables")


class Strategy:
    """Base class for your own strategy. Subclass it and implement `signals` or `all_signals`."""

    needs: ClassVar[tuple[str, ...]] = ()
    """Optional inputs to compute for this strategy: any of `"patterns"`, `"news"` and `"book"`."""
    agents: ClassVar[tuple[str, ...]] = ()
    """Names of sub-strategies. `signals` returns a column for each; the results of closed trades set their weights."""
    history: ClassVar[int] = 0
    """Number of bars that `signals` needs, including the current one. 0 gives 252 bars, or all if fewer exist."""
    fit_history: ClassVar[int] = 0
    """Exact number of bars that `start` gets for [a fit](strategies.md#fits); at most 10,000 on a live market."""
    refit_every: ClassVar[int] = 0
    """Number of bars after which `start` is called again, on a fresh instance. 0 means never."""

    def start(self, market: Market) -> None:
        """Prepare the strategy, for example by fitting a model. Without `fit_history` and `refit_every`, it is called
        once, with the last 1,000 bars before the first step, or `history` bars if that is more. Parameters have the
        values with which the session started."""

    def signals(self, market: Market) -> Any:
        """Return each instrument's target position: n numbers from -1 (short) to +1 (long), `Targets` or `Weights`.

        A signal of 0 means no position. If `signals` returns a dict or a pandas Series, its values are matched to the
        instruments by symbol, and omitted instruments get 0.
        The result may depend only on `market`, on what `start` computed, on parameters and switches, and on attributes
        that are declared with `remembered`. Keep no other state between calls: a node that restarts would lose it.
        """
        return _tables().latest_bar(self.all_signals(market), market.closes.shape, Targets, Weights)

    def all_signals(self, market: Market) -> Any:
        """Return the signals of every bar in `market`: an array shaped like `closes`, or a DataFrame with a row per
        bar and a column per symbol, or `Targets` or `Weights`, whose fields may be such tables.

        Implement `all_signals` instead of `signals` for [faster backtests](strategies.md#vectorised-strategies). A
        bar's values may depend only on the last `history` bars up to that bar, and not on the account.
        """
        raise NotImplementedError(f"{type(self).__name__} does not implement signals()")

    @contextmanager
    def span(self, name: str) -> Iterator[None]:
        """Measure the time of a part of a strategy's `signals` method: `with self.span("features"):`. The span
        appears in tables, reports and traces.
        """
        start_ns = time.perf_counter_ns()
        try:
            yield
        finally:
            self.__dict__.setdefault("_parts", []).append((name, start_ns, time.perf_counter_ns()))


@dataclass(frozen=True, eq=False, repr=False)
class BacktestResult:
    """The result of `backtest`. Printing it shows the summary, and `result["fees"]` reads a field of `summary`."""

    final_equity: float
    """Equity after the last bar has closed all positions, in the quote currency."""
    orders: int
    """Number of orders sent."""
    max_drawdown: float
    """Largest fall of equity from an earlier high, as a positive fraction."""
    sharpe: float
    """Annualised Sharpe ratio, with no risk-free rate."""
    summary: dict[str, Any]
    """Everything that `tradetui backtest --json` writes."""
    times: NDArray[np.datetime64]
    """Market time of each value of `equity`, in UTC; the last bar's time appears twice."""
    equity: NDArray[np.float64]
    """Equity at each bar's close, followed by `final_equity`."""
    order_rows: list[dict[str, Any]]
    """The orders, with the columns of `--orders`: `pandas.DataFrame(result.order_rows)`."""
    text: str
    """The summary that `tradetui backtest` prints."""
    round_trip_rows: Sequence[dict[str, Any]] = ()
    """The closed positions, with the columns of `--round-trips`."""
    _draw: Callable[[], str] | None = None

    if not TYPE_CHECKING:  # With this method, a type checker would accept any attribute.

        def __getattribute__(self, name: str) -> Any:
            """Build the rows on first use, because most callers read only the figures."""
            value = super().__getattribute__(name)
            if name.endswith("_rows") and callable(value):
                value = self.__dict__[name] = value()
            return value

    def _repr_html_(self) -> str | None:
        return self._draw() if self._draw else None

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the result without `_draw`, so that loading it imports no internal module."""
        return type(self), tuple(getattr(self, name) for name in self.__match_args__ if name != "_draw")

    def __getitem__(self, name: str) -> Any:
        return self.summary[name]

    def __repr__(self) -> str:
        return self.text
