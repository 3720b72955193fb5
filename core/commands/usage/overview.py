"""The text of `tradetui --help`. It is printed without building the parser, which would import the settings."""

from __future__ import annotations

import shutil
import textwrap
from typing import Final

from core.commands.settings_flags import SETTINGS_FLAGS, flags_of

USAGE: Final = "tradetui [options] [COMMAND ...]"
DESCRIPTION = "A terminal monitor for a swarm of trading nodes that agree on every order."
COMMON: Final = {
    "monitor": "watch the running swarm, or start one (the default)",
    "tour": "see in a minute what each optimisation does",
    "run": "trade without the monitor",
    "stop": "stop the running swarm",
    "experiment": "measure what a toggle gains, such as `batching`",
    "report": "report where a session's cycles spent their time",
    "profile": "open the monitor on any Python trading loop",
    "backtest": "test your strategy on recorded prices",
    "--session SESSION": "the session to open, or a new directory for one",
    "--toggles TOGGLES": "`baseline`, `optimised` or `batching,consensus=raft`",
    "--data DATA": "`us-stocks`, `futures-ticks`, or your file or folder",
    "--strategy FILE": "trade your own strategy",
}
"""The commands and flags that `tradetui --help` explains. Each text fits one line of 80 columns."""
GROUPS: Final = {
    "trade and watch": (
        *("monitor", "tour", "run", "start", "attach", "status", "stop", "sessions", "serve", "watch", "otlp"),
        *("replay", "export", "kill", "reduce", "flatten", "resume", "resolve", "limits", "parameters", "members"),
    ),
    "prove and compare": (
        *("profile", "backtest", "experiment", "report", "compare", "sweep"),
        *("verify", "pnl", "risk", "mine", "sim", "bench"),
    ),
    "run on several hosts": ("init", "invite", "join", "admit", "revoke", "move"),
    "set up": (
        *("new", "doctor", "node", "gateway", "venue", "recorder"),
        *("service", "permit", "exchange", "keys", "completion", "help"),
    ),
}
"""Commands by heading, in the order of `--help` and docs/commands.md."""
COMMANDS: Final = frozenset(name for names in GROUPS.values() for name in names)
_OPTIONS: Final = ("-h", "--help", "--version", "--session", "--live", "--trust", "--watch", "--config")


def overview() -> str:
    """Return about one screen of help: the common commands and flags, and the names of the others."""
    shown = {name.split()[0] for name in COMMON}
    lines = [f"usage: {USAGE}", "", help_row("", DESCRIPTION, 0)]
    for heading, are_flags in (("common commands:", False), ("common options:", True)):
        rows = [help_row(name, text) for name, text in COMMON.items() if name.startswith("-") == are_flags]
        lines += ["", heading, *rows]
    lines += ["", "other commands: see `tradetui help COMMAND`"]
    for heading, names in GROUPS.items():
        lines.append(help_row(heading, " ".join(name for name in names if name not in shown)))
    flags = [*_OPTIONS, *(flag for name in SETTINGS_FLAGS for flag in flags_of(name))]
    lines += ["", "other options: see `tradetui help monitor` and `tradetui help settings`"]
    return "\n".join([*lines, help_row("", " ".join(flag for flag in flags if flag not in shown), 2), ""])


def help_row(name: str, text: str, column: int = 24) -> str:
    """Format `name`, followed by `text` wrapped from `column` on. Unlike argparse, never break a flag at a hyphen."""
    width = max(shutil.get_terminal_size().columns, column + 20)
    head, indent = f"  {name}  " if name else "", " " * column
    lines = textwrap.wrap(text, width - column, break_on_hyphens=False, break_long_words=False)
    return (head.ljust(column) if len(head) <= column else f"  {name}\n{indent}") + f"\n{indent}".join(lines)
