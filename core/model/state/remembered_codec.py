"""Encodes one strategy's remembered values as MessagePack.

The bytes may come from a faulty node, so decoding builds only the types that are listed here, and runs no other code.
None, Booleans, numbers, text and bytes stand for themselves. Any other value is an array that begins with a `_Tag`.
"""

from __future__ import annotations

import datetime
import importlib
import re
import sys
from collections import deque
from collections.abc import Callable, Mapping
from decimal import Decimal
from enum import IntEnum
from typing import Any, Final

import msgspec
import numpy as np
from numpy.typing import NDArray

BYTES_MAX: Final = 32 * 1024
"""Maximum size of one strategy's encoded values, which travel with every step."""
DEPTH_MAX: Final = 16


class RememberedError(ValueError):
    """A value cannot be encoded or decoded. The message names the remedy."""


class _Tag(IntEnum):
    """The type of an encoded value. Logs store the numbers, so they must not change."""

    LIST = 0
    TUPLE = 1
    SET = 2
    FROZENSET = 3
    DICT = 4
    DEQUE = 5
    ARRAY = 6
    NUMPY_SCALAR = 7
    DATETIME = 8
    DATE = 9
    TIME = 10
    TIMEDELTA = 11
    DECIMAL = 12
    PANDAS_TIMESTAMP = 13
    PANDAS_TIMEDELTA = 14


_PLAIN: Final = frozenset({type(None), bool, int, float, str, bytes})
_COLLECTIONS: Final[dict[type, _Tag]] = {list: _Tag.LIST, tuple: _Tag.TUPLE, set: _Tag.SET, frozenset: _Tag.FROZENSET}
_WRITTEN_AS_TEXT: Final = {
    datetime.datetime: _Tag.DATETIME,
    datetime.date: _Tag.DATE,
    datetime.time: _Tag.TIME,
    Decimal: _Tag.DECIMAL,
}
_DTYPE: Final = re.compile(r"[<|]([biuf][1248]|[Mm]8(\[([1-9]\d{0,5})?[a-zA-Z]{1,2}\])?|U[1-9]\d{0,3})")
_TOO_LARGE: Final = (
    f"is too large: a strategy can remember {BYTES_MAX // 1024} KiB in all; keep only the latest items, or compute the"
    " value from `market`"
)
_TOO_DEEP: Final = f"is nested more than {DEPTH_MAX} levels deep, or contains itself; use a flatter form"
_MALFORMED: Final = (
    ValueError,
    TypeError,
    LookupError,
    ArithmeticError,
    RecursionError,
    ImportError,
    msgspec.MsgspecError,
)


def encode_values(values: Mapping[str, object]) -> bytes:
    """Encode values by the names of their attributes. Equal values give equal bytes. Raises RememberedError."""
    parts = {}
    for name, value in values.items():
        try:
            parts[name] = msgspec.Raw(msgspec.msgpack.encode(_Encoder().node(value, depth=0)))
        except RememberedError as error:
            raise RememberedError(f"the remembered `{name}` {error}") from None
        except (OverflowError, UnicodeError):
            problem = "holds an integer of more than 64 bits, or text that is not Unicode; store it as bytes"
            raise RememberedError(f"the remembered `{name}` {problem}") from None
    data = msgspec.msgpack.encode(parts)
    if len(data) > BYTES_MAX:
        largest = max(parts, key=lambda name: len(parts[name]))
        raise RememberedError(f"the remembered `{largest}` {_TOO_LARGE}")
    return data


class _Encoder:
    """Converts one value to what MessagePack can hold, and gives up as soon as it is certain to be too large."""

    def __init__(self) -> None:
        self._bytes_left = BYTES_MAX

    def node(self, value: Any, depth: int) -> Any:
        kind = type(value)
        self._spend(len(value) + 1 if kind in (str, bytes) else 1)
        if kind in _PLAIN:
            return value
        if depth >= DEPTH_MAX:
            raise RememberedError(_TOO_DEEP)
        if kind is dict:
            return [_Tag.DICT, *(self.node(each, depth + 1) for pair in value.items() for each in pair)]
        if kind is deque:
            return [_Tag.DEQUE, value.maxlen, *(self.node(each, depth + 1) for each in value)]
        if kind in _COLLECTIONS:
            items = [self.node(each, depth + 1) for each in value]
            if kind in (set, frozenset):  # The order of a set depends on its history.
                items.sort(key=msgspec.msgpack.encode)
            return [_COLLECTIONS[kind], *items]
        if kind is np.str_:
            return self.node(str(value), depth)
        if isinstance(value, (np.ndarray, np.generic)) and not hasattr(value, "mask"):
            return self._numpy_node(value)
        return _time_or_decimal_node(value)

    def _numpy_node(self, value: NDArray[Any] | np.generic) -> list[Any]:
        if not _DTYPE.fullmatch(value.dtype.str):
            raise RememberedError(f"holds NumPy values of the type {value.dtype}; use numbers, times or text")
        self._spend(value.nbytes)
        tag = _Tag.ARRAY if isinstance(value, np.ndarray) else _Tag.NUMPY_SCALAR
        return [tag, value.dtype.str, value.tobytes(), *value.shape]

    def _spend(self, size: int) -> None:
        self._bytes_left -= size
        if self._bytes_left < 0:
            raise RememberedError(_TOO_LARGE)


def _time_or_decimal_node(value: Any) -> list[Any]:
    kind = type(value)
    if kind in _WRITTEN_AS_TEXT:
        return [_WRITTEN_AS_TEXT[kind], str(value)]
    if kind is datetime.timedelta:
        return [_Tag.TIMEDELTA, value.days, value.seconds, value.microseconds]
    if pandas := sys.modules.get("pandas"):
        if kind is pandas.Timestamp:
            return [_Tag.PANDAS_TIMESTAMP, value.isoformat()]
        if kind is pandas.Timedelta:
            return [_Tag.PANDAS_TIMEDELTA, value.value]
    raise RememberedError(
        f"holds a value of the type {kind.__name__}; use numbers, text, times and NumPy arrays, in a plain dict, list,"
        " tuple, set or deque"
    )


def decode_values(data: bytes) -> dict[str, Any]:
    """Undo `encode_values`, with new objects that the caller may change. Raises RememberedError for other bytes."""
    try:
        return {name: _value(node, depth=0) for name, node in _nodes(data).items()}
    except _MALFORMED as error:
        raise RememberedError(f"the remembered values cannot be read ({error!s:.80}); start a new session") from None


def _nodes(data: bytes) -> dict[str, Any]:
    if len(data) > BYTES_MAX:
        raise ValueError(f"they have {len(data):,} bytes")
    return msgspec.msgpack.decode(data, type=dict[str, Any])


def _value(node: Any, depth: int) -> Any:
    if type(node) in _PLAIN:
        return node
    if type(node) is not list or depth >= DEPTH_MAX:
        raise ValueError("a value has an unknown form, or is nested too deeply")
    tag, *items = node
    return _BUILDERS[tag]([_value(each, depth + 1) for each in items])


def _array(items: list[Any]) -> NDArray[Any]:
    dtype, data, *shape = items
    if not _DTYPE.fullmatch(dtype):
        raise ValueError("an array has an unknown type")
    if "U" in dtype:
        data = bytes.decode(data, "utf-32-le").encode("utf-32-le")  # NumPy does not check the code points.
    return np.frombuffer(data, dtype).reshape(shape).copy()


_BUILDERS: Final[dict[int, Callable[[list[Any]], Any]]] = {
    _Tag.LIST: list,
    _Tag.TUPLE: tuple,
    _Tag.SET: set,
    _Tag.FROZENSET: frozenset,
    _Tag.DICT: lambda items: dict(zip(items[::2], items[1::2], strict=True)),
    _Tag.DEQUE: lambda items: deque(items[1:], maxlen=items[0]),
    _Tag.ARRAY: _array,
    _Tag.NUMPY_SCALAR: lambda items: _array(items)[()],
    _Tag.DATETIME: lambda items: datetime.datetime.fromisoformat(*items),
    _Tag.DATE: lambda items: datetime.date.fromisoformat(*items),
    _Tag.TIME: lambda items: datetime.time.fromisoformat(*items),
    _Tag.TIMEDELTA: lambda items: datetime.timedelta(*items),
    _Tag.DECIMAL: lambda items: Decimal(str(items[0])),
    _Tag.PANDAS_TIMESTAMP: lambda items: importlib.import_module("pandas").Timestamp(str(items[0])),
    _Tag.PANDAS_TIMEDELTA: lambda items: importlib.import_module("pandas").Timedelta(int(items[0])),
}


def split_floats(data: bytes) -> tuple[bytes, NDArray[np.float64]]:
    """Return encoded values without their floats, and those floats in order. Raises RememberedError."""
    floats: list[float] = []

    def without_floats(node: Any) -> Any:
        if type(node) is float:
            floats.append(node)
            return 0.0
        if type(node) is not list:
            return node
        if node[0] in (_Tag.ARRAY, _Tag.NUMPY_SCALAR) and (array := _array(node[1:])).dtype.kind == "f":
            floats.extend(array.ravel().tolist())
            return [*node[:2], *node[3:], array.size]
        return list(map(without_floats, node))

    try:
        rest = {name: without_floats(node) for name, node in _nodes(data).items()}
        return msgspec.msgpack.encode(rest), np.array(floats, np.float64)
    except _MALFORMED as error:
        raise RememberedError(f"the remembered values cannot be read ({error!s:.80})") from None
