"""The entry point of a model process. Its arguments are two descriptors: the node's socket, and the stop pipe."""

from __future__ import annotations

import atexit
import contextlib
import faulthandler
import gc
import os
import signal
import socket
import sys
import threading
import time
from pathlib import Path
from types import FrameType
from typing import Any, Final

from core.model.text.plain_text import write_plain_errors
from core.strategy.guarded import COMPILERS
from core.strategy.model_process.link import INTERRUPT_SIGNAL, PROBE_SIGNAL
from core.strategy.model_process.messages import HEADER, Activity, Response, decode, encode
from core.strategy.model_process.server import Interrupt, ModelServer, Shutdown
from core.strategy.user.process_exit import limited_exit, note_user_code
from core.timing.probe.agent.stacks import stack_from

UNWIND_MAX_S: Final = 2.0
"""Time that the main thread gets to leave the strategy at a stop. It is below the node's `STOP_MAX_S`."""
_SIGNAL_AGAIN_S: Final = 0.1
NICENESS: Final = 10
"""On a busy core, a node then gets about nine times as much time as a thread of a fit."""
OOM_SCORE: Final = 1_000
"""Linux's highest `oom_score_adj`: without free memory it kills this process, and not a node or the gateway."""


class _Channel:
    """The blocking end of the socket pair."""

    def __init__(self, descriptor: int) -> None:
        self._socket = socket.socket(fileno=descriptor)
        self._socket.set_inheritable(False)
        self._file = self._socket.makefile("rb")

    def receive(self) -> Any:
        parts = []
        is_last = False
        while not is_last:
            length, is_last = HEADER.unpack(self._read(HEADER.size))
            parts.append(self._read(length))
        return decode(parts)

    def _read(self, length: int) -> bytes:
        data = self._file.read(length)
        if len(data) < length:
            raise Shutdown
        return data

    def send(self, message: Response | Activity) -> None:
        for piece in encode(message):
            self._socket.sendall(piece)

    def close(self) -> None:
        # Closing the file would need its lock, which a forked process may have inherited in the locked state.
        if (descriptor := self._socket.detach()) >= 0:
            os.close(descriptor)


class _Stopper:
    """Ends the main thread's work on SIGTERM, or when the node closes the stop pipe."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self.is_exiting = False
        self._has_unwound = False
        signal.signal(signal.SIGTERM, self._unwind)
        threading.Thread(target=self._watch, name="stop pipe", daemon=True).start()

    def _unwind(self, number: int, frame: FrameType | None) -> None:
        if not self.is_exiting:
            self._has_unwound = True
            raise Shutdown

    def _watch(self) -> None:
        os.read(self._descriptor, 1)
        until_s = time.monotonic() + UNWIND_MAX_S
        while time.monotonic() < until_s:
            # A signal that comes just before a blocking call does not interrupt it, so it is sent until it is handled.
            if not (self.is_exiting or self._has_unwound):
                signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)
            threading.Event().wait(_SIGNAL_AGAIN_S)
        if not self.is_exiting:
            # The main thread is in compiled code, where no signal handler runs. One exit handler flushes open files.
            print("the strategy cannot be interrupted, so its exit handlers run beside it", file=sys.stderr)
            atexit._run_exitfuncs()
            os._exit(0)


def _is_in(modules: str | tuple[str, ...], frame: FrameType | None) -> bool:
    return any(str(each.f_globals.get("__name__")).startswith(modules) for each in stack_from(frame))


def _handle_signals(server: ModelServer, channel: _Channel) -> None:
    def probe(_: int, frame: FrameType | None) -> None:
        if server.is_interruptible:
            channel.send(Activity(_is_in(COMPILERS, frame)))

    def interrupt(_: int, frame: FrameType | None) -> None:
        # A module with compiled parts cannot be imported again after an interruption.
        if server.is_interruptible and not _is_in("importlib._bootstrap", frame):
            raise Interrupt

    signal.signal(PROBE_SIGNAL, probe)
    signal.signal(INTERRUPT_SIGNAL, interrupt)


def _lower_priority() -> None:
    # On Linux each thread has its own priority, and the imports have started some.
    threads = [int(each.name) for each in Path("/proc/self/task").glob("*")] or [0]
    niceness = os.getpriority(os.PRIO_PROCESS, 0) + NICENESS
    for thread in threads:
        with contextlib.suppress(OSError):
            os.setpriority(os.PRIO_PROCESS, thread, niceness)
    with contextlib.suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text(str(OOM_SCORE), encoding="ascii")


def _serve(channel: _Channel) -> None:
    load = channel.receive()
    server = ModelServer(load)
    loaded = server.handle(load)
    _handle_signals(server, channel)  # The handlers also keep the model alive for the user's exit handlers.
    _lower_priority()  # Only now, because the node's start waits for the import.
    gc.freeze()  # The collection before each fit then skips the imported libraries.
    channel.send(loaded)
    while True:
        channel.send(server.handle(channel.receive()))


def main() -> None:
    socket_descriptor, stop_descriptor = map(int, sys.argv[1:])
    del sys.argv[1:]
    write_plain_errors()
    faulthandler.enable(2)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # This process group is in the background of any terminal.
    channel = _Channel(socket_descriptor)
    # A forked worker must not hide this process's death from the node, and its pool ends it with SIGTERM.
    os.register_at_fork(after_in_child=channel.close)
    os.register_at_fork(after_in_child=lambda: signal.signal(signal.SIGTERM, signal.SIG_DFL))
    note_user_code()
    with limited_exit(), contextlib.suppress(Shutdown, ConnectionError):
        stopper = _Stopper(stop_descriptor)
        try:
            _serve(channel)
        except Shutdown as interruption:
            # Keep the interrupted frames until all exit handlers have run. Their objects can be half changed, and a
            # LightGBM booster then crashes the process when it is freed.
            atexit.register(id, interruption)
        finally:
            stopper.is_exiting = True


if __name__ == "__main__":
    main()
