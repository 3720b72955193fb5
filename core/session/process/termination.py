"""Lets a task clean up on SIGTERM, as it does on Ctrl-C."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Iterator
from contextlib import contextmanager

from core.model.errors import SessionError


@contextmanager
def cancelled_by_sigterm() -> Iterator[None]:
    """Cancel the current task if SIGTERM arrives during the block, which then raises SessionError."""
    loop = asyncio.get_running_loop()
    task = asyncio.current_task()
    assert task is not None
    loop.add_signal_handler(signal.SIGTERM, task.cancel, signal.SIGTERM)
    try:
        yield
    except asyncio.CancelledError as error:
        if error.args != (signal.SIGTERM,):
            raise
        raise SessionError("stopped by SIGTERM") from None
    finally:
        loop.remove_signal_handler(signal.SIGTERM)
