"""A Dask cluster for tests: a scheduler and workers as processes on loopback, nothing left behind."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.released.ports import free_port

WITHOUT_DIAGNOSTICS = {
    "DASK_DISTRIBUTED__WORKER__PROFILE__ENABLED": "False",
    "DASK_DISTRIBUTED__ADMIN__TICK__INTERVAL": "1s",
    "DASK_DISTRIBUTED__ADMIN__SYSTEM_MONITOR__INTERVAL": "10s",
}
"""Dask's profiler and monitors feed its dashboard, and use CPU time even while a cluster waits."""


@contextmanager
def dask_cluster(
    folder: Path, prelude: str = "", environments: Sequence[dict[str, str]] = ({}, {}), threads: int = 1
) -> Iterator[tuple[str, list[subprocess.Popen[bytes]]]]:
    """The scheduler's address, and a worker for each of `environments`, which runs `prelude` first."""
    port = free_port()
    address = f"tcp://127.0.0.1:{port}"
    common = {"cwd": folder, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    dask = [sys.executable, "-m", "distributed.cli.dask_scheduler", "--host", "127.0.0.1", "--port", str(port)]
    scheduler = subprocess.Popen([*dask, "--no-dashboard"], env=os.environ | WITHOUT_DIAGNOSTICS, **common)  # type: ignore[call-overload]
    main = f"import distributed.cli.dask_worker as worker\n{prelude}\nworker.main()"
    # without a nanny: a killed worker stays dead
    worker = [
        sys.executable,
        "-c",
        main,
        address,
        f"--nthreads={threads}",
        "--nworkers",
        "1",
        "--no-nanny",
        "--no-dashboard",
    ]
    workers = [
        subprocess.Popen(
            [*worker, "--host", "127.0.0.1", "--memory-limit", "0"],
            env=os.environ | WITHOUT_DIAGNOSTICS | environment,
            **common,  # type: ignore[call-overload]
        )
        for environment in environments
    ]
    try:
        _await_listening(scheduler, port)
        yield address, workers
    finally:
        for process in (*workers, scheduler):
            process.kill()
            process.wait()


def _await_listening(scheduler: subprocess.Popen[bytes], port: int) -> None:
    """Wait until the scheduler has started. On a busy machine, that takes longer than the product waits for one."""
    while True:
        assert scheduler.poll() is None, "the Dask scheduler ended while it was starting"
        try:
            socket.create_connection(("127.0.0.1", port)).close()
        except ConnectionRefusedError:
            time.sleep(0.1)
        else:
            return
