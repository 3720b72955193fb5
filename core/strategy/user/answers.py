"""Turns whatever `Strategy.signals` returns into checked arrays, in the order of the market's instruments."""

from __future__ import annotations

import math
import sys
from collections.abc import Mapping, Sequence
from datetime import date
from functools import lru_cache
from numbers import Integral
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.model.market.symbols import resolve_symbol
from core.model.orders.weights import PPM
from core.strategy.api import Targets, Weights
from core.strategy.user.tables import tensor_as_array

_NAMES_SHOWN: Final = 5
_PLAIN: Final = (np.ndarray, float, int, list, tuple)
"""Result types that have no symbols as labels, and so need no alignment."""
_NAN_HINT: Final = "; if a window is longer than the history, set `history` in the class"
_SCALARS: Final = frozenset((float, int, bool))
_NUMBERS: Final = _SCALARS | {np.float64, np.bool_}
_BOOLEAN_FIELDS: Final = frozenset(("rebalance", "within_bar"))
EXIT_FIELDS: Final = ("stop_loss", "take_profit", "trailing_stop", "stop_price", "target_price")
"""The fields that `Targets`, `Weights` and `Options` share. `Options` begins with them."""
_PRICE_FIELDS: Final = EXIT_FIELDS[-2:]
BELOW_EVERY_PRICE: Final = 1e-30
LEVERAGE_MAX: Final = 4.0
"""Largest sum of absolute weights on a margin account, which is what the embedded venue lends."""
_SUM_ROUNDING: Final = 1e-3
"""Relative excess of the weights' sum that is put down to rounding, as in six weights of 0.1667."""


class AnswerError(Exception):
    """`signals` returned something that cannot be traded."""


class Rebalancing(NamedTuple):
    """When `Weights` that have not changed are rebalanced."""

    is_requested: bool
    tolerances: list[float] | None
    """Each instrument's tolerance as a fraction of equity, or NaN; None if all are NaN."""


class Options(NamedTuple):
    """The validated exit and rebalancing fields of `Targets`, by instrument. NaN keeps an exit, and inf removes it."""

    stop_loss: NDArray[np.float64]
    take_profit: NDArray[np.float64]
    trailing_stop: NDArray[np.float64]
    stop_price: NDArray[np.float64]
    target_price: NDArray[np.float64]
    rebalance: NDArray[np.bool_]
    rebalancing: Rebalancing | None = None
    """Set only for `Weights`, whose signs are then the signals, and whose absolute values are the sizes."""
    within_bar: tuple[bool, ...] = ()
    """Whether each instrument has a stop that acts within the bar; empty if none has."""

    @property
    def has_prices(self) -> bool:
        return not self.stop_price is self.target_price is unset(len(self.rebalance))

    @property
    def has_exits(self) -> bool:
        has_fractions = not self.stop_loss is self.take_profit is self.trailing_stop is unset(len(self.rebalance))
        return has_fractions or self.has_prices


class Answer(NamedTuple):
    """A checked result of `Strategy.signals`. No array is shared with the strategy; do not write to any."""

    signals: NDArray[np.float64]
    """One signal per instrument, or [instruments, agents] if the strategy declares agents."""
    sizes: NDArray[np.float64]
    """Each instrument's full position size; the shared array `unset(n)` if the strategy left the default."""
    limit_prices: NDArray[np.float64]
    """Each instrument's limit price; the shared array `unset(n)` if the strategy left the default."""
    options: Options | None = None
    """None if all options have their defaults."""
    remembered: bytes = b""
    """The strategy's encoded remembered values after the call; empty if it declares none."""


def checked_answer(result: Any, symbols: Sequence[str], agents: Sequence[str] = (), *, is_spot: bool = False) -> Answer:
    """Check the result of `Strategy.signals`, and align labelled values by symbol. Raises AnswerError.

    Converting a value can run the strategy's code, so call this where the strategy is allowed to fail.
    """
    if not isinstance(result, Targets):
        if isinstance(result, Weights):
            if agents:
                raise AnswerError("a strategy with `agents` cannot return Weights; remove `agents`, or return signals")
            return _weights_answer(result, symbols, is_spot=is_spot)
        none = unset(len(symbols))
        return Answer(_signals(result, symbols, agents), none, none)
    signals, others = _signals(result.signals, symbols, agents), result[1:]
    if _SCALARS.issuperset(map(type, others)):
        return Answer(signals, *_constant_fields(len(symbols), *others))
    return Answer(
        signals,
        _for_each("sizes", result.sizes, symbols),
        _for_each("limit_prices", result.limit_prices, symbols),
        _options(result, symbols),
    )


def fields_of(answer: Answer) -> dict[str, Any]:
    """Return the fields of the `Targets` or `Weights` behind `answer`, each as an array by instrument."""
    none = unset(len(answer.signals))
    options = answer.options or Options(none, none, none, none, none, np.ones(len(none), np.bool_))
    within_bar = np.array(options.within_bar or [False] * len(none))
    exits = dict(zip(EXIT_FIELDS, options, strict=False))
    if options.rebalancing is None:
        return Targets(*answer[:3], rebalance=options.rebalance, within_bar=within_bar, **exits)._asdict()
    is_requested, tolerances = options.rebalancing
    requests = np.full(len(none), is_requested)
    weights = answer.signals * answer.sizes
    return Weights(weights, requests, np.array(tolerances or none), within_bar=within_bar, **exits)._asdict()


def fingerprint(result: Any) -> object:
    """Return a value that is equal for two results of `signals` only if they give the same `Answer`."""
    kind = type(result)
    if kind is np.ndarray and not result.dtype.hasobject:
        return result.tobytes(), result.dtype, result.shape
    if kind is Targets and _SCALARS.issuperset(map(type, others := result[1:])):
        return fingerprint(result[0]), others
    if kind is list and _NUMBERS.issuperset(map(type, result)):
        return kind, *result
    if kind in (Targets, list, tuple, Weights):
        return kind, *map(fingerprint, result)
    if kind is dict:
        return kind, tuple(result), *map(fingerprint, result.values())
    return result if kind in _SCALARS else float(result) if kind in (np.float64, np.bool_) else object()


def table_of(
    field: str, value: Any, symbols: Sequence[str], kind: type[Targets | Weights] = Targets
) -> NDArray[np.float64]:
    """Copy a table that `all_signals` returned as a `field` of `kind` to float64[bars, n]. Raises AnswerError."""
    if hasattr(value, "iloc"):
        value = _aligned(field, value.T, symbols, np.full(len(value), kind._field_defaults.get(field, 0.0)))
    return np.array(np.transpose(value), np.float64, order="C")


@lru_cache(maxsize=8)
def _constant_fields(
    n: int, size: float, limit_price: float, *options: float
) -> tuple[NDArray[np.float64], NDArray[np.float64], Options | None]:
    """Validate the fields of `Targets` after `signals` when all are scalars. Cached, as they seldom change."""
    symbols = ("",) * n
    sizes, limit_prices = _for_each("sizes", size, symbols), _for_each("limit_prices", limit_price, symbols)
    return sizes, limit_prices, _constant_options(n, *options)


@lru_cache(maxsize=32)
def constant(n: int, value: float) -> NDArray[np.float64]:
    """Return a shared, read-only array of n equal numbers."""
    values = np.full(n, value, np.float64)
    values.flags.writeable = False
    return values


@lru_cache(maxsize=8)
def unset(n: int) -> NDArray[np.float64]:
    """Return the shared, read-only array of n NaNs."""
    values = np.full(n, math.nan)
    values.flags.writeable = False
    return values


def _signals(value: Any, symbols: Sequence[str], agents: Sequence[str]) -> NDArray[np.float64]:
    n = len(symbols)
    shape = (n, len(agents)) if agents else (n,)
    signals = _numbers(value if isinstance(value, _PLAIN) else _aligned_signals(value, symbols, agents))
    if signals is None or not signals.ndim:
        expected = f"{n} numbers, one for each instrument" if n > 1 else "a list with one number, such as [1.0]"
        hint = "; to keep the positions, return the same signals or Weights again" if value is None else ""
        raise AnswerError(f"signals() returned {value!r:.60}, but must return {expected}{hint}")
    if signals.shape != shape:
        if agents or signals.shape != (n, 1):
            raise AnswerError(
                f"signals() returned numbers of shape {signals.shape}, but the shape must be {shape}: one for each "
                "instrument"
            )
        signals = signals.ravel()
    for signal in (signals.ravel() if agents else signals).tolist():
        if not -1.0 <= signal <= 1.0:  # NaN fails too
            symbol = symbols[np.argwhere(~(np.abs(signals) <= 1.0))[0, 0]]
            hint = _NAN_HINT if math.isnan(signal) else ""
            raise AnswerError(f"signals() returned {signal:g} for {symbol}, but a signal must be -1 to +1{hint}")
    return signals


def _weights_answer(result: Weights, symbols: Sequence[str], *, is_spot: bool) -> Answer:
    weights = _affordable(_weights(result.weights, symbols), symbols, is_spot=is_spot)
    tolerances = _for_each("tolerance", result.tolerance, symbols).tolist()
    rebalancing = Rebalancing(
        is_requested=any(_for_each("rebalance", result.rebalance, symbols, missing=0.0).tolist()),
        tolerances=None if all(map(math.isnan, tolerances)) else tolerances,
    )
    options = Options(
        stop_loss=_for_each("stop_loss", result.stop_loss, symbols),
        take_profit=_for_each("take_profit", result.take_profit, symbols),
        trailing_stop=_for_each("trailing_stop", result.trailing_stop, symbols),
        stop_price=_for_each("stop_price", result.stop_price, symbols),
        target_price=_for_each("target_price", result.target_price, symbols),
        rebalance=np.zeros(len(symbols), np.bool_),
        rebalancing=rebalancing,
    )
    options = _with_within_bar(options, result.within_bar, symbols)
    return Answer(np.sign(weights), np.abs(weights), unset(len(symbols)), options)


def _weights(value: Any, symbols: Sequence[str]) -> NDArray[np.float64]:
    weights = _numbers(_aligned("weights", value, symbols, 0.0))
    if weights is None or weights.shape not in ((len(symbols),), (len(symbols), 1)):
        raise AnswerError(
            f"signals() returned the weights {value!r:.60}, but Weights needs a list with one number for each"
            f" instrument ({len(symbols)}), or a dict by symbol"
        )
    weights = weights.ravel()
    for symbol, weight in zip(symbols, weights.tolist(), strict=True):
        if not math.isfinite(weight):
            raise AnswerError(
                f"signals() returned the weight {weight:g} for {symbol}; use 0 for no position, and check for a"
                f" division by zero{_NAN_HINT}"
            )
    weights[np.abs(weights) < 1 / PPM] = 0.0  # Optimisers return such values, of either sign, for 0.
    return weights


def _affordable(weights: NDArray[np.float64], symbols: Sequence[str], *, is_spot: bool) -> NDArray[np.float64]:
    """Return `weights` without an excess from rounding. Raises AnswerError if the account lacks the credit for them."""
    if is_spot and weights.min() < 0.0:
        raise AnswerError(
            f"signals() returned the weight {weights.min():g} for {symbols[int(weights.argmin())]}, but a spot account"
            " cannot sell short; use 0, or a margin account (--account margin)"
        )
    gross = float(np.abs(weights).sum())
    gross_max = 1.0 if is_spot else LEVERAGE_MAX
    if gross <= gross_max:
        return weights
    if gross <= gross_max * (1.0 + _SUM_ROUNDING):
        return weights * (gross_max / gross)
    if is_spot:
        problem = "a spot account cannot borrow; divide them by their sum, or use a margin account (--account margin)"
        if gross > LEVERAGE_MAX:
            problem = "a spot account cannot borrow; give fractions that add up to at most 1, such as 0.6 for 60 %"
    else:
        problem = f"a margin account holds at most {gross_max:g} times; give fractions, such as 0.6 for 60 %"
    raise AnswerError(f"signals() returned weights that need {gross:.6g} times the equity, but {problem}")


def _options(targets: Targets, symbols: Sequence[str]) -> Options | None:
    values = targets[3:]
    if _SCALARS.issuperset(map(type, values)):
        return _constant_options(len(symbols), *values)
    return _checked_options(symbols, *values)


@lru_cache(maxsize=8)
def _constant_options(n: int, *values: float) -> Options | None:
    """Validate scalar exits and `rebalance`. Cached, as most strategies return the same values at every step."""
    options = _checked_options(("",) * n, *values)
    for array in (*options[:5], options.rebalance) if options else ():
        array.flags.writeable = False
    return options


def _checked_options(symbols: Sequence[str], *values: Any) -> Options | None:
    """Validate the fields of `Targets` after `limit_prices`."""
    given = dict(zip(Targets._fields[3:], values, strict=True))
    exits = [_for_each(name, given[name], symbols) for name in EXIT_FIELDS]
    rebalance = _for_each("rebalance", given["rebalance"], symbols, missing=1.0) == 1.0
    options = _with_within_bar(Options._make((*exits, rebalance, None, ())), given["within_bar"], symbols)
    if rebalance.all() and all(np.isnan(each).all() for each in exits):
        return None
    return options


def _with_within_bar(options: Options, value: Any, symbols: Sequence[str]) -> Options:
    """Validate the field `within_bar`, and set it in `options` for the instruments that have an exit."""
    if value is True and not options.has_exits:
        return options
    is_asked = _for_each("within_bar", value, symbols, missing=1.0) == 1.0
    has_exit = np.isfinite(np.array(options[: len(EXIT_FIELDS)])).any(axis=0)
    within_bar = tuple((is_asked & has_exit).tolist())
    return options._replace(within_bar=within_bar) if any(within_bar) else options


_EXPECTED: Final = {
    "sizes": "0 or more",
    "limit_prices": "0 or more",
    "stop_loss": "a fraction above 0 and below 1, such as 0.05 for 5 %, or math.inf for none",
    "trailing_stop": "a fraction above 0 and below 1, such as 0.05 for 5 %, or math.inf for none",
    "take_profit": "a fraction above 0, such as 0.05 for 5 %, or math.inf for none",
    "stop_price": "a price, or math.inf for none",
    "target_price": "a price, or math.inf for none",
    "tolerance": "a fraction of equity from 0 to below 1, such as 0.05 for 5 percentage points",
    "rebalance": "True or False",
    "within_bar": "True or False",
}


def _is_invalid(name: str, values: Any) -> Any:
    """Return whether `values`, a number or an array, is invalid for the field `name`, element by element.

    NaN is valid and selects the default, except for the Boolean fields.
    """
    if name in _BOOLEAN_FIELDS:
        return (values != 0.0) & (values != 1.0)
    if name == "tolerance":
        return (values < 0.0) | (values >= 1.0)
    if name in ("sizes", "limit_prices"):
        return (values < 0.0) | (values == math.inf)
    if name in ("stop_loss", "trailing_stop"):
        return (values <= 0.0) | ((values >= 1.0) & (values < math.inf))
    return values <= 0.0


def _for_each(name: str, value: Any, symbols: Sequence[str], missing: float = math.nan) -> NDArray[np.float64]:
    """Return a field of `Targets` as float64[n]. `missing` is for instruments that a labelled value leaves out."""
    n = len(symbols)
    if value is math.nan and name not in _BOOLEAN_FIELDS:
        return unset(n)
    if isinstance(value, (float, int)) and not _is_invalid(name, value):
        return unset(n) if math.isnan(value) else constant(n, float(value))
    values = _numbers(_aligned(name, value, symbols, missing))
    if values is None or values.shape not in ((), (n,), (n, 1)):
        raise AnswerError(
            f"signals() returned invalid {name}: expected one value, or one for each instrument ({n});"
            f" a value must be {_EXPECTED[name]}"
        )
    if name in _PRICE_FIELDS:
        # A level such as the close less three ATR is negative after a crash. It is then simply below every price.
        values = np.where(values < 0.0, BELOW_EVERY_PRICE, values)
    if (wrong := values[_is_invalid(name, values)]).size:
        raise AnswerError(f"signals() returned invalid {name}: {wrong[0]:g} must be {_EXPECTED[name]}")
    return values.ravel() + np.zeros(n)


def _numbers(value: Any) -> NDArray[np.float64] | None:
    try:
        return np.array(value if type(value) is np.ndarray else _without_tensors(value), np.float64)
    except (ValueError, TypeError):
        return None


def _without_tensors(value: Any) -> Any:
    """Convert a tensor, or the tensors in a list, to arrays."""
    if "torch" not in sys.modules:
        return value
    return [tensor_as_array(each) for each in value] if isinstance(value, (list, tuple)) else tensor_as_array(value)


def _labelled(value: Any) -> list[tuple[Any, Any]] | None:
    """Return the labels and values of a dict, a Series or the rows of a DataFrame; None if there are no labels."""
    if isinstance(value, Mapping):
        return list(value.items())
    if hasattr(value, "iloc"):  # pandas, which need not be installed
        return list(zip(value.index, value.to_numpy(), strict=True))
    return None


def in_row_order(field: str, value: Any, symbols: Sequence[str], missing: float, agents: Sequence[str] = ()) -> Any:
    """Convert a labelled `field` of a result to a list in the order of `symbols`. Raises AnswerError."""
    if not isinstance(value, _PLAIN):
        value = _aligned_signals(value, symbols, agents) if agents else _aligned(field, value, symbols, missing)
    return _without_tensors(value)


def _aligned_signals(value: Any, symbols: Sequence[str], agents: Sequence[str]) -> Any:
    if not agents or (rows := _labelled(value)) is None:
        return _aligned("signals", value, symbols, 0.0)
    if hasattr(value, "columns"):
        columns = _indices("signals", list(value.columns), agents, "agent")
        rows = [(symbol, dict(zip(columns, row, strict=True))) for symbol, row in rows]
    rows = [(symbol, _aligned("signals", row, agents, 0.0, "agent")) for symbol, row in rows]
    return _in_order("signals", rows, symbols, [0.0] * len(agents), "symbol")


def _aligned(field: str, value: Any, names: Sequence[str], missing: Any, kind: str = "symbol") -> Any:
    """Convert a dict, Series or DataFrame to a list in the order of `names`. Return any other value unchanged."""
    pairs = _labelled(value)
    return value if pairs is None else _in_order(field, pairs, names, missing, kind)


def _in_order(field: str, pairs: list[tuple[Any, Any]], names: Sequence[str], missing: Any, kind: str) -> list[Any]:
    values = [missing] * len(names)
    expects_numbers = type(missing) in _SCALARS
    for index, (_, value) in zip(_indices(field, [label for label, _ in pairs], names, kind), pairs, strict=True):
        is_row_of_column = expects_numbers and getattr(value, "shape", None) == (1,)
        values[index] = value[0] if is_row_of_column else value
    return values


def _indices(field: str, labels: Sequence[Any], names: Sequence[str], kind: str) -> list[int]:
    """Return the index in `names` of each label. Raises AnswerError for an unknown or repeated label.

    An integer label is an index already: pandas gives such labels to a table that was built without names.
    """
    known = {name: index for index, name in enumerate(names)}
    where = "" if field == "signals" else f" in {field}"
    found: dict[int, None] = {}
    for label in labels:
        is_index = isinstance(label, Integral) and 0 <= int(label) < len(names)
        index = int(label) if is_index else known.get(str(label))
        if index is None and kind == "symbol":
            index = known.get(resolve_symbol(str(label), known))
        if index is None and isinstance(label, date):
            raise AnswerError(
                f"signals() returned {field} labelled by date, not by {kind}; in signals(), take the last row with"
                " .iloc[-1], and in all_signals(), return a DataFrame with a column for each symbol"
            )
        if index is None:
            more = f" and {len(names) - _NAMES_SHOWN} more" if len(names) > _NAMES_SHOWN else ""
            raise AnswerError(
                f"signals() returned the unknown {kind} {str(label)!r:.60}{where};"
                f" the {kind}s are {', '.join(names[:_NAMES_SHOWN])}{more}"
            )
        if index in found:
            raise AnswerError(f"signals() returned the {kind} {names[index]} twice{where}; give each {kind} once")
        found[index] = None
    return list(found)
