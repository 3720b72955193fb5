"""Gives every `start` the same global random generators: Python's, NumPy's and, if it is imported, PyTorch's.

They are seeded before a strategy's import. Each `start` begins with the states that the import left, so a seed of the
user's own acts wherever the import sets it.
"""

from __future__ import annotations

import random
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any, Final
from weakref import WeakKeyDictionary

import numpy as np

from core.strategy.user.import_hook import Exemption, around_imports

SEED: Final = 0


@dataclass(frozen=True, slots=True)
class Generators:
    """Saved states of the global generators. The default has none, so restoring it changes nothing."""

    setters: tuple[Callable[[], object], ...] = ()

    @classmethod
    def current(cls) -> Generators:
        setters: list[Callable[[], object]] = [
            partial(random.setstate, random.getstate()),
            partial(np.random.set_state, np.random.get_state(legacy=False)),
        ]
        if torch := _torch():
            setters.append(partial(torch.set_rng_state, torch.get_rng_state()))
            if torch.cuda.is_initialized():
                setters.append(partial(torch.cuda.set_rng_state_all, torch.cuda.get_rng_state_all()))
        return cls(tuple(setters))

    def restore(self) -> None:
        for setter in self.setters:
            setter()


_AFTER_IMPORT: Final[WeakKeyDictionary[type, Generators]] = WeakKeyDictionary()


def note_import(kind: type, generators: Generators) -> None:
    """Record the states after a strategy's import. Importing a module again executes nothing, so the first counts."""
    _AFTER_IMPORT.setdefault(kind, generators)


def generators_of(kind: type) -> Generators | None:
    """Return the states after a strategy's import; None for a class that was passed in, as from a notebook."""
    return _AFTER_IMPORT.get(kind)


@contextmanager
def seeded(states: Generators | None = None, is_own: Exemption | None = None) -> Iterator[None]:
    """Seed the generators for the block, or give them `states`. They get their former states back afterwards.

    A process executes each import only once, so whatever an import draws or seeds is undone, unless it `is_own`.
    """
    during_import = partial(_states_kept, on_new_torch=lambda torch: torch.manual_seed(SEED))
    with generators_kept(), around_imports(during_import, is_own):
        random.seed(SEED)
        np.random.seed(SEED)
        if torch := _torch():
            torch.manual_seed(SEED)
        if states is not None:
            states.restore()
        yield


def generators_kept() -> AbstractContextManager[None]:
    """Return a context after which the generators continue as if nothing had used or seeded them in it."""
    return _states_kept(on_new_torch=lambda torch: torch.seed())


@contextmanager
def _states_kept(*, on_new_torch: Callable[[Any], object]) -> Iterator[None]:
    """Restore the generators after the block. If the block imports PyTorch, pass that module to `on_new_torch`."""
    had_torch = _torch() is not None
    before = Generators.current()
    try:
        yield
    finally:
        if not had_torch and (imported := _torch()):
            on_new_torch(imported)
        before.restore()


def _torch() -> Any:
    """Return PyTorch if it has been imported, or None. Importing it here would cost seconds."""
    module = sys.modules.get("torch")
    return module if hasattr(module, "manual_seed") else None
