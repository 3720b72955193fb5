"""Passes the venue's keys to the supervisor, and on to each gateway, through pipes.

A forked process has a copy of its parent's memory, including the environment with which the parent started. So the
supervisor starts without the keys, and reads them only after it has forked the helper that forks the members. That
helper passes a gateway's pipe on unread. `core.commands.launch.early_supervisor` imports this module, so it must import
little.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
from collections.abc import Iterator, Mapping
from typing import Any, Final

from core.session.process.module_command import environment_of, keys_of

PIPE_VARIABLE: Final = "_TRADETUI_KEY_PIPE"
"""The environment variable that gives a supervisor the file descriptor of its pipe."""


@contextlib.contextmanager
def key_pipe(keys: Mapping[str, str]) -> Iterator[int]:
    """Yield the read end of a pipe that holds the environment variables `keys`. Raises OSError."""
    content = json.dumps(keys).encode()
    read_end, write_end = os.pipe()
    try:
        with open(write_end, "wb", buffering=0) as pipe:
            os.set_blocking(write_end, False)  # Nobody reads yet, so a full pipe would block for ever.
            if pipe.write(content) != len(content):
                raise OSError(errno.E2BIG, f"the venue's keys are too long; check {', '.join(keys)}")
        yield read_end
    finally:
        os.close(read_end)


def read_keys(read_end: int) -> dict[str, str]:
    """Return the environment variables in a `key_pipe`, and close the pipe."""
    with open(read_end, "rb") as pipe:
        keys: dict[str, str] = json.load(pipe)
    return keys


@contextlib.contextmanager
def supervisor_options() -> Iterator[dict[str, Any]]:
    """Yield the arguments of `subprocess.Popen` that give a supervisor its environment, and the keys in a pipe."""
    with key_pipe(keys_of("gateway")) as read_end:
        yield {"env": environment_of("supervisor") | {PIPE_VARIABLE: str(read_end)}, "pass_fds": [read_end]}
