"""Matches the latest prices against the pattern library with the chosen DTW kernel, without blocking heartbeats."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import NamedTuple, TypeVar

import numpy as np
from numpy.typing import NDArray

from core.model.records import Severity
from core.model.toggles import DtwKernel
from core.session.settings import Settings
from core.strategy.patterns.gpu_search import GpuSearch
from core.strategy.patterns.library import (
    NEIGHBOURS,
    PRUNED_FROM,
    PatternForecast,
    PatternLibrary,
    forecast_from_neighbours,
)
from core.timing.thread_sampling import sampled
from core.timing.tracer import CycleTracer
from kernels.dtw import library_distances_python, library_distances_scalar
from kernels.dtw_batch import library_distances_batch
from kernels.dtw_sliding import SlidingWindows, slide, start_sliding
from kernels.dtw_topk import library_topk, pack_library
from kernels.nearest import nearest
from kernels.readiness import postponed

PYTHON_CHUNK = 50
"""Patterns matched between two turns of the event loop: plain Python DTW must not starve the heartbeats."""
CELLS_AT_ONCE = 40_000_000
"""Maximum DTW matrix cells computed in one go; more would leave the node unresponsive for too long."""
DISTANCES_AT_ONCE = 8_000_000
"""Maximum distances held at once, at 12 bytes each. 500 instruments times a million patterns would take 6 GB."""
GPU_KERNELS = (DtwKernel.BATCH, DtwKernel.TOPK)
"""The kernels whose results the GPU reproduces bit for bit. The others compute in float64."""
Answer = TypeVar("Answer")


class Neighbours(NamedTuple):
    """The windows of one step, [instruments, window steps], and their nearest patterns, [instruments, k], unsorted."""

    library: PatternLibrary
    closes: NDArray[np.float64]
    indices: NDArray[np.int64]
    distances: NDArray[np.float32]
    forecast: PatternForecast


class PatternMatcher:
    """Matches prices against one node's pattern library, reusing the previous step's windows."""

    def __init__(
        self, library: PatternLibrary, settings: Settings, *, instruments: int, event: Callable[[Severity, str], None]
    ) -> None:
        self._library = library
        self._patterns = library.patterns
        self._forward_return = library.forward_return
        self._band_steps = settings.band_steps
        self._neighbours = min(NEIGHBOURS, len(self._patterns))
        self._packed = pack_library(library.patterns, settings.band_steps)
        self._live: SlidingWindows | None = None
        self.latest: Neighbours | None = None
        """What the last forecast was made from."""
        self._kernel = DtwKernel.BATCH
        """The kernel of the latest forecast."""
        self._gpu: GpuSearch | None = None
        if settings.gpu:
            self._gpu = GpuSearch(self._packed, k=self._neighbours, windows=instruments, event=event)

    @property
    def pattern_count(self) -> int:
        return len(self._patterns)

    @property
    def captions(self) -> tuple[str, ...]:
        """Where the patterns are matched, if the setting `gpu` is on."""
        if self._gpu is None:
            return ()
        is_on_gpu = self._gpu.is_on and self._kernel in GPU_KERNELS
        return ("DTW on the GPU" if is_on_gpu else "DTW on the CPU",)

    async def forecast(self, closes: NDArray[np.float64], kernel: DtwKernel, tracer: CycleTracer) -> PatternForecast:
        """Find the patterns most similar to `closes`, [instruments, window steps], and forecast from their returns."""
        live = self._live_windows(closes)
        neighbours = self._neighbours
        if kernel is DtwKernel.AUTO:
            few = len(self._patterns) < PRUNED_FROM * neighbours
            kernel = DtwKernel.BATCH if few else DtwKernel.TOPK
        self._kernel = kernel
        start_ns = time.perf_counter_ns()
        indices, distances = await self._nearest(live, neighbours, kernel)
        tracer.timed("pattern_matching_dtw_single", start_ns, len(live.windows) * len(self._patterns))
        forecast = forecast_from_neighbours(indices, distances, self._forward_return)
        self.latest = Neighbours(self._library, closes, indices=indices, distances=distances, forecast=forecast)
        return forecast

    def _live_windows(self, closes: NDArray[np.float64]) -> SlidingWindows:
        """Return the price windows to match. If `closes` advanced by one step, the previous windows are updated."""
        live = self._live
        if live is not None and live.values[:, 1:].tobytes() == closes[:, :-1].tobytes():
            slide(live, closes[:, -1])
        else:
            live = self._live = start_sliding(closes, self._band_steps)
        return live

    async def _nearest(
        self, live: SlidingWindows, k: int, kernel: DtwKernel
    ) -> tuple[NDArray[np.int64], NDArray[np.float32]]:
        """Return the k patterns nearest to each window, in any order, and their distances."""
        windows, band, patterns = live.windows, live.band, self._patterns
        if kernel is DtwKernel.PYTHON:
            return nearest(await self._distances_python(windows), k)
        if self._gpu and kernel in GPU_KERNELS and (found := await self._gpu.nearest(windows)):
            return found

        def match(at: slice) -> tuple[NDArray[np.int64], NDArray[np.float32]]:
            if kernel is DtwKernel.TOPK:
                return library_topk(windows[at], self._packed, k, band, live.hulls[at])
            if kernel is DtwKernel.BATCH:
                return nearest(library_distances_batch(windows[at], self._packed.blocks, len(patterns), band), k)
            return nearest(_scalar_distances(windows[at], patterns, band), k)

        parts = await self._in_parts(match, len(windows))
        if len(parts) == 1:
            return parts[0]
        indices, distances = zip(*parts, strict=True)
        return np.concatenate(indices), np.concatenate(distances)

    async def _in_parts(self, match: Callable[[slice], Answer], windows: int) -> list[Answer]:
        """Call `match` on slices of the windows, so that heartbeats continue in between.

        If a single window takes long (many patterns, or kernels that are not compiled), all slices run in a thread, and
        slicing only saves memory.
        """
        length, band, patterns = self._patterns.shape[1], self._band_steps, len(self._patterns)
        cells = patterns * length * min(length, 2 * band + 1)
        if cells > CELLS_AT_ONCE or postponed():
            at_once = max(1, DISTANCES_AT_ONCE // patterns)
            every = [slice(first, first + at_once) for first in range(0, windows, at_once)]

            def match_every() -> list[Answer]:
                return [match(part) for part in every]

            return await asyncio.to_thread(sampled(match_every))
        at_once = CELLS_AT_ONCE // cells
        parts = [match(slice(at_once))]
        for first in range(at_once, windows, at_once):
            for _ in range(2):  # one loop iteration reads the sockets, the next handles the messages
                await asyncio.sleep(0)
            parts.append(match(slice(first, first + at_once)))
        return parts

    async def _distances_python(self, windows: NDArray[np.float32]) -> NDArray[np.float32]:
        rows = []
        for window in windows:
            parts = []
            for start in range(0, len(self._patterns), PYTHON_CHUNK):
                patterns = self._patterns[start : start + PYTHON_CHUNK]
                parts.append(library_distances_python(window, patterns, self._band_steps))
                await asyncio.sleep(0)
            rows.append(np.concatenate(parts))
        return np.stack(rows)


def _scalar_distances(windows: NDArray[np.float32], patterns: NDArray[np.float32], band: int) -> NDArray[np.float32]:
    return np.stack([library_distances_scalar(window, patterns, band) for window in windows])
