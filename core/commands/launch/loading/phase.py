"""The phase in which a command imports its code: garbage collection is off, and dataclasses come from a cache.

`tui.entry` begins the phase. The command ends it with `finish_loading`, before it starts its real work.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
from collections.abc import Iterator

_phase: contextlib.ExitStack | None = None


@contextlib.contextmanager
def loading(command: str) -> Iterator[None]:
    """Begin the phase. It lasts until `finish_loading` is called, or else until the block ends."""
    global _phase
    try:
        with contextlib.ExitStack() as _phase:
            gc.disable()
            _phase.callback(gc.enable)
            with contextlib.suppress(OSError):  # No folder is writable, which the command reports itself.
                # Imported late, because it delays the early supervisor and the commands that have no such phase.
                from core.commands.launch.loading.dataclass_cache import cached_dataclasses

                _phase.enter_context(cached_dataclasses(command))
            yield
    finally:
        _phase = None


def finish_loading() -> None:
    """End the phase, and exempt what it has loaded from garbage collection. Do nothing outside the phase."""
    global _phase
    if _phase is None:
        return
    gc.freeze()
    atexit.register(gc.unfreeze)  # Otherwise duckdb reports its frozen objects as leaked.
    _phase.close()
    _phase = None
