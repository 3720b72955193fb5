"""Changes one field of any record at random. The fields come from the record's type, so new ones are covered too."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Sequence
from random import Random
from typing import Any, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

SEQUENCE_EDIT_RATE = 0.25
"""How often a sequence loses, repeats or reorders items, instead of having an item changed."""


class Mutant(NamedTuple):
    value: Any
    description: str


def mutate(value: Any, chance: Random) -> Mutant:
    """Return a copy of `value` with one change. Equal seeds change the same field of similar values in the same way."""
    if names := _field_names(value):
        weights = [_weight(getattr(value, name)) for name in names]
        (name,) = chance.choices(names, weights)
        field = mutate(getattr(value, name), chance)
        return Mutant(_replaced(value, name, field.value), f".{name}{field.description}")
    if isinstance(value, np.ndarray):
        return _mutate_array(value, chance)
    if isinstance(value, bytes):
        octets = _mutate_array(np.frombuffer(value or bytes(chance.choice([1, 4])), np.uint8), chance)
        return Mutant(octets.value.tobytes(), octets.description)
    if isinstance(value, list | tuple):
        return _mutate_sequence(value, chance)
    other = _other_scalar(value, chance)
    return Mutant(other, f": {value!r} -> {other!r}")


def _field_names(value: Any) -> Sequence[str]:
    if dataclasses.is_dataclass(value):
        return [field.name for field in dataclasses.fields(value) if field.init]
    if isinstance(value, msgspec.Struct):
        return value.__struct_fields__
    return getattr(value, "_fields", ())


def _weight(value: Any) -> int:
    """Make a table more likely to be chosen than a number, because it has several fields."""
    return 3 if isinstance(value, np.ndarray) and value.dtype.names else 1


def _replaced(record: Any, name: str, value: Any) -> Any:
    if dataclasses.is_dataclass(record):
        return dataclasses.replace(record, **{name: value})
    if isinstance(record, msgspec.Struct):
        return msgspec.structs.replace(record, **{name: value})
    return record._replace(**{name: value})


def _edited_indices(length: int, chance: Random) -> Mutant:
    indices = list(range(length))
    at = chance.randrange(length)
    edits = [
        Mutant(indices[:at] + indices[at + 1 :], f" without item {at}"),
        Mutant([*indices, at], f" with item {at} twice"),
        Mutant(indices[::-1], " reversed"),
    ]
    return chance.choice(edits)


def _mutate_array(array: NDArray[Any], chance: Random) -> Mutant:
    if not array.size:
        return Mutant(np.ones(1, array.dtype), " invented")
    if chance.random() < SEQUENCE_EDIT_RATE:
        indices = _edited_indices(len(array), chance)
        return Mutant(array[indices.value], indices.description)
    changed = array.copy()
    name = chance.choice(array.dtype.names or [""])
    column = changed[name] if name else changed.reshape(-1)
    seed = chance.random()
    rows = chance.choice([range(len(column)), [chance.randrange(len(column))]])
    before = column[rows[0]]
    for row in rows:
        # The cast wraps around, where an assignment would raise.
        column[row] = np.array(_other_scalar(column[row].item(), Random(seed))).astype(column.dtype)
    return Mutant(changed, f"[{name} {rows}]: {before} -> {column[rows[0]]}")


def _mutate_sequence(items: list[Any] | tuple[Any, ...], chance: Random) -> Mutant:
    kind = type(items)
    if not items:
        # Optional columns have one or two numbers per row, such as a mask or prices.
        invented = [chance.choice([1, 1 << 12, 20_000])] * chance.choice([1, 2, 4, 8])
        return Mutant(kind(invented), f": empty -> {invented}")
    if chance.random() < SEQUENCE_EDIT_RATE:
        indices = _edited_indices(len(items), chance)
        return Mutant(kind(items[at] for at in indices.value), indices.description)
    at = chance.randrange(len(items))
    item = mutate(items[at], chance)
    return Mutant(kind([*items[:at], item.value, *items[at + 1 :]]), f"[{at}]{item.description}")


def _other_scalar(value: Any, chance: Random) -> Any:
    """Return another value, often a close one, which is more likely to pass a check."""
    if isinstance(value, bool):
        return not value
    if isinstance(value, str | bytes):
        return value[::-1]
    if value is None:
        return chance.choice([0, 1])
    if isinstance(value, int):
        distance = chance.choice([1, 1, 3, 50, 5_000, 10_000])
        others = [value + distance, value - distance, value - distance, 2 * value, value // 2, -value, 0]
    elif not isinstance(value, float):
        raise NotImplementedError(f"cannot mutate a {type(value).__name__}; add that type to this module")
    elif math.isnan(value):
        others = [1e-7, 0.001, 0.5, 99.5]
    else:
        others = [value + 1e-7, value * (1 - 9e-6), value * 0.97, 2 * value, 1 - value, 0.0, math.nan]
    other = chance.choice(others)
    return value + 1 if other == value else other
