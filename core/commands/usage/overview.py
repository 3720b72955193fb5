"""The text of `tradetui --help`. It is printed without building the parser, which would import the settings."""

from __future__ import annotations

import shutil
import textwrap
from typing import Final

USAGE: Final = "tradetui [options] [COMMAND ...]"
DESCRIPTION = "A terminal monitor for a swarm of trading nodes that agree on every order."
COMMON: Final = {
    "monitor": "watch the running swarm, or start one (the default)",
    "tune": "find the fastest setting, in at most three minutes",
    "run": "trade without the monitor",
    "stop": "stop the running swarm",
    "kill": "send no further order; positions stay open",
    "experiment": "measure what a toggle gains, such as `batching`",
    "report": "report where a session's cycles spent their time",
    "profile": "open the monitor on any Python trading loop",
    "backtest": "test your strategy on recorded prices",
    "--session SESSION": "the session to open, or a new directory for one",
    "--toggles TOGGLES": "`baseline`, `optimised` or `batching,consensus=raft`",
    "--data DATA": "`us-stocks`, `futures-ticks`, or your file or folder",
    "--strategy FILE": "trade your own strategy",
    "--version": "show the version",
}
"""The commands and flags that `tradetui --help` explains. Each text fits one line of 80 columns."""
_INTERNAL: Final = "processes of a swarm, and their keys"
_RESEARCH: Final = "research and monitoring tools"
GROUPS: Final = {
    "trade and watch": (
        *("monitor", "tour", "run", "start", "attach", "status", "stop"),
        *("parameters", "sessions", "serve", "replay", "export"),
    ),
    "in an emergency": ("kill", "reduce", "flatten", "resume", "resolve", "limits"),
    "prove and compare": ("tune", "profile", "backtest", "experiment", "report", "compare", "verify", "pnl"),
    "run on several hosts": ("init", "invite", "join", "admit", "revoke", "move", "members"),
    "set up": ("new", "doctor", "service", "permit", "exchange", "completion", "help"),
    _RESEARCH: ("sweep", "risk", "mine", "sim", "bench", "watch", "otlp"),
    _INTERNAL: ("node", "gateway", "venue", "recorder", "keys"),
}
"""Commands by heading, in the order of `tradetui help commands` and docs/reference/commands.md."""
GROUPS_ON_REQUEST: Final = (_RESEARCH, _INTERNAL)
"""The headings that `tradetui help commands` lists only with `--all`."""
COMMANDS: Final = frozenset(name for names in GROUPS.values() for name in names)
_MORE_HELP: Final = {
    "help commands": "list the other commands, and those for an emergency",
    "help COMMAND": "explain a command and its options, as `--help` does",
    "help monitor": "explain the options of plain `tradetui`",
    "help settings": "explain the settings and their flags",
}


def overview() -> str:
    """Return about one screen of help: the common commands and flags, and where the others are explained."""
    lines = [f"usage: {USAGE}", "", help_row("", DESCRIPTION, 0)]
    for heading, are_flags in (("common commands:", False), ("common options:", True)):
        rows = [help_row(name, text) for name, text in COMMON.items() if name.startswith("-") == are_flags]
        lines += ["", heading, *rows]
    lines += ["", "more help:"]
    lines += [help_row(name, text) for name, text in _MORE_HELP.items()]
    return "\n".join([*lines, ""])


def help_row(name: str, text: str, column: int = 24) -> str:
    """Format `name`, followed by `text` wrapped from `column` on. Unlike argparse, never break a flag at a hyphen."""
    width = max(shutil.get_terminal_size().columns, column + 20)
    head, indent = f"  {name}  " if name else "", " " * column
    lines = textwrap.wrap(text, width - column, break_on_hyphens=False, break_long_words=False)
    return (head.ljust(column) if len(head) <= column else f"  {name}\n{indent}") + f"\n{indent}".join(lines)
