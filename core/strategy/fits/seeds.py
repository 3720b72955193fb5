"""Gives every `start` the same global random generators: Python's, NumPy's and, if it is imported, PyTorch's."""

from __future__ import annotations

import inspect
import random
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from typing import Any, Final

import numpy as np

from core.strategy.api import Strategy
from core.strategy.load import MODULE_PREFIX
from core.strategy.user.import_hook import around_imports

SEED: Final = 0
_OWN_SEED: Final = re.compile(r"\b(\w+_)?seed(_\w+)?\(")


def generators_of(kind: type[Strategy]) -> Callable[[], AbstractContextManager[None]]:
    """Return the context for each `start` of a strategy that is not fitted. Call this right after its import.

    A strategy that seeds the global generators itself keeps its seed, also for `signals`. Replacing that seed would
    change its orders.
    """
    modules = (sys.modules.get(each.__module__) for each in kind.__mro__)
    file = next((each for each in modules if each is not None and each.__name__.startswith(MODULE_PREFIX)), None)
    source = ""
    with suppress(OSError, SyntaxError, TypeError):
        source = inspect.getsource(kind.start)  # A notebook has no other source.
    with suppress(OSError, TypeError, KeyError):
        source += inspect.getsource(file or sys.modules[kind.__module__])
    if not _OWN_SEED.search(source):
        return seeded
    if file is None:
        return nullcontext
    # A process may start many instances after one import, and each must begin as the first did.
    return partial(_restored, vars(file).setdefault("__generator_states__", _current_states()))


@contextmanager
def _restored(setters: list[Callable[[], object]]) -> Iterator[None]:
    for restore in setters:
        restore()
    yield


def _current_states() -> list[Callable[[], object]]:
    """Return functions that give the generators their current states."""
    setters: list[Callable[[], object]] = [
        partial(random.setstate, random.getstate()),
        partial(np.random.set_state, np.random.get_state(legacy=False)),
    ]
    if torch := _torch():
        setters.append(partial(torch.set_rng_state, torch.get_rng_state()))
        if torch.cuda.is_initialized():
            setters.append(partial(torch.cuda.set_rng_state_all, torch.cuda.get_rng_state_all()))
    return setters


@contextmanager
def seeded() -> Iterator[None]:
    """Seed the generators for the block, and give them their former states afterwards."""
    # Only a process's first `start` executes its imports, so whatever they draw or seed must not affect it.
    during_import = partial(_states_kept, on_new_torch=lambda torch: torch.manual_seed(SEED))
    with _states_kept(on_new_torch=lambda torch: torch.seed()), around_imports(during_import):
        random.seed(SEED)
        np.random.seed(SEED)
        if torch := _torch():
            torch.manual_seed(SEED)
        yield


@contextmanager
def _states_kept(*, on_new_torch: Callable[[Any], object]) -> Iterator[None]:
    """Restore the generators after the block. If the block imports PyTorch, pass that module to `on_new_torch`."""
    had_torch = _torch() is not None
    setters = _current_states()
    try:
        yield
    finally:
        if not had_torch and (imported := _torch()):
            on_new_torch(imported)
        for restore in setters:
            restore()


def _torch() -> Any:
    """Return PyTorch if it has been imported, or None. Importing it here would cost seconds."""
    module = sys.modules.get("torch")
    return module if hasattr(module, "manual_seed") else None
