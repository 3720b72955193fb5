"""Console output: results go to standard output; progress, remarks and errors go to standard error.

Symbols, headlines, file names and venue responses are untrusted text. So nothing here interprets markup, and no control
character reaches a terminal or a log.
"""

from __future__ import annotations

import contextlib
import io
import os
import re
import select
import signal
import sys
from collections.abc import Iterable, Iterator
from typing import Any, Final

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment, Segments
from rich.table import Table
from rich.text import Text

from core.model.text.masking import mask_text
from core.model.text.plain_text import without_controls

_GROUPED: Final = re.compile(r"[-+]?\d{1,3}(,\d{3})+(\.\d+)?")
"""Matches a number with thousands separators, which `awk` would read only up to the first comma."""


class PlainConsole(Console):
    """A console that prints text literally: no markup, emoji codes, automatic colours or control characters.

    A released function may be given any of rich's consoles, so it still passes `markup=False` with untrusted text.
    """

    def __init__(self, **options: Any) -> None:
        super().__init__(**({"markup": False, "emoji": False, "highlight": False} | options))

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        for segment in super().render(renderable, options):
            # Control segments, such as cursor movements, come from rich itself and are kept.
            yield segment if segment.control else segment._replace(text=without_controls(segment.text))


class ResultsConsole(PlainConsole):
    """The console for standard output.

    A terminal gets rich's usual rendering. A file or pipe gets plain, unwrapped text, with one tab-separated line per
    table row.
    """

    def __init__(self) -> None:
        super().__init__()
        self._remarks = PlainConsole(stderr=True)
        self._remarks.soft_wrap = not self._remarks.is_terminal

    def remarks(self) -> Console:
        """Return the console for progress, remarks and errors."""
        # A progress bar of another console would be drawn over results on the same terminal.
        return self if sys.stdout.isatty() and sys.stderr.isatty() else self._remarks

    def print(self, *objects: Any, **options: Any) -> None:
        """Print like `rich.console.Console.print`, with the same options."""
        if self.is_terminal:
            super().print(*objects, **options)
        else:
            super().print(*map(self._plain, objects), **(options | {"soft_wrap": True}))

    def _plain(self, shown: Any) -> Any:
        if isinstance(shown, str | Text):
            return shown
        if isinstance(shown, Table):
            return Segments([Segment(f"{line}\n") for line in self._lines(shown)])
        from rich.markdown import Markdown

        return Text(shown.markup) if isinstance(shown, Markdown) else shown

    def _lines(self, table: Table) -> Iterator[str]:
        if table.title:
            yield self._text(table.title)
        if table.show_header:
            yield "\t".join(self._text(column.header) for column in table.columns)
        for row in zip(*(column.cells for column in table.columns), strict=True):
            cells = (self._text(cell) for cell in row)
            yield "\t".join(cell.replace(",", "") if _GROUPED.fullmatch(cell) else cell for cell in cells)
        if table.caption:
            yield self._text(table.caption)

    def _text(self, cell: RenderableType) -> str:
        text = cell.plain if isinstance(cell, Text) else self.render_str(str(cell)).plain
        return " ".join(text.split())

    def on_broken_pipe(self) -> None:
        """Exit with the status of a process killed by SIGPIPE, because the reader (`head`, say) has closed the pipe."""
        try:
            super().on_broken_pipe()
        except SystemExit:
            raise SystemExit(128 + signal.SIGPIPE) from None


def remarks(console: Console) -> Console:
    """Return the console for progress, remarks and errors that accompany results printed to `console`."""
    return console.remarks() if isinstance(console, ResultsConsole) else console


def is_broken_output(error: Exception) -> bool:
    """Return whether `error` comes from printing after the reader of standard output has closed the pipe."""
    # A strategy's exception arrives as text, possibly from another process.
    if not isinstance(error, BrokenPipeError) and BrokenPipeError.__name__ not in str(error):
        return False
    poll = select.poll()
    poll.register(1, select.POLLOUT)
    return any(events & (select.POLLERR | select.POLLHUP) for _, events in poll.poll(0))


def print_error(error: object, console: Console) -> None:
    """Print `error` after the prefix `tradetui: `, with the secrets in its URLs masked."""
    remarks(console).print(Text(mask_text(f"tradetui: {error}"), "bold red"))


def show_every_character() -> None:
    """Make standard output and standard error use UTF-8, whatever the locale.

    If PYTHONIOENCODING is set, that encoding is kept, and characters that it lacks become question marks.
    """
    encoding = None if os.environ.get("PYTHONIOENCODING") else "utf-8"
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            with contextlib.suppress(OSError):  # This flushes the stream. A later flush reports the same failure.
                stream.reconfigure(encoding=encoding, errors="replace")
