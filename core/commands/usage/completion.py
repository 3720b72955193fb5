"""`tradetui completion SHELL`: prints shell code that completes commands, flags, files and session names.

`eval "$(tradetui completion bash)"` enables it in bash, and likewise in zsh;
`tradetui completion fish | source` in fish.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

import platformdirs
from rich.console import Console

from core.commands.arguments import Commands, add_command
from core.commands.session_argument import session_directory

SHELLS: Final = ("bash", "zsh", "fish")


def add_completion_command(commands: Commands, whole: argparse.ArgumentParser) -> None:
    """Add `tradetui completion`, which completes the commands and flags of the parser `whole`."""
    completion = add_command(
        commands,
        "completion",
        "print the shell code that completes commands, flags and session names",
        example="tradetui completion bash",
    )
    completion.add_argument(
        "shell",
        choices=SHELLS,
        help='the shell to complete for; load the code in bash or zsh with eval "$(tradetui completion bash)", in '
        "fish with tradetui completion fish | source",
    )
    completion.set_defaults(run=partial(_completion, whole))


def _completion(whole: argparse.ArgumentParser, arguments: argparse.Namespace, console: Console) -> int:
    console.out(script(whole, arguments.shell))
    return 0


def script(parser: argparse.ArgumentParser, shell: str) -> str:
    import shtab

    sessions = _sessions()
    for action in _actions(parser):
        metavar = str(action.metavar)
        if action.type is session_directory or "SESSION" in metavar:
            action.complete = sessions  # type: ignore[attr-defined]
        elif metavar == "DIR":
            action.complete = shtab.DIRECTORY  # type: ignore[attr-defined]
        elif metavar in ("FILE", "SPEC.toml"):
            action.complete = shtab.FILE  # type: ignore[attr-defined]
    return str(shtab.complete(parser, shell))


def _sessions() -> dict[str, Any]:
    """Return shtab's completer for session names and directories. It is plain shell code, as Python starts slowly."""
    home = platformdirs.user_state_path("tradetui")
    names = f'ls "${{TRADETUI_HOME:-{home}}}/sessions" 2>/dev/null'
    return {
        "bash": "_tradetui_session_dirs",
        "zsh": "_tradetui_sessions",
        "fish": "(_tradetui_sessions)",
        "preamble": {
            "bash": f'_tradetui_session_dirs() {{\n  compgen -W "$({names})" -- "$1"\n  compgen -d -- "$1"\n}}',
            "zsh": f"_tradetui_sessions() {{\n  compadd -- $({names})\n  _files -/\n}}",
            "fish": f"function _tradetui_sessions\n  sh -c '{names}'\n  __fish_complete_directories\nend",
        },
    }


def _actions(parser: argparse.ArgumentParser) -> Iterator[argparse.Action]:
    for action in parser._actions:
        yield action
        if isinstance(action, argparse._SubParsersAction):
            for child in action.choices.values():
                yield from _actions(child)
