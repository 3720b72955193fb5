"""Checks the shape of what `Strategy.all_signals` returns, and takes the latest bar from it.

An editable installation has the API's classes twice, so results are recognised by their fields.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from core.strategy.api import Targets, Weights


def is_table(value: Any) -> bool:
    return getattr(value, "ndim", 0) > 1


def tensor_as_array(value: Any) -> Any:
    """Convert a PyTorch tensor to an array, whatever its gradient, device or type. Return other values unchanged."""
    return value.detach().cpu().double().numpy() if hasattr(value, "requires_grad") else value


def _flattened(value: Any, shape: tuple[int, ...]) -> Any:
    """Convert a column with one value per instrument to a vector, unless it could also be a table by bar."""
    n, bars = shape
    value = tensor_as_array(value)
    if getattr(value, "shape", None) != (n, 1):
        return value
    if hasattr(value, "iloc"):
        return value if bars == n else value.iloc[:, 0]
    return value if bars == 1 else value[:, 0]


def by_bar(result: Any, shape: tuple[int, ...]) -> Targets | Weights:
    """Return `result` with each field that varies by bar as a table; plain numbers become `Targets`.

    Raises ValueError unless every table fits `shape`, which is that of `Market.closes`.
    """
    fields = getattr(result, "_fields", ())
    found: Targets | Weights
    if fields == Weights._fields:
        found = _weights_by_bar(Weights._make(_flattened(each, shape) for each in result), shape)
    else:
        signals, *others = result if fields == Targets._fields else (result,)
        targets = Targets(tensor_as_array(signals), *(_flattened(each, shape) for each in others))
        found = targets if is_table(targets.signals) else targets._replace(signals=np.atleast_2d(targets.signals))
    n, bars = shape
    for name, each in found._asdict().items():
        if is_table(each) and ((n, len(each)) if hasattr(each, "iloc") else (len(each), each.shape[-1])) != shape:
            raise ValueError(
                f"all_signals() returned {name} of shape {each.shape}, but must return an array shaped like"
                f" market.closes, {shape}, or a DataFrame with {bars} rows"
            )
    return found


def _weights_by_bar(result: Weights, shape: tuple[int, ...]) -> Weights:
    n, bars = shape
    given = np.shape(result.weights)
    varies = len(given) > 1 or (n == 1 and given == (bars,))
    if varies and not is_table(result.weights):
        result = result._replace(weights=np.atleast_2d(result.weights))
    if np.ndim(result.rebalance) != 1:
        return result
    if len(result.rebalance) != bars:
        raise ValueError(
            f"all_signals() returned {len(result.rebalance)} values for rebalance, but must return True, False, or one"
            f" of them for each of the {bars} bars"
        )
    return result._replace(rebalance=np.broadcast_to(result.rebalance, shape))


def latest_bar(
    result: Any, shape: tuple[int, ...], targets: type[Targets], weights: type[Weights]
) -> Targets | Weights:
    """Return the last bar of a result of `all_signals`, in the caller's class `targets` or `weights`."""
    found = by_bar(result, shape)
    last = [(each.iloc[-1] if hasattr(each, "iloc") else each[..., -1]) if is_table(each) else each for each in found]
    return weights(*last) if isinstance(found, Weights) else targets(*last)
