"""Gives each trial of a search new strategy classes, so that no trial sees what another has cached or changed."""

from __future__ import annotations

import gc
import io
import pickle
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import filterfalse
from types import ModuleType
from typing import Final

import psutil

from core.own_packages import NAMES
from core.session.project.importing import project_modules
from core.session.project.ownership import own_search_path
from core.session.settings import ConfigError
from core.session.strategy_source import StrategySource
from core.strategy.api import Strategy
from core.strategy.load import MODULE_PREFIX, load_strategy

_MEMORY_GROWTH_MAX: Final = 1.25
"""Discarded classes are reference cycles. They are collected whenever the process has grown by this factor."""


def pickled_with_modules(kind: type[Strategy]) -> bytes:
    """Pickle a notebook's class with the present state of the user's modules that it uses. Raises ConfigError."""
    import cloudpickle  # Only a notebook needs it.

    from core.strategy.repeat.pickling import pickled_class

    with ExitStack() as registered:
        for name in _own_modules(sys.modules) - cloudpickle.list_registry_pickle_by_value():
            cloudpickle.register_pickle_by_value(sys.modules[name])
            registered.callback(cloudpickle.unregister_pickle_by_value, sys.modules[name])
        try:
            return pickled_class(kind)
        except Exception as error:  # Pickling runs the user's code.
            raise _not_copied(error) from None


def _unpickled(pickled: bytes) -> type[Strategy]:
    try:
        kind: type[Strategy] = pickle.loads(pickled)
    except Exception as error:
        raise _not_copied(error) from None
    return kind


def _not_copied(error: Exception) -> ConfigError:
    return ConfigError(
        f"--grid needs a copy of the strategy's class for each combination, but cannot make one ({error}); create that"
        " object in start(), or pass the strategy's file"
    )


class FreshClasses:
    """Loads strategies from their sources, or one from `pickled`, as if this process had never run the user's code."""

    def __init__(self, sources: Sequence[StrategySource], pickled: bytes) -> None:
        self._sources = sources
        self._pickled = pickled
        self._packages = {source.module.partition(".")[0] for source in sources}
        self._libraries: set[str] = set()
        """The modules that are known not to be the user's."""
        self._process = psutil.Process()
        self._collected_bytes = self._process.memory_info().rss

    @contextmanager
    def loaded(self) -> Iterator[list[type[Strategy]]]:
        """Provide the classes. The block imports the user's modules again, and the earlier ones return after it.

        Raises ConfigError and StrategyError.
        """
        earlier = self._take_modules()
        try:
            yield [_unpickled(self._pickled)] if self._pickled else list(map(load_strategy, self._sources))
        finally:
            for module in self._take_modules().values():
                _flush_files(module)
            sys.modules.update(earlier)
            if self._process.memory_info().rss > _MEMORY_GROWTH_MAX * self._collected_bytes:
                gc.collect()
                self._collected_bytes = self._process.memory_info().rss

    def _take_modules(self) -> dict[str, ModuleType]:
        """Remove the user's modules from `sys.modules`, and return them."""
        unknown = set(filterfalse(self._libraries.__contains__, list(sys.modules)))
        own = _own_modules(unknown, self._packages)
        self._libraries |= unknown - own
        return {name: sys.modules.pop(name) for name in own}


def _own_modules(names: Iterable[str], packages: Iterable[str] = ()) -> set[str]:
    """Return the user's Python modules among `names`, including those of the installed `packages`."""
    files = {name: str(getattr(sys.modules[name], "__dict__", {}).get("__file__")) for name in list(names)}
    if not files:
        return set()
    folders = own_search_path()
    own = files.keys() & project_modules().keys()
    for name, file in files.items():
        package = name.partition(".")[0]
        folder = file.rpartition(f"/{name.replace('.', '/')}")[0]
        is_own = folder in folders or package in packages or name.startswith(MODULE_PREFIX)
        if is_own and file.endswith(".py") and package not in NAMES:
            own.add(name)
    return own


def _flush_files(module: ModuleType) -> None:
    """Flush the files among a module's globals, whose buffers the garbage collector can lose."""
    for value in list(vars(module).values()):
        if isinstance(value, io.IOBase):
            with suppress(ValueError):  # The file is closed.
                value.flush()
