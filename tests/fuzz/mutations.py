"""Mutations that the targets share."""

from __future__ import annotations

import json
from random import Random
from typing import Any

import msgpack

ODD_TEXTS = (
    *("", " ", "0", "-1", "--1", "0.5", "1_0", "1e30", "1e99999", "1e-99999", "NaN", "sNaN", "Infinity", "9" * 19),
    *("9" * 400, "9" * 5_000, "²", "٣", "\0", "'", '"', "x" * 300),
)
_ODD_VALUES = (None, True, False, 0, 1, -1, 0.5, 1e300, 2**31, 2**63, 2**64 - 1, [], {}, [[]], [None], *ODD_TEXTS)
_NESTED = "<nested>"


def mutate_bytes(data: bytes, random: Random) -> bytes:
    """Replace, insert, repeat or delete a few bytes."""
    start = random.randrange(len(data) + 1)
    end = start + random.choice((0, 1, 1, 2, 8))
    return data[:start] + random.choice((b"", random.randbytes(end - start or 1), data[start:end] * 3)) + data[end:]


def mutate_json(data: bytes, random: Random) -> bytes:
    try:
        changed = json.dumps(_mutate_tree(json.loads(data), random, (*_ODD_VALUES, 10**400, _NESTED)))
    except (ValueError, RecursionError):
        return mutate_bytes(data, random)
    depth = random.choice((20, 900, 3_000))
    return changed.replace(f'"{_NESTED}"', "[" * depth + "]" * depth).encode()


def mutate_msgpack(data: bytes, random: Random) -> bytes:
    if random.random() < 0.02:
        # Nested array headers that each claim as many elements as the input has bytes.
        return b"\xdc\x10\x00" * 1_000 + bytes(1_100)
    try:
        return msgpack.packb(_mutate_tree(msgpack.unpackb(data), random, (*_ODD_VALUES, b"", bytes(32))))
    except (ValueError, TypeError, msgpack.UnpackException):
        return mutate_bytes(data, random)


def _mutate_tree(value: Any, random: Random, replacements: tuple[Any, ...]) -> Any:
    if not isinstance(value, list | dict) or not value or random.random() < 0.08:
        return random.choice(replacements)
    key = random.choice(list(value) if isinstance(value, dict) else range(len(value)))
    if random.random() < 0.1:
        del value[key]
    else:
        value[key] = _mutate_tree(value[key], random, replacements)
    return value
