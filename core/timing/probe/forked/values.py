"""Describe values in a form that another process can compare, and find the differences between two descriptions.

A description is a list of nodes that `marshal` can write; the first node holds the value itself. A node is a triple
of kind, type name and contents. Inside the contents, a primitive stands for itself and `(index,)` refers to a node.
The walk is breadth-first and needs no recursion, so cycles are harmless and a size limit cuts off the most distant
parts. numpy and pandas are recognised only if the program has imported them.
"""

from __future__ import annotations

import cmath
import contextlib
import functools
import gc
import io
import re
import sys
from collections import OrderedDict, deque
from collections.abc import Iterator
from enum import Enum
from types import BuiltinFunctionType, FunctionType, MappingProxyType, MemberDescriptorType, MethodType, ModuleType
from typing import Any, NamedTuple

Node = tuple[str, str, Any]
Description = list[Node]

PRIMITIVES = frozenset({type(None), bool, int, float, complex, str, bytes})
ARRAYS_MAX_BYTES = 256 << 20
SHOWN_MAX = 80

SEQUENCE, FIELDS, ARRAY, TEXT, DECIMAL, OPAQUE, CUT = "sequence", "fields", "array", "text", "decimal", "opaque", "cut"

_ADDRESS = re.compile(r" at 0x[0-9a-f]+")
_RESOURCES = {
    "_thread": ("LockType", "RLock", "_local"),
    "threading": ("Thread", "Condition"),
    "logging": ("Logger", "Handler", "LoggerAdapter"),
    "_socket": ("socket",),
    "_ssl": ("_SSLContext",),
    "_sqlite3": ("Connection", "Cursor"),
    "asyncio": ("AbstractEventLoop",),
    "concurrent.futures": ("Executor",),
    "_weakref": ("ReferenceType",),
    "_io": ("FileIO", "BufferedReader", "BufferedWriter", "BufferedRandom", "TextIOWrapper"),
}


class Finding(NamedTuple):
    """A part in which two compared values differ, or which cannot be compared."""

    kind: str
    """`difference`, `opaque` or `cut`."""
    path: str
    text: str


def library_class(module: str, *names: str) -> tuple[type, ...]:
    """Return the named classes of `module` for `isinstance`; an empty tuple if the module has not been imported."""
    found = (getattr(sys.modules.get(module), name, None) for name in names)
    return tuple(each for each in found if isinstance(each, type))


@functools.cache
def is_resource(kind: Any) -> bool:
    """Return whether instances of `kind` are locks, loggers, connections or the like, which hold no data."""
    return any(issubclass(kind, library_class(module, *names)) for module, names in _RESOURCES.items())


@functools.cache
def slots_of(kind: type) -> list[str]:
    bases = [vars(base) for base in kind.__mro__ if "__slots__" in vars(base)]
    return [name for members in bases for name, member in members.items() if type(member) is MemberDescriptorType]


def without_addresses(text: str) -> str:
    return _ADDRESS.sub("", text)


def describe(value: Any, nodes_max: int, is_result: bool = False) -> Description:
    """Convert `value` to a description that another process can compare, cut off at about `nodes_max` nodes.

    With `is_result`, an iterator is marked as not comparable, because its work has not been done yet.
    """
    return _Describer(nodes_max, is_result).describe(value)


class _Describer:
    def __init__(self, nodes_max: int, is_result: bool) -> None:
        self._nodes_left, self._bytes_left, self._is_result = nodes_max, ARRAYS_MAX_BYTES, is_result
        self._objects: list[Any] = []
        self._indices: dict[int, int] = {}
        self._scalar = library_class("numpy", "number", "bool_", "str_", "bytes_")
        self._time_scalar = library_class("numpy", "datetime64", "timedelta64")
        self._array = library_class("numpy", "ndarray", "void")
        self._pandas = library_class("pandas", "DataFrame", "Series", "Index")
        self._decimal = library_class("decimal", "Decimal")
        self._printable = (
            *library_class("datetime", "date", "time", "timedelta", "tzinfo"),
            *library_class("pathlib", "PurePath"),
            *library_class("uuid", "UUID"),
            *library_class("fractions", "Fraction"),
            *library_class("numpy", "dtype"),
            *self._time_scalar,
            Enum,
        )

    def describe(self, value: Any) -> Description:
        self._objects.append([value])
        nodes: Description = []
        while len(nodes) < len(self._objects):
            each = self._objects[len(nodes)]
            self._nodes_left -= 1
            try:
                nodes.append(self._node(each) if self._nodes_left >= 0 else (CUT, "", None))
            except Exception:
                nodes.append((OPAQUE, type(each).__qualname__, None))
        return nodes

    def _refer(self, value: Any) -> Any:
        kind = type(value)
        if kind in PRIMITIVES:
            return value
        if issubclass(kind, self._scalar) and not issubclass(kind, self._time_scalar):
            item = value.item()
            return item if type(item) in PRIMITIVES else complex(item) if item.imag else float(item.real)
        index = self._indices.setdefault(id(value), len(self._objects))
        if index == len(self._objects):
            self._objects.append(value)
        return (index,)

    def _fields(self, name: str, fields: dict[str, Any]) -> Node:
        return FIELDS, name, {label: self._refer(value) for label, value in fields.items()}

    def _sequence(self, name: str, values: Any) -> Node:
        items = list(values)
        return SEQUENCE, name, items if PRIMITIVES.issuperset(map(type, items)) else list(map(self._refer, items))

    def _node(self, value: Any) -> Node:
        kind: Any = type(value)
        name = kind.__qualname__
        if kind in (list, tuple, deque):
            return self._sequence(name, value)
        if kind in (dict, MappingProxyType):
            return self._fields("dict", self._labelled("[{}]", value.items()))
        if kind in (set, frozenset):
            return FIELDS, "set", self._labelled("{{{}}}", ((each, True) for each in value))
        if issubclass(kind, self._printable):
            return TEXT, "", str(value) if not issubclass(kind, Enum) else f"{name}.{value.name or value.value}"
        if issubclass(kind, self._decimal):
            return DECIMAL, name, str(value)
        if issubclass(kind, self._array):
            return self._numpy(value)
        if issubclass(kind, self._pandas):
            return self._table(value)
        if issubclass(kind, (type, ModuleType, FunctionType, BuiltinFunctionType, MethodType)):
            label = getattr(value, "__qualname__", None) or value.__name__
            is_closure = self._is_result and "<" in label and not issubclass(kind, type)
            return (OPAQUE, "function", None) if is_closure else (TEXT, "", label)
        if is_resource(kind):
            return TEXT, "", f"a {name}"
        if issubclass(kind, (io.StringIO, io.BytesIO)):
            return self._fields(name, {".getvalue()": value.getvalue()})
        if issubclass(kind, library_class("array", "array")):
            return self._fields(name, {".tolist()": value.tolist()})
        if issubclass(kind, library_class("_queue", "SimpleQueue")):
            return self._sequence(name, [each for each in gc.get_referents(value) if each is not kind])
        if issubclass(kind, (bytearray, memoryview)):
            return self._fields(name, {"": bytes(value)})
        if self._is_result and hasattr(kind, "__next__"):
            return OPAQUE, name, None
        return self._object(value)

    def _object(self, value: Any) -> Node:
        kind: Any = type(value)
        attributes = {}
        for slot in slots_of(kind):
            with contextlib.suppress(AttributeError):
                attributes[slot] = object.__getattribute__(value, slot)
        with contextlib.suppress(AttributeError):
            attributes.update(object.__getattribute__(value, "__dict__"))
        for field in getattr(kind, "__dataclass_fields__", {}).values():
            if not field.compare:
                attributes.pop(field.name, None)
        if issubclass(kind, tuple) and hasattr(kind, "_fields"):
            return self._fields(kind.__qualname__, {f".{name}": item for name, item in zip(value._fields, value)})
        fields = {f".{name}": attribute for name, attribute in attributes.items()}
        base = next((each for each in (dict, list, tuple, deque, set, frozenset) if issubclass(kind, each)), None)
        if issubclass(kind, OrderedDict):
            fields[".keys()"] = list(value)
        if base is not None:
            if not fields:
                return self._node(base(value))
            fields[""] = base(value)
        elif not fields or kind.__reduce__ is not object.__reduce__ or issubclass(kind, (int, float, str, bytes)):
            # Native state is visible only through the pickle protocol.
            try:
                reduced = value.__reduce_ex__(4)
            except Exception:
                if not fields:
                    raise
            else:
                if isinstance(reduced, str):
                    return TEXT, "", reduced
                fields[".__reduce__()"] = [*reduced[1:3], *(list(items or ()) for items in reduced[3:5])]
        return self._fields(kind.__qualname__, fields)

    def _labelled(self, form: str, items: Any) -> dict[str, Any]:
        labelled: dict[str, Any] = {}
        repeats: dict[str, int] = {}
        for key, value in items:
            label = form.format(self._key(key))
            if label in labelled:
                repeats[label] = repeats.get(label, 0) + 1
                label += f"#{repeats[label]}"
            labelled[label] = value
        return labelled

    def _key(self, key: Any) -> str:
        """Return a text that is the same for keys that are equal, such as 1, 1.0 and `numpy.int64(1)`."""
        if type(key) is str:
            return repr(key)
        if isinstance(key, tuple):
            return f"({', '.join(map(self._key, key))})"
        if isinstance(key, frozenset):
            return f"{{{', '.join(sorted(map(self._key, key)))}}}"
        if isinstance(key, self._scalar) and not isinstance(key, self._time_scalar):
            key = self._refer(key)
        if isinstance(key, self._decimal):
            return f"{key.normalize():f}"  # type: ignore[attr-defined]
        return repr(int(key)) if isinstance(key, float) and key.is_integer() else without_addresses(repr(key))

    def _numpy(self, value: Any) -> Node:
        if isinstance(value, library_class("numpy.ma", "MaskedArray")):
            mask = sys.modules["numpy.ma"].getmaskarray(value)
            return self._fields("MaskedArray", {".mask": mask, "": value.filled()})  # type: ignore[attr-defined]
        array = sys.modules["numpy"].asarray(value)
        if array.dtype.names:
            return self._fields("structured array", {f"[{name!r}]": array[name] for name in array.dtype.names})
        if array.dtype.kind not in "biufcmM":
            fields = {".shape": str(array.shape), ".dtype.kind": array.dtype.kind, "": array.tolist()}
            return self._fields("array of objects", fields)
        if array.nbytes > self._bytes_left:
            return CUT, "", None
        self._bytes_left -= array.nbytes
        return ARRAY, "ndarray", (array.dtype.str, array.shape, array.tobytes())

    def _table(self, value: Any) -> Node:
        pandas = sys.modules["pandas"]
        if isinstance(value, pandas.DataFrame):
            self._nodes_left -= 20 * value.shape[1]
            columns = self._labelled("[{}].values", ((name, _values(column)) for name, column in value.items()))
            columns |= self._labelled("[{}].dtype", ((name, _dtype(dtype)) for name, dtype in value.dtypes.items()))
            return self._fields("DataFrame", {**columns, ".columns": list(value.columns), ".index": value.index})
        dtype = {".dtype": _dtype(value.dtype)}
        if isinstance(value, pandas.Series):
            fields = {".values": _values(value), ".index": value.index, ".name": value.name}
            return self._fields("Series", fields | dtype)
        return self._fields("Index", {"": _values(value), ".names": list(value.names), **dtype})


def _dtype(dtype: Any) -> str:
    """Return the name of one of pandas' own dtypes, such as `category`, which `_values` loses; otherwise "numpy"."""
    return "numpy" if isinstance(dtype, library_class("numpy", "dtype")) or hasattr(dtype, "tz") else str(dtype)


def _values(column: Any) -> Any:
    """Return a pandas column or index as a numpy array, or as `_Zoned` if it holds timestamps with a time zone."""
    zone = getattr(column.dtype, "tz", None)
    return column.to_numpy() if zone is None else _Zoned(column.array.tz_convert(None).to_numpy(), str(zone))


class _Zoned(NamedTuple):
    utc: Any
    tz: str


def findings(old: Description, new: Description, root: str, tolerance: float) -> Iterator[Finding]:
    """Yield the differences between two descriptions, and the parts that cannot be compared, shortest paths first."""
    if CUT in (old[0][0], new[0][0]):
        yield Finding(CUT, root, root)
        return
    queue = deque([(root, old[0][2][0], new[0][2][0])])
    seen = set()
    while queue:
        path, first, second = queue.popleft()
        if type(first) is tuple and type(second) is tuple:
            if (first, second) in seen:
                continue
            seen.add((first, second))
        kind, name, contents = _resolve(old, first)
        other_kind, other_name, other = _resolve(new, second)
        children = []
        if CUT in (kind, other_kind):
            yield Finding(CUT, path, path)
        elif kind == other_kind == OPAQUE or (OPAQUE in (kind, other_kind) and name == other_name):
            yield Finding(OPAQUE, path, f"{path} is a {name}")
        elif (kind, name) != (other_kind, other_name) or kind in ("", TEXT, DECIMAL):
            if (kind, name) != (other_kind, other_name) or not _same_leaf(kind, contents, other, tolerance):
                yield _difference(path, *_contrast(old, first, new, second))
        elif kind == ARRAY:
            yield from _array_findings(contents, other, path, tolerance)
        elif kind == SEQUENCE:
            if len(contents) != len(other):
                yield _difference(f"len({path})", str(len(contents)), str(len(other)))._replace(path=path)
            pairs = enumerate(zip(contents, other))
            children = [(f"{path}[{index}]", a, b) for index, (a, b) in pairs if type(a) is tuple or a != b]
        else:
            for label in [*contents, *(label for label in other if label not in contents)]:
                if label not in other:
                    yield _difference(
                        path + label, "present" if name == "set" else _shown(old, contents[label]), "missing"
                    )
                elif label not in contents:
                    yield _difference(
                        path + label, "missing", "present" if name == "set" else _shown(new, other[label])
                    )
                elif type(contents[label]) is tuple or contents[label] != other[label]:
                    children.append((path + label, contents[label], other[label]))
        queue += children


def summary(description: Description) -> str:
    return _shown(description, description[0][2][0])


def _resolve(description: Description, reference: Any) -> Node:
    return description[reference[0]] if type(reference) is tuple else ("", "", reference)


def _difference(path: str, old: str, new: str) -> Finding:
    return Finding("difference", path, f"{path}: old {old}, new {new}")


def _contrast(old: Description, first: Any, new: Description, second: Any) -> tuple[str, str]:
    """Return a short text for each of two values; long strings are shown from just before their first difference."""
    if type(first) is type(second) and isinstance(first, (str, bytes)) and max(len(first), len(second)) > SHOWN_MAX:
        same = next((index for index, (a, b) in enumerate(zip(first, second)) if a != b), min(len(first), len(second)))
        if same > 20:
            return "…" + _shown(old, first[same - 20 :]), "…" + _shown(new, second[same - 20 :])
    return _shown(old, first), _shown(new, second)


def _shown(description: Description, reference: Any) -> str:
    kind, name, contents = _resolve(description, reference)
    if kind == "":
        text = f"{contents:#x}" if isinstance(contents, int) and contents.bit_length() > 4096 else repr(contents)
    elif kind == SEQUENCE:
        text = f"{name} of {len(contents)}"
    else:
        text = {TEXT: contents, DECIMAL: f"Decimal({contents!r})"}[kind] if kind in (TEXT, DECIMAL) else name
    return text if len(text) <= SHOWN_MAX else text[:SHOWN_MAX] + "…"


def _same_leaf(kind: str, old: Any, new: Any, tolerance: float) -> bool:
    if kind == DECIMAL:
        from decimal import Decimal  # The program has imported it.

        if old == new or Decimal(old) == Decimal(new):
            return True
        return tolerance > 0 and _is_close(float(old), float(new), tolerance)
    if old == new:
        return True
    kinds = {type(old), type(new)}
    return kinds <= {int, float, complex} and kinds != {int} and _is_close(old, new, tolerance)


def _is_close(old: complex, new: complex, tolerance: float) -> bool:
    try:
        if cmath.isnan(old) or cmath.isnan(new):
            return cmath.isnan(old) and cmath.isnan(new)
        return tolerance > 0 and cmath.isclose(old, new, rel_tol=tolerance, abs_tol=tolerance)
    except OverflowError:
        return False


def _array_findings(old: Any, new: Any, path: str, tolerance: float) -> Iterator[Finding]:
    if old == new:
        return
    if old[1] != new[1]:
        yield _difference(f"{path}.shape", str(old[1]), str(new[1]))._replace(path=path)
        return
    import numpy as np  # One of the two functions has imported it.

    first, second = (np.frombuffer(data, dtype) for dtype, _, data in (old, new))
    if old[0] != new[0]:
        yield _difference(f"{path}.dtype", str(first.dtype), str(second.dtype))._replace(path=path)
        return
    kind = first.dtype.kind
    with np.errstate(all="ignore"):
        same = (first == second) | ((first != first) & (second != second))
        if tolerance and kind in "fc":
            limit = tolerance * np.maximum(1.0, np.maximum(abs(first), abs(second)))
            same |= np.isfinite(first) & np.isfinite(second) & (abs(first - second) <= limit)
    differing = np.flatnonzero(~same)
    if differing.size:
        at = differing[0]
        index = ", ".join(str(each) for each in np.unravel_index(at, old[1])) if old[1] else "()"
        shown = [str(each[at]) if kind in "mM" else repr(each[at].item()) for each in (first, second)]
        text = _difference(f"{path}[{index}]", *shown).text
        yield Finding("difference", path, f"{text} ({differing.size:,} of {same.size:,} values differ)")
