"""Gives every `start` the same global random generators: Python's, NumPy's and, if it is imported, PyTorch's."""

from __future__ import annotations

import random
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any, Final

import numpy as np

from core.strategy.user.import_hook import around_imports

SEED: Final = 0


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
    with ExitStack() as restore:
        restore.callback(random.setstate, random.getstate())
        restore.callback(np.random.set_state, np.random.get_state(legacy=False))
        if torch := _torch():
            restore.callback(torch.set_rng_state, torch.get_rng_state())
            if torch.cuda.is_initialized():
                restore.callback(torch.cuda.set_rng_state_all, torch.cuda.get_rng_state_all())
        try:
            yield
        finally:
            if not torch and (imported := _torch()):
                on_new_torch(imported)


def _torch() -> Any:
    """Return PyTorch if it has been imported, or None. Importing it here would cost seconds."""
    module = sys.modules.get("torch")
    return module if hasattr(module, "manual_seed") else None
