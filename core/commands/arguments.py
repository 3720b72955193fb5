"""Adds commands, numeric flags with their limits, and the flags that several commands share."""

from __future__ import annotations

import argparse
import math
import pkgutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final, TypeAlias

from rich.console import Console

from core.session.process.interrupts import ended_by_interrupt

Commands: TypeAlias = "argparse._SubParsersAction[Any]"
"""The collection that subcommands are added to."""

ROUNDS_MIN: Final = 6
"""Fewest rounds that give a 95 % interval. A copy of the analysis's limit, so that parsing does not import numpy."""


def add_command(
    commands: Commands, name: str, summary: str, *, example: str, usage: str | None = None
) -> argparse.ArgumentParser:
    """Add a subcommand, and return its parser, whose `description` is the summary and whose `epilog` is the example.

    `summary` says what the command does, in lower case and without a full stop. It opens the command's help, and is
    shown in the lists of commands and in the manual. `example` is a whole command line.
    """
    parser: argparse.ArgumentParser = commands.add_parser(
        name,
        help=summary.replace("%", "%%"),  # argparse treats this text as a format string.
        description=f"{summary[0].upper()}{summary[1:]}.",
        epilog=example,
        usage=usage,
    )
    return parser


def handler(name: str) -> Callable[[argparse.Namespace, Console], int]:
    """Return a handler that calls `module:function`. Help and completion then need none of that module's imports."""

    def run(arguments: argparse.Namespace, console: Console) -> int:
        with ended_by_interrupt():
            function = pkgutil.resolve_name(name)
        return int(function(arguments, console))

    return run


def add_number(
    parser: argparse.ArgumentParser, usage: str, default: float | Sequence[float] | None, text: str, **limits: float
) -> None:
    """Add a numeric flag. `usage` is the flag and an optional name for its value, such as `--seeds N`.

    The value is a float if `default` is, and otherwise an int. If `default` is a list, the flag takes one or more
    values. The parser refuses a value outside `limits`: `low` and `high` are inclusive, `above` is exclusive.
    """
    flag, _, metavar = usage.partition(" ")
    example, nargs = (default[0], "+") if isinstance(default, Sequence) else (default, None)
    kind = float if isinstance(example, float) else int
    options: dict[str, Any] = {"action": InRange, **limits} if limits else {}
    parser.add_argument(flag, type=kind, nargs=nargs, default=default, metavar=metavar or None, help=text, **options)


class InRange(argparse.Action):
    """Stores a number or a list of numbers, and refuses any that is out of range or NaN."""

    def __init__(self, low: float = -math.inf, high: float = math.inf, above: float = -math.inf, **options: Any):
        super().__init__(**options)
        self._low, self._high, self._above = low, high, above

    def __call__(self, parser: object, namespace: argparse.Namespace, values: Any, flag: str | None = None) -> None:
        for value in values if isinstance(values, list) else [values]:
            if not (self._low <= value <= self._high and value > self._above):
                limits = {"at least": self._low, "above": self._above, "at most": self._high}
                allowed = " and ".join(f"{word} {limit:,}" for word, limit in limits.items() if math.isfinite(limit))
                raise argparse.ArgumentError(None, f"{flag} {value}: must be {allowed}")
        setattr(namespace, self.dest, values)


def add_new_session_flag(parser: argparse.ArgumentParser, whose: str = "the new session's") -> None:
    parser.add_argument("--session", type=Path, metavar="DIR", help=f"store {whose} files in this directory")


def add_fresh_flag(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--fresh",
        action="store_true",
        help="on a live market, start with a new paper account or a new ledger instead of continuing the bot; at an "
        "exchange, the positions of a bot on this machine must be closed",
    )


def add_live_flag(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--live", action="store_true", help="allow orders to a venue on another machine; asks you to type its address"
    )


def add_trust_flag(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--trust",
        action="store_true",
        default=argparse.SUPPRESS,
        help="restart a session copied from elsewhere without asking, even if it runs its own code or"
        " contacts addresses that it names",
    )


def add_reason_flag(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--reason",
        default="",
        help="reason for the change of trading state; shown in every monitor and kept in the log",
    )


def add_data_flags(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--data",
        default="us-stocks",
        metavar="SOURCE",
        help="market data: the name of a bundled data set, or the path of a file or folder",
    )
    parser.add_argument(
        "--data-reading",
        default="",
        metavar="CHOICES",
        help="options for reading the market data, as in the setting data_reading",
    )
