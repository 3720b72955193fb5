"""Textual's terminal driver, extended to know whether earlier output is still on its way."""

from __future__ import annotations

import os
import select
import time
from collections.abc import Sequence
from typing import Any, Final

from textual import events
from textual.app import App
from textual.driver import Driver
from textual.drivers.linux_driver import LinuxDriver
from textual.filter import LineFilter
from textual.message import Message

from tui.terminal.colour_codes import shorten_colour_codes
from tui.terminal.console_font import ConsoleFont, is_console
from tui.terminal.receipts import REQUEST, Receipts

LAST_RECEIPT_WAIT_S: Final = 3.0
_RECEIPT_CHECK_S: Final = 0.01
_STDERR: Final = 2
"""The descriptor on which Textual draws."""


class TerminalDriver(LinuxDriver):
    """The driver of a monitor on a terminal, as opposed to a web page."""

    def __init__(self, app: App[Any], **options: Any) -> None:
        super().__init__(app, **options)
        self.font_filters = [ConsoleFont()] if is_console(os.environ.get("TERM", "")) else []
        self._receipts = Receipts()
        self._reads_input = False

    def start_application_mode(self) -> None:
        self._receipts = Receipts()
        super().start_application_mode()  # type: ignore[no-untyped-call]
        self._reads_input = os.isatty(self.fileno)
        self.flush()

    def disable_input(self) -> None:
        """Read the last receipt before input ends. Otherwise it would appear at the shell's prompt."""
        if self._reads_input:
            self._reads_input = False
            deadline_s = time.monotonic() + LAST_RECEIPT_WAIT_S
            while self._receipts.is_awaited and os.isatty(self.fileno) and time.monotonic() < deadline_s:
                time.sleep(_RECEIPT_CHECK_S)
        super().disable_input()

    def write(self, data: str) -> None:
        data = shorten_colour_codes(data)
        self._receipts.note_output(len(data))
        super().write(data)

    def flush(self) -> None:
        """Request a receipt if one is due. Textual calls this after each update of the screen."""
        now_s = time.monotonic()
        if self._reads_input and self._receipts.is_request_due(now_s):
            self._receipts.note_request(now_s)
            super().write(REQUEST)
        super().flush()

    def process_message(self, message: Message) -> None:
        if isinstance(message, events.CursorPosition):
            self._receipts.note_receipt()
            return
        if isinstance(message, events.Key):
            self._receipts.note_key()
        super().process_message(message)

    def toggle_mouse(self) -> bool:
        """Leave the mouse to the terminal, or take it back. Return whether the monitor has it now."""
        self._disable_mouse_support()
        self._mouse = not self._mouse
        self._enable_mouse_support()  # This does nothing without `_mouse`, also after Ctrl+Z.
        return self._mouse

    def is_behind(self) -> bool:
        """Return whether earlier output is unwritten, or written but not yet received."""
        _, writable, _ = select.select([], [_STDERR], [], 0)
        if not writable:
            return True
        self.flush()
        return self._receipts.is_awaited


def own_driver(default: type[Driver]) -> type[Driver]:
    """Return the driver to use instead of Textual's `default`. A web page keeps its driver."""
    return TerminalDriver if default is LinuxDriver else default


def is_behind(driver: Driver | None) -> bool:
    """Return whether `driver` draws on a terminal that has not received all earlier output."""
    return isinstance(driver, TerminalDriver) and driver.is_behind()


def font_filters(driver: Driver | None) -> Sequence[LineFilter]:
    """Return the filters that replace the characters which the terminal of `driver` cannot show."""
    return driver.font_filters if isinstance(driver, TerminalDriver) else ()
