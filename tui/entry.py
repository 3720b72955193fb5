"""The command `tradetui`: does what is urgent before it imports the rest. Ctrl-C ends it without a traceback."""

from __future__ import annotations

import atexit
import contextlib
import gc
import os
import sys
from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from core.commands.launch.loading.phase import loading
from core.commands.usage.overview import COMMANDS, overview
from core.session.process.interrupts import ended_by_interrupt, set_last_words

_STARTING_SWARMS: Final = ("monitor", "tour", "run")
_INTERRUPTED_EARLY: Final = (
    "interrupted before a swarm was started; if the bot was stopped, no swarm manages its positions"
)
_OPENING_MONITORS: Final = ("monitor", "tour", "attach")
_EXITING_AT_ONCE: Final = (*_OPENING_MONITORS, "run", "stop")
"""These commands skip Python's shutdown. They run the user's code only in other processes."""
_FINISHING_LOADING: Final = (*_OPENING_MONITORS, "backtest", "flatten")
"""These commands call `finish_loading`."""
_RUNNING_STRATEGIES: Final = ("backtest", "node")
"""These commands run the user's strategy in their own process."""
_YOUNG_OBJECTS_MAX: Final = 50_000
"""With the default of 700, garbage collection takes a seventh of the time of our imports."""


def _replace_closed_streams() -> None:
    """Treat `>&-` like `>/dev/null`. Otherwise the stream is None, and the next opened file gets its descriptor."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            descriptor = os.open(os.devnull, os.O_RDWR)  # the lowest free descriptor, which is the stream's own
            os.set_inheritable(descriptor, True)
            setattr(sys, name, os.fdopen(descriptor, mode, encoding="utf-8", closefd=False))


def _restart_with_hash_seed(words: list[str]) -> None:
    """Start this process again if its hash seed is random. Python reads the seed only when it starts."""
    from core.session.process.module_command import with_hash_seed

    environment = with_hash_seed(os.environ)
    # A program that has set `sys.argv` itself must not run twice, and a debugger would lose its connection.
    is_whole_process = sys.orig_argv[-len(words) :] == words and {"bdb", "pydevd"}.isdisjoint(sys.modules)
    if is_whole_process and environment != dict(os.environ):
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], environment)


def _halt_first() -> None:
    """Halt the gateways for `tradetui kill` before the rest of the program loads. Garbage collection and BLAS threads
    are turned off for this, because they would make it about a sixth slower."""
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    gc.disable()
    from core.commands.hosts.first_halt import halt_gateways

    halt_gateways(sys.argv[2:])
    gc.enable()


def _launch_supervisor(command: str, words: list[str]) -> None:
    """Start the supervisor that this command is likely to need. A wrong guess costs only processor time."""
    from core.commands.launch import early_supervisor
    from core.session.process.module_command import saved_threads

    os.environ.update(saved_threads(os.environ))
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # its idle threads spin, on the core that the supervisor needs
    parts = [part for word in words for part in (word.split("=", 1) if word.startswith("--") else [word])]
    session = dict(pairwise(parts)).get("--session")
    if command != "monitor" or session or "--watch" in words or not early_supervisor.may_be_running():
        early_supervisor.launch(session, owned=command == "run")
        atexit.register(early_supervisor.discard)


@contextlib.contextmanager
def _showing_status(is_wanted: bool) -> Iterator[None]:
    """Show a line on the terminal while the block runs, and then erase it."""
    text = b"loading tradetui" if is_wanted and os.isatty(2) else b""
    if text:
        os.write(2, text)
    yield
    if text:
        os.write(2, b"\r" + b" " * len(text) + b"\r")


def _exit_at_once(codes: list[int]) -> None:
    """Exit without Python's final freeing of all objects, which takes 0.3 s. This `atexit` handler is registered before
    our others, so that it runs after them."""
    with contextlib.suppress(OSError, ValueError, AttributeError):  # Python then reports the stream's failure
        for stream in filter(None, (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__)):
            stream.flush()
        if codes:
            os._exit(codes[0])


def _run(command: str, words: list[str]) -> None:
    """Import the rest of the program, and run the command."""
    only_prints = bool({"-h", "--help", "--version"}.intersection(words))
    # A flag's value can be mistaken for the command, and another command would never call `finish_loading`.
    is_certain = words[:1] == [command] or len(COMMANDS.intersection(words)) <= 1
    if command in _RUNNING_STRATEGIES and is_certain and not only_prints:
        _restart_with_hash_seed(words)
    if command in (*_STARTING_SWARMS, "start", "attach") and is_certain and not only_prints:
        set_last_words(_INTERRUPTED_EARLY)
    gc.set_threshold(_YOUNG_OBJECTS_MAX)
    with contextlib.ExitStack() as stack:
        with ended_by_interrupt():
            if words[:1] == ["kill"]:
                _halt_first()
            elif command in _STARTING_SWARMS and not only_prints:
                _launch_supervisor(command, words)
            elif words[:1] == ["flatten"]:
                os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # Its idle threads would spin during the imports.
            elif command == "node":
                from core.strategy.user.process_exit import limited_exit

                stack.enter_context(limited_exit())
            with _showing_status(command in _OPENING_MONITORS):
                if command in _FINISHING_LOADING and is_certain and not only_prints:
                    stack.enter_context(loading(command))
                from tui.cli.commands import main as run_command
        run_command()


def main() -> None:
    if sys.platform == "win32":  # The imports that follow need `fcntl` and `termios`.
        sys.exit("tradetui does not run on Windows: install WSL 2 with `wsl --install`, and install tradetui there.")
    _replace_closed_streams()
    words = sys.argv[1:]
    if words in (["--help"], ["-h"], ["help"]):
        with contextlib.suppress(OSError, ValueError, AttributeError):  # the full command reports a failed write
            sys.stdout.write(overview())
            sys.stdout.flush()
            return
    command = next((word for word in words if word in COMMANDS), "monitor")
    codes: list[int] = []
    if command in _EXITING_AT_ONCE:
        atexit.register(_exit_at_once, codes)
    try:
        _run(command, words)
    except KeyboardInterrupt:
        sys.exit(130)
    except SystemExit as ended:
        if isinstance(ended.code, int):
            codes.append(ended.code)
        raise


if __name__ == "__main__":
    main()
