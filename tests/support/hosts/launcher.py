"""The fork server from which the hosts' `tradetui` processes start.

Imports take most of the CPU time of a short run, so they happen once, as under the product's own supervisor.
"""

from __future__ import annotations

import ctypes
import importlib
import os
import select
import socket
import sys
import time
from pathlib import Path

CLONE_NEWUTS = 0x04000000
CLONE_NEWNET = 0x40000000
PRELOADED = (
    "tui.cli.commands",
    "core.commands.launch.process",
    "core.observe.client.client",
    "core.observe.recorder.process",
    "core.orders.gateway.process",
    "core.exchanges.connectors.binance.connector",
    "core.node.node",
    "core.exchanges.local.process",
)


def preload() -> None:
    """Prepare the fork server."""
    from core.session.process.kernel_compiling import KernelSwitch, all_compiled
    from core.session.process.process_care import tune_garbage_collection

    # Under libfaketime 0.9.10, the system call behind `time.sleep` fails with EINVAL.
    time.sleep = lambda seconds: select.select([], [], [], seconds)
    for module in PRELOADED:
        importlib.import_module(module)
    if all_compiled():
        KernelSwitch()
    tune_garbage_collection()


def run_tradetui(host: str, environment: dict[str, str], arguments: list[str], streams: list[Path]) -> None:
    """Become `tradetui ARGUMENTS` on `host`. `streams` are the files of standard input, output and error."""
    from tui.entry import main

    libc = ctypes.CDLL(None, use_errno=True)
    with open(f"/run/netns/{host}", "rb") as namespace:
        if libc.setns(namespace.fileno(), CLONE_NEWNET) or libc.unshare(CLONE_NEWUTS):
            raise OSError(ctypes.get_errno(), f"cannot enter the namespace of {host}")
    socket.sethostname(host)
    os.environ.update(environment)
    os.chdir(environment["HOME"])
    for number, path in enumerate(streams):
        os.dup2(os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT if number else os.O_RDONLY, 0o600), number)
    sys.stdin = os.fdopen(0, encoding="utf-8")
    sys.argv = ["tradetui", *arguments]
    main()


if os.environ.pop("TESTS_FORK_SERVER", ""):
    preload()
