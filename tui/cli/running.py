"""Creates and runs the monitor's app, for a swarm, a profiled program or a replay. Import it late: it loads Textual."""

from __future__ import annotations

import asyncio
import os
import select
import signal
from collections.abc import Coroutine
from enum import Enum, auto
from typing import Any, Final

from rich.console import Console

from core.commands.launch.loading.phase import finish_loading
from core.observe.analysis.conclusion import conclude
from core.observe.client.order_checks import UNKNOWN_CHECKS, order_checks
from core.observe.client.source import CycleSource
from core.observe.report.results.conclusion import conclusion_text
from core.session.process.consoles import print_error
from core.session.store import sessions_root
from tui.app import FRAME_S, MonitorApp
from tui.messages import Noted
from tui.textual_mends import leave_terminal

REPORTS_POLL_S = 0.2
TERMINAL_CHECK_INTERVAL_S: Final = 0.5
_STDIN: Final = 0
_STDOUT: Final = 1
_STDERR: Final = 2


class Ending(Enum):
    """How a monitor ended."""

    STOP = auto()
    """The user chose to stop the swarm or program."""
    LEAVE = auto()
    """The user chose to leave it running."""
    CLOSED = auto()
    """A signal, or the loss of the terminal or web page, closed the monitor. The user made no choice."""


class MonitorCrashError(RuntimeError):
    """The monitor ended with an exception, whose traceback Textual has already printed."""


def new_app(source: CycleSource, **options: Any) -> MonitorApp:
    """Create a monitor with the user's theme. `options` are further arguments of `MonitorApp`."""
    # GNU screen passes on the outer terminal's COLORTERM, but version 4 reads 24-bit colours as other attributes.
    if "STY" in os.environ:
        os.environ.pop("COLORTERM", None)
    return MonitorApp(source, tick_s=FRAME_S, theme_file=sessions_root().parent / "theme", **options)


async def run_app(app: MonitorApp, *background: Coroutine[Any, Any, object]) -> Ending:
    """Run the monitor, with the `background` coroutines until it exits. Raises MonitorCrashError."""
    finish_loading()
    tasks = [asyncio.create_task(each) for each in (*background, _close_when_terminal_is_gone(app))]
    for number in (signal.SIGHUP, signal.SIGTERM):  # These close only the monitor: trading continues.
        asyncio.get_running_loop().add_signal_handler(number, _close, app)
    try:
        wants_stop = await app.run_async()
    finally:
        leave_terminal()
        if _is_terminal_gone():
            _discard_terminal_output()
        for task in tasks:
            task.cancel()
    if wants_stop is not None:
        return Ending.STOP if wants_stop else Ending.LEAVE
    if app.return_code:
        raise MonitorCrashError("the monitor crashed; the traceback above shows where")
    return Ending.CLOSED


async def print_conclusion(app: MonitorApp, console: Console) -> None:
    """Print the conclusion of the session that `app` showed, if a user has closed it in a terminal."""
    if app.is_web or app.return_value is None:
        return
    snapshot = app.live.snapshot
    try:
        results = await app.complete_results()
        sentences = conclusion_text(conclude(results, snapshot), snapshot.loop).sentences
    except Exception as error:  # The caller has yet to say what still trades, and a traceback would bury that.
        print_error(f"the session's conclusion could not be computed: {error!r}", console)
        return
    for sentence in (*sentences, *results.omissions) if sentences else ():
        console.print(sentence, markup=False, highlight=False)


async def announce_checks(app: MonitorApp) -> None:
    """Say in the last line whether the nodes verify each order, as soon as they have reported it."""
    while not app.is_running or (checks := order_checks(app.source.snapshot())) == UNKNOWN_CHECKS:
        await asyncio.sleep(REPORTS_POLL_S)
    fitting = (text for text in checks.wordings if len(text) < app.size.width)
    app.post_message(Noted(next(fitting, checks.wordings[-1])))


def _close(app: MonitorApp) -> None:
    if app.return_code is None:  # A second `exit` would overwrite the user's choice.
        app.exit()


def _is_terminal_gone() -> bool:
    """Return whether the terminal has hung up or, for a page of `tradetui serve`, the server's pipe has."""
    if "TEXTUAL_DRIVER" not in os.environ:
        return not os.isatty(_STDIN)
    pipe = select.poll()
    pipe.register(_STDIN, select.POLLIN)
    return any(events & select.POLLHUP for _, events in pipe.poll(0))


async def _close_when_terminal_is_gone(app: MonitorApp) -> None:
    """Close the monitor after a hang-up without SIGHUP, as under su or sudo. Textual would keep reading for ever."""
    while not (app.is_running and _is_terminal_gone()):
        await asyncio.sleep(TERMINAL_CHECK_INTERVAL_S)
    _close(app)


def _discard_terminal_output() -> None:
    """Redirect output from a lost terminal, so that a failed message cannot keep the command from cleaning up."""
    with open(os.devnull, "wb") as nowhere:
        for descriptor in (_STDOUT, _STDERR):
            if os.path.sameopenfile(descriptor, _STDIN):
                os.dup2(nowhere.fileno(), descriptor)
