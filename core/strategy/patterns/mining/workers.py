"""Runs tasks of mining, sweeps and backtests in local processes or on a Dask cluster; lost tasks are run again."""

from __future__ import annotations

import importlib
import multiprocessing
import signal
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, as_completed
from concurrent.futures.process import BrokenProcessPool
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final, Protocol

import numpy as np
from numpy.typing import NDArray

from core.model.text.masking import mask_text
from core.strategy.patterns.mining.partitions import closes_of
from kernels.dtw import z_normalise
from kernels.dtw_batch import library_distances_batch, pack_patterns
from kernels.dtw_topk import library_topk, pack_library
from net.extras import install_command

# The parts of mining that run in workers are pure functions of their arguments and the recording. A worker reads the
# recording itself (see `partitions.py`), so a task carries only row numbers and the current medoids. A task
# gives bit-identical results in any process, so the library does not depend on the workers.

Numbers = NDArray[np.int32] | NDArray[np.int64]


@dataclass(frozen=True, slots=True)
class Candidates:
    """The price windows of a recording that are candidates for patterns.
    Each instrument has one window ending at each row in `range(first_end, stop_end, stride)`."""

    source: str
    window: int
    first_end: int
    stop_end: int
    stride: int
    instruments: int
    digest: str = ""
    """Digest of the recording (`core.strategy.patterns.mining.partitions.closes_of`)."""
    reading: str = ""

    @property
    def per_instrument(self) -> int:
        return max(0, -(-(self.stop_end - self.first_end) // self.stride))

    def __len__(self) -> int:
        return self.instruments * self.per_instrument

    def place(self, numbers: NDArray[np.int64]) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
        """Return the instrument and end row of each candidate. Candidates are numbered by instrument, then by time."""
        instrument, step = np.divmod(numbers, self.per_instrument)
        return instrument, self.first_end + step * self.stride

    def windows(self, numbers: NDArray[np.int64]) -> NDArray[np.float32]:
        """Return the z-normalised windows of the candidates `numbers`, float32[n, window]."""
        instrument, end = self.place(numbers)
        closes = closes_of(self.source, self.digest, self.reading)
        return z_normalise(closes[instrument[:, None], end[:, None] + np.arange(1 - self.window, 1)])

    def returns(self, numbers: NDArray[np.int64], horizon: int) -> NDArray[np.float64]:
        """Return the simple return over the `horizon` steps after each candidate, float64[n]."""
        instrument, end = self.place(numbers)
        closes = closes_of(self.source, self.digest, self.reading)
        return np.asarray(closes[instrument, end + horizon] / closes[instrument, end] - 1.0)


@dataclass(frozen=True, slots=True, eq=False)
class Assign:
    """A task that finds the nearest medoid of each candidate in [first, stop); ties go to the lower index."""

    candidates: Candidates
    first: int
    stop: int
    medoids: NDArray[np.float32]
    band: int

    def run(self) -> NDArray[np.int32]:
        windows = self.candidates.windows(np.arange(self.first, self.stop))
        library = pack_library(self.medoids, self.band)
        return library_topk(windows, library, 1, self.band)[0][:, 0].astype(np.int32)


@dataclass(frozen=True, slots=True, eq=False)
class Centre:
    """A task that finds each cluster's medoid: the member with the smallest sum of distances to the others.

    `members` holds the candidate numbers of each cluster, none empty. The result is int64[clusters].
    """

    candidates: Candidates
    members: tuple[NDArray[np.int64], ...]
    band: int

    def run(self) -> NDArray[np.int64]:
        return np.array([self._medoid(numbers) for numbers in self.members], np.int64)

    def _medoid(self, numbers: NDArray[np.int64]) -> int:
        windows = self.candidates.windows(numbers)
        distances = library_distances_batch(windows, pack_patterns(windows), len(windows), self.band)
        return int(numbers[distances.sum(axis=1, dtype=np.float64).argmin()])


Task = Assign | Centre


def run_task(task: Task) -> Numbers:
    return task.run()


LOSSES_MAX: Final = 3
"""How often the process pool may break before the run fails, so that a task that kills workers is not retried
forever."""

IN_FLIGHT_MIN: Final = 16

TASKS_A_THREAD: Final = 3
"""Tasks submitted per Dask worker thread: one runs while the others wait at the worker."""


class WorkersError(RuntimeError):
    """The workers cannot be reached, or keep dying. The message says what to do."""


class Workers(Protocol):
    def results(self, tasks: Sequence[Task]) -> Iterator[tuple[int, Numbers]]:
        """Run the tasks, and yield each one's index and result in order of completion."""

    def close(self) -> None: ...


class LocalProcesses:
    """Runs tasks in `count` local processes, or in this process if `count` is 1.

    The processes are spawned, not forked, so that they inherit no locks.
    """

    def __init__(self, count: int) -> None:
        self._count = count
        self._losses = 0
        self._pool = self._start() if count > 1 else None

    def _start(self) -> ProcessPoolExecutor:
        # Ctrl+C must end a worker at once: after a KeyboardInterrupt it would go on to the next queued task.
        context = multiprocessing.get_context("spawn")
        return ProcessPoolExecutor(self._count, context, signal.signal, (signal.SIGINT, signal.SIG_DFL))

    def results(self, tasks: Sequence[Any]) -> Iterator[tuple[int, Any]]:
        if self._pool is None:
            for number, task in enumerate(tasks):
                yield number, run_task(task)
            return
        left = dict(enumerate(tasks))
        while left:
            try:
                futures = {self._pool.submit(run_task, task): number for number, task in left.items()}
                for future in as_completed(futures):
                    result = future.result()
                    del left[futures[future]]
                    yield futures[future], result
            except BrokenProcessPool as error:
                # A worker was killed; run the unfinished tasks again.
                self._losses += 1
                self._pool.shutdown(wait=False, cancel_futures=True)
                if self._losses > LOSSES_MAX:
                    raise WorkersError(
                        f"mining workers died {self._losses} times; memory may have run out: try fewer --processes"
                    ) from error
                self._pool = self._start()

    def close(self) -> None:
        if self._pool is not None:
            self._pool.shutdown(cancel_futures=True)


class DaskCluster:
    """Runs tasks on the workers of the Dask scheduler at `address` (tcp://host:port); they need tradetui installed.

    Each task is passed to `run`. If a worker is lost, another one repeats its tasks.
    """

    def __init__(self, address: str, patience_s: float = 10.0, run: Callable[[Any], Any] = run_task) -> None:
        self._run = run
        try:
            self._dask: Any = importlib.import_module("distributed")
        except ImportError as error:
            raise WorkersError(f"--scheduler needs Dask: {install_command('mining')}") from error
        try:
            self._client: Any = self._dask.Client(address, timeout=patience_s, set_as_default=False)
        except (OSError, ValueError) as error:  # ValueError: Dask cannot parse the address
            raise WorkersError(mask_text(f"no Dask scheduler answers at {address}: {error}", address)) from None

    def results(self, tasks: Sequence[Any]) -> Iterator[tuple[int, Any]]:
        """Yield each task's index and result. Tasks are submitted a few at a time, as each holds all the medoids."""
        futures: dict[Any, int] = {}

        def submit(number: int, task: Any) -> Any:
            future = self._client.submit(self._run, task, pure=False)
            futures[future] = number
            return future

        waiting = iter(enumerate(tasks))
        together = max(IN_FLIGHT_MIN, TASKS_A_THREAD * sum(self._client.nthreads().values()))
        under_way = self._dask.as_completed(
            [submit(number, task) for number, task in islice(waiting, together)], loop=self._client.loop
        )
        for future in under_way:
            for number, task in islice(waiting, 1):
                under_way.add(submit(number, task))
            yield futures.pop(future), future.result()

    def shared(self, make: Callable[..., object], *arguments: object) -> object:
        """Return a handle for `make(*arguments)`. In a task that is a list, each worker replaces it by its one copy."""
        return self._client.submit(make, *arguments, pure=False)

    def close(self) -> None:
        self._client.close()
