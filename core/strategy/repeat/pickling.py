"""Pickles a strategy class with its code and the globals that it uses, because a child cannot import a notebook."""

from __future__ import annotations

import functools
import io
import sys
from collections.abc import Callable
from operator import attrgetter
from types import FunctionType, SimpleNamespace
from typing import Any, Final

import cloudpickle

from core.strategy.user.variables import names_in

_CACHED_FUNCTION: Final = type(functools.cache(len))


def pickled_class(kind: type) -> bytes:
    """Return a pickle from which each load makes a fresh class with empty caches, as a restarted node has."""
    file = io.BytesIO()
    _Pickler(file).dump(kind)
    return file.getvalue()


def named_globals(kind: type, namespace: dict[str, Any]) -> set[str]:
    """Return every name that is used by the functions of `namespace` that the class's pickle would hold."""
    pickler = _Pickler(SimpleNamespace(write=id))
    pickler.dump(kind)
    return {name for each in pickler.functions if each.__globals__ is namespace for name in names_in(each.__code__)}


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    def __init__(self, file: object) -> None:
        super().__init__(file)
        self.functions: list[FunctionType] = []
        """The functions that have been pickled."""

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, FunctionType):
            self.functions.append(value)
        if type(value) is _CACHED_FUNCTION and not _is_importable(value):
            return _cached, (value.__wrapped__, value.cache_parameters())
        if type(value) is functools.cached_property:  # Before Python 3.12, it holds a lock.
            return functools.cached_property, (value.func,), {"attrname": value.attrname}
        reduced = super().reducer_override(value)
        if isinstance(value, type) and isinstance(reduced, tuple) and len(reduced) > 2:
            # With its random id, cloudpickle would return one class for all loads, with the state that it has gained.
            make, (*arguments, _id, extra), *rest = reduced
            return make, (*arguments, None, extra), *rest
        return reduced


def _cached(function: Callable[..., Any], parameters: dict[str, Any]) -> Any:
    return functools.lru_cache(**parameters)(function)


def _is_importable(function: Any) -> bool:
    try:
        found = attrgetter(function.__qualname__)(sys.modules[function.__module__])
    except (AttributeError, KeyError):
        return False
    return found is function and function.__module__ != "__main__"
