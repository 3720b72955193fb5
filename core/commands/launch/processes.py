"""Entry point of a local swarm: `python -m core.commands.launch.processes DIRECTORY [--owned]` runs its supervisor, and
the processes that are forked from it. Start it with `core.commands.launch.key_pipe.supervisor_options`.
"""

from __future__ import annotations

import contextlib
import functools
import gc
import os
import signal
import sys
from pathlib import Path
from typing import NoReturn

from core.commands.launch import supervisor
from core.commands.launch.forking import Forking, can_fork
from core.commands.launch.heap_gaps import fill_heap_gaps
from core.commands.launch.key_pipe import PIPE_VARIABLE, read_keys
from core.commands.launch.process import run_and_exit
from core.exchanges.connectors.live_venue import take_leave_away
from core.model.text.plain_text import write_plain_errors
from core.session.process.kernel_compiling import KernelSwitch, all_compiled
from core.session.process.process_care import end_at_once, release_free_memory, tune_garbage_collection
from core.session.store import Session


def run(packed_market: bytes = b"") -> NoReturn:
    """Run the supervisor. Forked processes also continue here, and run their node, gateway, venue or recorder.

    For `packed_market`, see `core.commands.launch.market_handover`.
    """
    write_plain_errors()
    directory = Path(sys.argv[1])
    key_pipe = int(os.environ.pop(PIPE_VARIABLE))
    begun = _begin(packed_market) if can_fork() else None
    gc.enable()
    if isinstance(begun, str):
        os.close(key_pipe)
        run_and_exit(begun, directory)
    else:
        os.environ.update(read_keys(key_pipe))  # only now, so that no forked process has a copy
        supervisor.main(directory, owned="--owned" in sys.argv[2:], forking=begun)
    end_at_once()


@functools.cache
def preload() -> None:
    """Import the code and load the kernels that forked processes run, once. This needs no session."""
    if not can_fork():
        return
    from cryptography.hazmat.backends import default_backend

    import core.exchanges.local.process
    import core.node.node
    import core.observe.recorder.notify.last_word
    import core.observe.recorder.process
    import core.orders.gateway.process
    import core.strategy.model_process.member  # noqa: F401
    from net.identity import prepare_openssl
    from net.transport.fast_path import connection_type

    connection_type()  # imports the class that each member would otherwise import for its first link
    default_backend()  # likewise, for its first handshake
    prepare_openssl()
    if all_compiled():
        KernelSwitch()


def _load_market(session: Session, packed_market: bytes) -> None:
    """Load the market for the forked processes. SIGTERM is deferred meanwhile, so that temporary files are removed."""
    from core.commands.launch.market_handover import unpack_market
    from core.session.store.market import share_market

    stops: list[int] = []
    previous = signal.signal(signal.SIGTERM, lambda number, _: stops.append(number))
    with contextlib.suppress(Exception):  # each process then tries for itself, and reports the error
        share_market(session, unpack_market(packed_market, session))
    signal.signal(signal.SIGTERM, previous)
    if stops:
        take_leave_away(session)
        signal.raise_signal(signal.SIGTERM)


def _begin(packed_market: bytes) -> Forking | str | None:
    """Load what the processes share, then call `Forking.begin`.

    A forked node may run the `atexit` handlers that exist by now, so the supervisor must register its own only later.
    """
    preload()
    _load_market(Session(Path(sys.argv[1])), packed_market)
    tune_garbage_collection(collect=False)  # a collection would write to the pages that all share
    release_free_memory()
    fill_heap_gaps()
    return Forking.begin()


if __name__ == "__main__":
    gc.disable()
    run()
