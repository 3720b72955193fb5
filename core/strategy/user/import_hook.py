"""Runs code before and after each module that a strategy imports for the first time."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from importlib.machinery import ModuleSpec, SourceFileLoader
from types import ModuleType
from typing import TypeAlias

Around: TypeAlias = Callable[[], AbstractContextManager[object]]
Exemption: TypeAlias = Callable[[ModuleSpec], bool]


@contextmanager
def around_imports(around: Around, is_exempt: Exemption | None = None) -> Iterator[None]:
    """Within the block, execute each Python module that this thread imports inside the context `around()`.

    The modules that such a module imports in turn share its context. A module that `is_exempt` gets none.
    """
    finder = _Finder(around, is_exempt)
    sys.meta_path.insert(0, finder)
    try:
        yield
    finally:
        finder.is_watching = False
        with suppress(ValueError):  # the strategy has replaced the list
            sys.meta_path.remove(finder)


class _Finder:
    """Lets the other finders find a module, and wraps the one call of its loader."""

    def __init__(self, around: Around, is_exempt: Exemption | None) -> None:
        self._around = around
        self._is_exempt = is_exempt
        self._thread = threading.get_ident()
        self.is_watching = True

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if not self.is_watching or threading.get_ident() != self._thread:
            return None
        with self._paused():
            specs = (each.find_spec(name, path, target) for each in sys.meta_path if hasattr(each, "find_spec"))
            spec = next(filter(None, specs), None)
        if spec is None or (self._is_exempt is not None and self._is_exempt(spec)):
            return spec
        if isinstance(spec.loader, SourceFileLoader):  # other loaders may serve many modules
            self._wrap(spec.loader)
        return spec

    def _wrap(self, loader: SourceFileLoader) -> None:
        execute = loader.exec_module

        def exec_module(module: ModuleType) -> None:
            vars(loader).pop("exec_module", None)
            if not self.is_watching:
                execute(module)
                return
            with self._paused(), self._around():
                execute(module)

        vars(loader)["exec_module"] = exec_module

    @contextmanager
    def _paused(self) -> Iterator[None]:
        self.is_watching = False
        try:
            yield
        finally:
            self.is_watching = True
