"""Files are real. This module releases a virtual process's locks and databases when it ends, as the system would."""

from __future__ import annotations

import contextlib
import fcntl
import os
import sqlite3
from collections.abc import Callable
from functools import partial
from typing import Any

import duckdb
import pytest

from tests.support.virtual.machine import VirtualMachine
from tests.support.virtual.processes import VirtualProcess


def install(machine: VirtualMachine, patch: pytest.MonkeyPatch) -> None:
    real_flock = fcntl.flock
    # Descriptors are reused, so a lock belongs to the process that last locked its descriptor.
    holders: dict[int, VirtualProcess] = {}

    def flock(file: Any, operation: int) -> None:
        real_flock(file, operation)
        descriptor = file if isinstance(file, int) else file.fileno()
        if holders.get(descriptor) is not machine.current:
            holders[descriptor] = machine.current
            machine.current.at_exit(partial(unlock, descriptor, machine.current))

    def unlock(descriptor: int, process: VirtualProcess) -> None:
        if holders[descriptor] is process:
            with contextlib.suppress(OSError):  # The process may have closed the file.
                real_flock(descriptor, fcntl.LOCK_UN)

    def connect(real_connect: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        connection = real_connect(*arguments, **options)
        if machine.current is not machine.test:
            machine.current.at_exit(connection.close)  # This rolls back an open transaction.
        return connection

    patch.setattr(fcntl, "flock", flock)
    patch.setattr(sqlite3, "connect", partial(connect, sqlite3.connect))
    patch.setattr(duckdb, "connect", partial(connect, duckdb.connect))
    # The machine never loses power, so waiting for the disk would only slow the test.
    for name in ("fsync", "fdatasync"):
        patch.setattr(os, name, lambda descriptor: None, raising=False)
    # Most logs stay small, and every replay reads their preallocated space.
    patch.setattr("net.storage.log.ROOM_BYTES", 256 * 1024)
