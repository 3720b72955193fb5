"""Searches the pattern library on the GPU while that works, and only if it is faster than the CPU."""

from __future__ import annotations

import asyncio
import timeit
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

import numpy as np
from numpy.typing import NDArray

from core.model.records import Severity
from core.session.process.gpu import CPU_INSTEAD, GpuError, gpu_errors, open_gpu
from core.timing.thread_sampling import sampled
from kernels.dtw_topk import PackedLibrary, library_topk
from kernels.nearest import Found
from kernels.readiness import postponed

if TYPE_CHECKING:
    from kernels.gpu.dtw import DeviceLibrary

PAIRS_MIN: Final = 100_000
"""Fewest instruments times patterns for which a node opens the GPU. Opening it takes seconds, so it needs real work."""
TRIAL_WINDOWS: Final = 8
TRIALS: Final = 3


class GpuSearch:
    """Holds one node's library on the GPU. An event gives the reason whenever the CPU has to search instead."""

    def __init__(self, library: PackedLibrary, *, k: int, windows: int, event: Callable[[Severity, str], None]) -> None:
        """Upload the library and compile the kernels now, so that no cycle waits for that."""
        self._event = event
        self._device: DeviceLibrary | None = None
        pairs = windows * len(library.patterns)
        if pairs < PAIRS_MIN:
            self._use_cpu(
                Severity.INFO, f"the GPU is used from {PAIRS_MIN:,} instruments times patterns, not {pairs:,}"
            )
            return
        try:
            name = open_gpu()
            with gpu_errors():
                from kernels.gpu.dtw import DeviceLibrary

                device = DeviceLibrary(library.patterns, library.band, k=k, windows=windows)
                is_faster = _is_faster(device, library, k=k, windows=windows)
        except GpuError as error:
            self._use_cpu(Severity.WARNING, str(error))
            return
        if is_faster:
            self._device = device
            event(Severity.INFO, f"patterns are matched on the GPU, {name}")
        else:
            self._use_cpu(Severity.INFO, f"{name} was slower in a trial")

    @property
    def is_on(self) -> bool:
        return self._device is not None

    async def nearest(self, windows: NDArray[np.float32]) -> Found | None:
        """Return the result of `library_topk`, or None if the CPU must compute it. Heartbeats continue meanwhile."""
        if self._device is None:
            return None
        try:
            with gpu_errors():
                return await asyncio.to_thread(sampled(partial(self._device.nearest, windows)))
        except GpuError as error:
            self._use_cpu(Severity.WARNING, str(error))
            return None

    def _use_cpu(self, severity: Severity, reason: str) -> None:
        self._device = None
        self._event(severity, CPU_INSTEAD + reason)


def _is_faster(device: DeviceLibrary, library: PackedLibrary, *, k: int, windows: int) -> bool:
    """Return whether the GPU beats the pruned search on a few of the library's own patterns."""
    count = min(windows, TRIAL_WINDOWS)
    trial = library.patterns[np.linspace(0, len(library.patterns) - 1, count, dtype=np.int64)]
    gpu_s = _fastest_s(lambda: device.nearest(trial))
    if postponed():
        return True  # The CPU's kernels are not compiled yet, and numpy would take minutes.
    return gpu_s < _fastest_s(lambda: library_topk(trial, library, k, library.band))


def _fastest_s(search: Callable[[], Found]) -> float:
    return min(timeit.repeat(search, number=1, repeat=TRIALS))
