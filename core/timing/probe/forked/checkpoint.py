"""Saves the state that a call can change, and restores it in place, so that the call can be repeated for timing.

Nothing is deep-copied. The checkpoint walks from the arguments and from the globals that the user's functions name, and
saves the direct contents of each mutable object. Locks, sockets and other native objects are skipped. Only timing
depends on this: equality is judged on first calls in separate processes.
"""

from __future__ import annotations

import contextlib
import functools
import gc
import os
import random
import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from operator import is_
from types import CellType, CodeType, FunctionType, MethodType, ModuleType
from typing import Any, NamedTuple

from .values import PRIMITIVES, is_resource, library_class, slots_of

OBJECTS_MAX = 50_000
ARRAYS_MAX_BYTES = 256 << 20

_LRU_CACHE = type(functools.lru_cache(len))
_NOT_THE_USERS = (os.path.dirname(os.__file__) + os.sep, os.path.dirname(os.path.dirname(__file__)) + os.sep, "<frozen")
_ABSENT = object()


class _Saved(NamedTuple):
    is_unchanged: Callable[[], bool]
    restore: Callable[[], object]


class Checkpoint:
    """A snapshot of the state reachable from `roots` (breadth-first), and of the global random generators."""

    def __init__(self, roots: Iterable[Any]) -> None:
        self.functions: list[FunctionType] = []
        """The user's functions that were reached."""
        self._saved: list[_Saved] = []
        self._changed: dict[int, _Saved] = {}
        self._array_bytes = 0
        self._namespaces: set[int] = set()
        self._roots = list(roots)
        self._array = library_class("numpy", "ndarray")
        self._tables = library_class("pandas", "DataFrame", "Series")
        self._generators = library_class("numpy.random", "Generator", "RandomState")
        self._save_state(random.getstate, random.setstate)
        if self._generators:
            self._save_state(sys.modules["numpy.random"].get_state, sys.modules["numpy.random"].set_state, _same_state)
        seen: dict[int, Any] = {}
        queue = deque(self._roots)
        while queue and len(seen) < OBJECTS_MAX:
            each = queue.popleft()
            if type(each) not in PRIMITIVES and id(each) not in seen:
                seen[id(each)] = each
                with contextlib.suppress(Exception):
                    children = list(self._save(each))
                    if not PRIMITIVES.issuperset(map(type, children)):
                        queue.extend(children[:OBJECTS_MAX])

    def restore(self) -> set[int]:
        """Restore every saved object that has changed, and return the indices of those objects."""
        changed = {index for index, saved in enumerate(self._saved) if not saved.is_unchanged()}
        self._changed.update((index, self._saved[index]) for index in changed)
        self.restore_again()
        return changed

    def restore_again(self) -> None:
        """Restore only the objects that an earlier `restore` found changed. This is fast and keeps CPU caches warm."""
        for saved in self._changed.values():
            saved.restore()

    def _save(self, value: Any) -> Iterator[Any]:
        """Save the direct contents of `value`, and yield the objects to continue with."""
        kind: Any = type(value)
        if kind is FunctionType:
            yield from self._save_function(value)
        elif kind is MethodType:
            yield from (value.__func__, value.__self__)
        elif kind in (staticmethod, classmethod, property, functools.partial, functools.cached_property):
            yield from gc.get_referents(value)
        elif kind is _LRU_CACHE:
            self._save_lru_cache(value)
            yield value.__wrapped__
        elif kind is CellType:
            yield from self._save_attributes(value, ["cell_contents"])
        elif issubclass(kind, ModuleType):
            if _is_users(vars(value).get("__file__")):
                self._save_namespace(vars(value))
                yield from (member for name, member in vars(value).items() if not name.startswith("__"))
        elif issubclass(kind, type):
            if _is_users_class(value):
                yield from self._save_class(value)
        elif issubclass(kind, self._array):
            self._save_array(value)
        elif issubclass(kind, self._tables):
            self._save_table(value)
        elif issubclass(kind, self._generators):
            bits = getattr(value, "bit_generator", None)
            if bits is None:
                self._save_state(value.get_state, value.set_state, _same_state)
            else:
                self._save_state(lambda: bits.state, functools.partial(setattr, bits, "state"), _same_state)
        elif issubclass(kind, random.Random):
            self._save_state(value.getstate, value.setstate)
        elif _is_users_class(kind) or not (callable(value) or is_resource(kind)):
            # A library's callable may be a compiler's dispatcher, which must keep what it has compiled.
            yield from self._save_object(value)

    def _save_object(self, value: Any) -> Iterator[Any]:
        kind: Any = type(value)
        if issubclass(kind, dict):
            yield from self._save_dict(value)
        elif issubclass(kind, (list, deque, set)):
            items = list(value)
            self._add(lambda: _identical(value, items), lambda: _refill(value, items))
            yield from items
        elif issubclass(kind, (tuple, frozenset)):
            yield from value
        elif issubclass(kind, (bytearray, *library_class("array", "array"))):
            self._save_state(lambda: value[:], functools.partial(value.__setitem__, slice(None)))
        if kind.__module__ != "builtins":
            yield from self._save_attributes(value, slots_of(kind))
            with contextlib.suppress(AttributeError):
                yield from self._save_dict(object.__getattribute__(value, "__dict__"))
            yield kind

    def _save_function(self, function: FunctionType) -> Iterator[Any]:
        if _is_users(function.__code__.co_filename) or any(function is root for root in self._roots):
            self.functions.append(function)
            namespace = function.__globals__
            self._save_namespace(namespace)
            yield from (namespace[name] for name in names_in(function.__code__) if name in namespace)
            yield from (function.__defaults__, function.__kwdefaults__, function.__dict__)
            yield from function.__closure__ or ()
        elif "__wrapped__" in function.__dict__:
            # A library's decorator, which may keep a cache in its closure.
            yield from (function.__dict__, *(function.__closure__ or ()))

    def _save_namespace(self, namespace: dict[str, Any]) -> None:
        if id(namespace) not in self._namespaces:
            self._namespaces.add(id(namespace))
            self._save_dict(namespace)

    def _save_dict(self, mapping: dict[Any, Any]) -> list[Any]:
        keys, values = list(mapping), list(mapping.values())

        def restore() -> None:
            # Keep the keys if possible: new keys would undo the interpreter's specialisation of the code.
            for key in list(mapping)[len(keys) :]:
                del mapping[key]
            if not _identical(mapping, keys):
                mapping.clear()
            for key, value in zip(keys, values):
                if mapping.get(key, _ABSENT) is not value:
                    mapping[key] = value

        self._add(lambda: _identical(mapping, keys) and _identical(mapping.values(), values), restore)
        return values

    def _save_class(self, kind: type) -> Iterator[Any]:
        members = dict(vars(kind))

        def restore() -> None:
            for name in vars(kind).keys() - members.keys():
                delattr(kind, name)
            for name, member in members.items():
                if vars(kind).get(name, _ABSENT) is not member:
                    setattr(kind, name, member)

        self._add(lambda: _identical(vars(kind).values(), members.values()), restore)
        yield from (*members.values(), *kind.__bases__)

    def _save_attributes(self, owner: Any, names: Iterable[str]) -> Iterator[Any]:
        def read(name: str) -> Any:
            try:
                return object.__getattribute__(owner, name)
            except (AttributeError, ValueError):
                return _ABSENT

        def write(name: str, value: Any) -> None:
            if value is not _ABSENT:
                object.__setattr__(owner, name, value)
            elif read(name) is not _ABSENT:
                object.__delattr__(owner, name)

        for name in names:
            self._save_state(functools.partial(read, name), functools.partial(write, name), is_)
            yield read(name)

    def _save_lru_cache(self, function: Any) -> None:
        """Save the keys of an `lru_cache`, so that a restore removes only the entries added later.

        Clearing the whole cache would turn the real call's hits into misses.
        """
        tables = [each for each in gc.get_referents(function) if type(each) is dict and each is not function.__dict__]
        table = tables[-1]
        if len(table) == function.cache_info().currsize:
            keys = set(table)
            self._add(lambda: table.keys() <= keys, lambda: [table.pop(key) for key in table.keys() - keys])

    def _save_array(self, array: Any) -> None:
        if array.flags.writeable and self._affords(array.nbytes):
            saved = array.copy()
            self._add(lambda: array.tobytes() == saved.tobytes(), lambda: array.__setitem__(..., saved))

    def _save_table(self, table: Any) -> None:
        if self._affords(8 * table.size):
            saved = table.copy(deep=True)
            self._add(lambda: table.equals(saved), lambda: table.__init__(saved.copy(deep=True)))

    def _save_state(
        self, read: Callable[[], Any], write: Callable[[Any], object], same: Callable[[Any, Any], bool] | None = None
    ) -> None:
        state = read()
        self._add(lambda: same(read(), state) if same else read() == state, lambda: write(state))

    def _affords(self, size_bytes: int) -> bool:
        if self._array_bytes + size_bytes > ARRAYS_MAX_BYTES:
            return False
        self._array_bytes += size_bytes
        return True

    def _add(self, is_unchanged: Callable[[], bool], restore: Callable[[], object]) -> None:
        self._saved.append(_Saved(is_unchanged, restore))


def _identical(items: Any, saved: Any) -> bool:
    return len(items) == len(saved) and all(map(is_, items, saved))


def _refill(container: Any, items: list[Any]) -> None:
    container.clear()
    (container.update if isinstance(container, set) else container.extend)(items)


def _same_state(first: Any, second: Any) -> bool:
    """Return whether two numpy generator states, which hold arrays in tuples or dictionaries, are equal."""
    if isinstance(first, dict):
        return all(_same_state(first[key], second[key]) for key in first)
    if isinstance(first, tuple):
        return all(map(_same_state, first, second))
    return bool(first.tobytes() == second.tobytes() if hasattr(first, "tobytes") else first == second)


def names_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from names_in(constant)


def _is_users(file: str | None) -> bool:
    """Return whether `file` is the user's own code, not that of an installed package, of Python or of the probe."""
    if file is None or file.startswith(_NOT_THE_USERS) or "-packages" + os.sep in file:
        return False
    return not any(file.startswith(f"{folder}{os.sep}") and _holds_packages(folder) for folder in sys.path if folder)


@functools.cache
def _holds_packages(folder: str) -> bool:
    """Return whether packages are installed in `folder`, as `pip install --target` does."""
    with contextlib.suppress(OSError):
        return any(name.endswith(".dist-info") for name in os.listdir(folder))
    return False


def _is_users_class(kind: type) -> bool:
    if kind.__module__ not in sys.modules or kind.__module__ == "__main__":
        return True
    return _is_users(getattr(sys.modules[kind.__module__], "__file__", None))
