"""Runs the batch kernel in a child process that is forced to use another vector instruction set."""

from __future__ import annotations

import functools
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.bench.kernel_windows import library_and_queries
from core.runtime.module_command import module_command
from kernels.dtw_batch import library_distances_batch, pack_patterns
from kernels.instruction_sets import InstructionSet


class ForcedProcess:
    """A child process that runs and times the batch kernel with the given instruction set. Call `close` when done."""

    def __init__(self, instructions: InstructionSet) -> None:
        self.name = instructions.name
        self._process = subprocess.Popen(
            module_command("core.bench.kernel_vectors"),
            env=os.environ | instructions.environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            encoding="utf-8",
        )

    def batch(self, steps: int, band: int, queries: int, repeats: int) -> tuple[float, NDArray[np.float32]]:
        """Match each of `queries` windows against 1,000 patterns, `repeats` times.

        Return the seconds taken and the distances [queries, 1000]. Raises OSError if the process has exited.
        """
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(json.dumps([steps, band, queries, repeats]) + "\n")
        self._process.stdin.flush()
        line = self._process.stdout.readline()
        if not line:
            raise OSError(f"the benchmark process with {self.name} ended with code {self._process.wait()}")
        seconds, distances = json.loads(line)
        return seconds, np.array(distances, np.float32)

    def close(self) -> None:
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._process.wait(timeout=30)


@functools.cache
def _every_window(steps: int, band: int, queries: int) -> Callable[[], list[NDArray[Any]]]:
    patterns, windows = library_and_queries(steps, 1_000, queries)
    blocks = pack_patterns(patterns)
    return lambda: [library_distances_batch(windows[i : i + 1], blocks, 1_000, band)[0] for i in range(queries)]


def main() -> None:
    for line in sys.stdin:
        steps, band, queries, repeats = json.loads(line)
        every_window = _every_window(steps, band, queries)
        distances = every_window()
        began = time.thread_time()
        for _ in range(repeats):
            every_window()
        seconds = time.thread_time() - began
        print(json.dumps([seconds, np.stack(distances).tolist()]), flush=True)


if __name__ == "__main__":
    main()
