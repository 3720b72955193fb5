"""Runs the tasks of a search on this machine's cores, or on a Dask cluster.

A trial has its process to itself, because the modules and the random generators belong to the process. Workers are
started as commands: `multiprocessing` would run the user's script again, and a Dask worker may not use it.
"""

from __future__ import annotations

import os
import pickle
import subprocess
import sys
import threading
import weakref
from collections import deque
from collections.abc import Generator, Iterator, Sequence
from contextlib import suppress
from multiprocessing.connection import Connection, Pipe
from queue import SimpleQueue
from typing import Any, Final

import psutil

from core.commands.backtest.search.trials import Task, Trial, Trials
from core.model.cores import usable_cores, usable_memory_bytes
from core.model.market.errors import MarketDataError
from core.session.process.module_command import module_command, with_hash_seed
from core.session.settings import ConfigError
from core.strategy.patterns.mining.workers import LOSSES_MAX, DaskCluster, WorkersError
from core.strategy.user.stopwatch import Stopwatch

START_S: Final = 2.0
"""Roughly how long a worker takes to start and to load the kernels."""
WORK_MIN_S: Final = 3 * START_S
"""By default, a worker is started for each such amount of remaining work."""
_POLL_S: Final = 0.1


class _Worker:
    """A process that runs one task at a time, and exits when its connection is closed."""

    def __init__(self, trials: bytes) -> None:
        self._connection, theirs = Pipe()
        with theirs:
            self.process = subprocess.Popen(
                module_command(__name__, str(theirs.fileno())),
                stdin=subprocess.DEVNULL,
                pass_fds=(theirs.fileno(),),
                start_new_session=True,  # Ctrl+C reaches only the search, which ends its workers.
                env=with_hash_seed(os.environ),
            )
        self._greeting = [(list(map(str, sys.path)), trials)]

    def run(self, task: Task) -> list[Trial]:
        """Raises what the task raises, and EOFError or ConnectionError if the process has died."""
        if self._greeting:
            self._connection.send(self._greeting.pop())
        self._connection.send(task)
        result: list[Trial] | Exception = self._connection.recv()
        if isinstance(result, Exception):
            raise result
        return result

    def close(self) -> None:
        self._connection.close()
        self.process.wait()


class _Pool:
    """Gives each thread's task to an idle worker, or to a new one. A pickled copy starts without workers."""

    def __init__(self, trials: bytes) -> None:
        self._trials = trials
        self.workers: list[_Worker] = []
        self._idle: deque[_Worker] = deque()
        self._is_killed = False
        # A Dask worker drops the pool when its search has ended, also if the client was killed.
        self.close = weakref.finalize(self, _close, self.workers)

    def __reduce__(self) -> tuple[Any, ...]:
        return _Pool, (self._trials,)

    def run(self, task: Task) -> list[Trial]:
        """Run a task, again if its worker dies. Raises WorkersError."""
        for _ in range(LOSSES_MAX):
            try:
                worker = self._idle.pop()
            except IndexError:
                worker = _Worker(self._trials)
                self.workers.append(worker)
            if self._is_killed:
                break
            with suppress(EOFError, ConnectionError):
                result = worker.run(task)
                self._idle.append(worker)
                return result
        raise WorkersError(f"{LOSSES_MAX} workers died in one task; memory may have run out: try fewer --processes")

    def kill(self) -> None:
        self._is_killed = True
        for worker in self.workers:
            worker.process.kill()


def _close(workers: list[_Worker]) -> None:
    for worker in workers:
        worker.close()


class _Backlog:
    """The tasks that no thread has taken yet, and the results that have not been yielded."""

    def __init__(self, tasks: Sequence[Task]) -> None:
        self.waiting = deque(enumerate(tasks))
        self.results: SimpleQueue[tuple[int, list[Trial]] | Exception] = SimpleQueue()
        self.is_taken = threading.Event()
        self.begun_here = 1
        """The number of tasks that the search's own process has begun."""
        self._watch = Stopwatch()

    def take(self) -> Iterator[tuple[int, Task]]:
        with suppress(IndexError):
            while True:
                yield self.waiting.popleft()
        self.is_taken.set()

    def remaining_s(self) -> float:
        """Return how long the search's own process would need for the waiting tasks; 0 while it is too early to say."""
        elapsed_s = self._watch.elapsed_s()
        return 0.0 if elapsed_s < START_S else elapsed_s / self.begun_here * len(self.waiting)

    def next_result(self) -> tuple[int, list[Trial]]:
        result = self.results.get()
        if isinstance(result, Exception):
            raise result
        return result


class LocalWorkers:
    """Runs tasks in this process and `count - 1` others. Without a count, others join if the work repays them."""

    def __init__(self, trials: Trials, count: int | None) -> None:
        self._trials = trials
        self._count = count or processes_that_fit()
        self._work_min_s = 0.0 if count else WORK_MIN_S
        self._pool = _Pool(pickle.dumps(trials) if self._count > 1 else b"")

    def results(self, tasks: Sequence[Task]) -> Generator[tuple[int, list[Trial]]]:
        """Yield each task's index and result, in order of completion."""
        backlog = _Backlog(tasks)
        ranks = range(1, min(self._count, len(tasks)))
        threads = [threading.Thread(target=self._feed_worker, args=(backlog, rank), daemon=True) for rank in ranks]
        for thread in threads:
            thread.start()
        missing = len(tasks)
        try:
            for number, task in backlog.take():
                backlog.results.put((number, self._trials.run(task)))
                backlog.begun_here += 1
                while not backlog.results.empty():
                    missing -= 1
                    yield backlog.next_result()
            for _ in range(missing):
                yield backlog.next_result()
        except BaseException:
            backlog.waiting.clear()
            backlog.is_taken.set()
            self._pool.kill()
            raise
        finally:
            for thread in threads:
                thread.join()

    def _feed_worker(self, backlog: _Backlog, rank: int) -> None:
        while rank > len(self._pool.workers) and backlog.remaining_s() < rank * self._work_min_s:
            if backlog.is_taken.wait(_POLL_S):
                return
        try:
            for number, task in backlog.take():
                backlog.results.put((number, self._pool.run(task)))
        except Exception as error:
            backlog.results.put(error)

    def close(self) -> None:
        self._pool.close()


class DaskWorkers:
    """Runs tasks on a Dask cluster, with one process for each of its threads. Raises WorkersError."""

    def __init__(self, trials: Trials, scheduler: str) -> None:
        self._cluster = DaskCluster(scheduler, run=_run_in_pool)
        self._pool = self._cluster.shared(_Pool, pickle.dumps(trials))

    def results(self, tasks: Sequence[Task]) -> Generator[tuple[int, list[Trial]]]:
        """Yield each task's index and result, in order of completion."""
        yield from self._cluster.results([[self._pool, task] for task in tasks])

    def close(self) -> None:
        self._cluster.close()


def _run_in_pool(arguments: tuple[_Pool, Task]) -> list[Trial]:
    pool, task = arguments
    return pool.run(task)


def processes_that_fit() -> int:
    """Return how many processes to use: one per core, or fewer if memory cannot hold a copy of the data for each."""
    own_bytes = int(psutil.Process().memory_info().rss)
    free_bytes = min(int(psutil.virtual_memory().available), usable_memory_bytes() - own_bytes)
    return max(1, min(usable_cores(), free_bytes // own_bytes))


def _serve(connection: Connection) -> None:
    search_path, pickled = connection.recv()
    sys.path += [each for each in search_path if each not in sys.path]
    trials: Trials = pickle.loads(pickled)
    while True:
        task = connection.recv()
        try:
            connection.send(trials.run(task))
        except (ConfigError, MarketDataError) as error:
            connection.send(error)


if __name__ == "__main__":
    with suppress(EOFError, ConnectionError):
        _serve(Connection(int(sys.argv.pop())))
