"""Lets a follower plan from the leader's floats, if they differ from its own only in their last digits.

Processors and libraries round differently. Comparing orders with a tolerance would not help, because a last digit can
decide a whole lot. So the tolerance applies to the strategy's result, and the orders must then be exactly equal.

The leader's numbers may change a quantity, price or stop distance by the tolerance, or by one lot or tick, and may drop
an order at its threshold. They may neither add an order or a rebalance, nor change whether a stop triggers. A faulty
leader can bias a remembered running sum by the tolerance at each step.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.state.remembered import UNCHANGED, unpack
from core.model.state.remembered_codec import split_floats
from core.strategy.computation import Computation
from core.strategy.ensemble import Said
from core.strategy.user.answers import EXIT_FIELDS, Options

RELATIVE_TOLERANCE: Final = 1e-5
"""About a hundred times the precision of float32, in which most models compute."""
SIGNAL_TOLERANCE: Final = 1e-6
"""An absolute tolerance for signals and sizes. A small one is often the difference of two large numbers."""
WEIGHT_TOLERANCE: Final = 0.25e-6
"""The absolute tolerance for `Weights`. If a larger difference were logged, it would start another rebalance."""
REMEMBERED_TOLERANCE: Final = 1e-9
"""The absolute tolerance for a remembered float. It may be the price of a coin that costs a millionth."""
KEPT_TOLERANCE: Final = 1e-12
"""The whole, relative tolerance for a remembered float that a step has kept. A leader's changes of it would add up."""


def _arrays(said: Said) -> dict[str, NDArray[np.float64]]:
    named = {"votes": said.votes, "sizes": said.sizes, "limit_prices": said.limit_prices}
    if said.options is not None:
        named |= {name: getattr(said.options, name) for name in EXIT_FIELDS}
    return {name: values for name, values in named.items() if values is not None}


def _tolerances(name: str, said: Said) -> tuple[float, float]:
    """Return the relative and the absolute tolerance for one of the `_arrays`."""
    if name not in ("votes", "sizes"):
        return RELATIVE_TOLERANCE, 0.0
    if said.options is None or said.options.rebalancing is None:
        return RELATIVE_TOLERANCE, SIGNAL_TOLERANCE
    return 0.0, WEIGHT_TOLERANCE if name == "sizes" else 0.0


def numbers_of(said: Said) -> bytes:
    return b"".join([values.astype("<f8", copy=False).tobytes() for values in _arrays(said).values()])


def with_numbers(own: Said, numbers: bytes) -> Said | None:
    """Return this node's result with another node's `numbers_of`, or None unless all are close and of equal sign."""
    if own.is_silent or len(numbers) != len(numbers_of(own)):
        return None
    arrays = _arrays(own)
    table = np.frombuffer(numbers, "<f8").reshape(len(arrays), -1)
    adopted = {}
    for (name, values), row in zip(arrays.items(), table, strict=True):
        other = row.reshape(values.shape)
        relative, absolute = _tolerances(name, own)
        if not np.allclose(other, values, rtol=relative, atol=absolute, equal_nan=True):
            return None
        if not np.array_equal(np.sign(other), np.sign(values), equal_nan=True):
            return None
        adopted[name] = other
    options = own.options
    if options is not None:
        options = Options._make((*(adopted[name] for name in EXIT_FIELDS), *options[len(EXIT_FIELDS) :]))
    return replace(
        own,
        votes=adopted["votes"],
        sizes=adopted.get("sizes"),
        limit_prices=adopted.get("limit_prices"),
        options=options,
    )


def remembers_alike(own: Computation, packed: bytes | None) -> bool:
    """Return whether another node's `StepPlan.remembered` has this node's values, but for the floats' last digits."""
    own_packed = own.remembered
    if packed is None or own_packed is None or packed == own_packed:
        return packed == own_packed
    before = own.inputs.logged_values
    ours = own.remembered_values
    try:
        theirs = before if packed == UNCHANGED else unpack(packed)
        return ours.keys() == theirs.keys() and all(
            _are_alike(ours[label], theirs[label], before=before.get(label)) for label in ours
        )
    except ValueError:
        return False


def _are_alike(ours: bytes, theirs: bytes, *, before: bytes | None) -> bool:
    own_rest, own = split_floats(ours)
    other_rest, other = split_floats(theirs)
    if own_rest != other_rest or not np.array_equal(np.sign(other), np.sign(own), equal_nan=True):
        return False
    is_kept = np.isin(own, split_floats(before)[1] if before else [])
    is_close = np.isclose(other, own, rtol=RELATIVE_TOLERANCE, atol=REMEMBERED_TOLERANCE, equal_nan=True)
    return bool(is_close.all()) and np.allclose(other[is_kept], own[is_kept], rtol=KEPT_TOLERANCE, atol=0.0)
