"""Compiles every kernel, or loads it from the cache, before it is needed.

`python -m kernels.warm` does so in a separate process and prints a line for each kernel, such as `3 of 8: dtw_batch
1.93 s`; compiling in a thread of the monitor would freeze its screen. Until then numpy computes (`kernels.readiness`).
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import Final, NamedTuple

import numpy as np

from kernels import (
    cache,
    dtw,
    dtw_batch,
    dtw_sliding,
    dtw_topk,
    indicator_table,
    loss_tail,
    monte_carlo,
    nearest,
    risk,
    timeline,
)
from kernels.step import declare, market, weighing  # noqa: F401 (importing declares their kernels)


class Kernel(NamedTuple):
    """A kernel's name, and a function that compiles it by calling it with the argument types used in production."""

    name: str
    warm: Callable[[], object]


_WINDOW: Final = np.linspace(-1.0, 1.0, 32, dtype=np.float32)
_SHORT: Final = np.zeros((2, 8), np.float32)
_ROWS: Final = np.stack([_WINDOW, _WINDOW[::-1]])
_TIMES: Final = np.arange(2, dtype=np.int64)

KERNELS: Final[tuple[Kernel, ...]] = (
    # ordered by how much a trading cycle gains from each
    Kernel("dtw_batch", lambda: dtw_batch.library_distances_batch(_ROWS, dtw_batch.pack_patterns(_ROWS), 2, 1)),
    Kernel("timeline", lambda: timeline.span_times(_TIMES, _TIMES + 1, _TIMES, _TIMES)),
    Kernel("indicators", lambda: indicator_table.start_indicators(np.ones((1, 64)))),
    Kernel("market", lambda: declare.compile_group("market")),
    Kernel("weighing", lambda: declare.compile_group("weighing")),
    Kernel("risk", lambda: risk.portfolio_var_es(np.zeros((2, 1)), np.ones(1), 0.95)),
    Kernel("nearest", lambda: (nearest.nearest(_SHORT, 1), nearest.VectorStore(1, 8).most_similar(_SHORT, 1, 1))),
    Kernel("dtw_topk", lambda: dtw_topk.library_topk(_ROWS, dtw_topk.pack_library(_ROWS, 1), 1, 1)),
    Kernel("dtw_topk_short", lambda: dtw_topk.library_topk(_SHORT, dtw_topk.pack_library(_SHORT, 1), 1, 1)),
    Kernel("dtw_sliding", lambda: dtw_sliding.slide(dtw_sliding.start_sliding(np.ones((2, 8)), 1), np.ones(2))),
    Kernel("dtw_scalar", lambda: dtw.library_distances_scalar(_WINDOW, _ROWS, 1)),
)

_ASSETS: Final = (np.zeros(2), np.eye(2), np.ones(2))

ON_DEMAND: Final[tuple[Kernel, ...]] = (
    Kernel("monte_carlo", lambda: loss_tail.loss_tail(monte_carlo.monte_carlo_losses(*_ASSETS, 8, 1, degrees=3), 0.9)),
    Kernel("sobol", lambda: monte_carlo.monte_carlo_losses(*_ASSETS, 8, 1, degrees=3, sobol=True)),
)
"""Kernels that trading does not use. `tradetui risk`, `mine` and the benchmarks compile them on demand."""


def compile_all(report: Callable[[str, int, int], None], kernels: tuple[Kernel, ...] = KERNELS) -> dict[str, float]:
    """Compile or load each of `kernels` and return the seconds that each took.

    report(name, done, total) is called after each one. Stale cache directories are removed first. Only one process
    compiles at a time, so that the others can load its results. Raises OSError if the cache cannot be written.
    """
    cache.remove_stale()
    seconds = {}
    with cache.one_compiler():
        for done, kernel in enumerate(kernels, start=1):
            started = time.perf_counter()
            kernel.warm()
            seconds[kernel.name] = time.perf_counter() - started
            cache.mark_compiled(kernel.name)
            report(kernel.name, done, len(kernels))
        cache.mark_repaired()
    return seconds


def main() -> None:
    started = time.perf_counter()

    def print_line(name: str, done: int, total: int) -> None:
        nonlocal started
        now = time.perf_counter()
        sys.stdout.write(f"{done} of {total}: {name} {now - started:.2f} s\n")
        sys.stdout.flush()
        started = now

    compile_all(print_line)


if __name__ == "__main__":
    main()
