"""The exceptions that end a command with a one-line message, and their exit codes. Any other exception is a bug."""

from __future__ import annotations

from typing import Final

from rich.console import Console

from core.session.process.consoles import print_error, remarks
from core.session.process.disk_trouble import explained

INVALID_INPUT: Final = (
    *("ConfigError", "IdentityError", "MarketDataError", "NewerFormatError", "OSError"),
    *("PublishError", "RecordingError", "SessionError", "StrategyError"),
)
FAILED_RUN: Final = ("ClusterError", "DisagreementError", "MonitorCrashError")
EXIT_CODES: Final = dict.fromkeys(FAILED_RUN, 1) | dict.fromkeys(INVALID_INPUT, 2)
"""Exit code by the name of an exception's class. Importing the classes would load numpy, DuckDB and QUIC."""


def report_failure(error: Exception, console: Console) -> int:
    """Print `error` and return its exit code. Re-raise it if `EXIT_CODES` lists neither its class nor a base class."""
    for kind in type(error).__mro__:
        if kind.__name__ in EXIT_CODES:
            print_error(explained(error) if isinstance(error, OSError) else error, console)
            for note in getattr(error, "__notes__", ()):
                remarks(console).print(note, soft_wrap=True)
            return EXIT_CODES[kind.__name__]
    raise error
