"""Every `tradetui` command in the code blocks of the README and the guides parses, even if no test can run it."""

from __future__ import annotations

import re
import shlex
from itertools import takewhile

import pytest

from tests.support.paths import REPOSITORY
from tests.support.tutorial import GUIDES
from tui.cli.commands import build_parser

SHELL_BLOCK = re.compile(r"```(?:sh|console)\n(.*?)```", re.DOTALL)
END_OF_COMMAND = re.compile(r"[|&;<>)]")
REDIRECTED_DESCRIPTOR = re.compile(r" \d>")


def invocations(script: str) -> list[list[str]]:
    """Return the arguments of each `tradetui` command in a shell script, including a quoted one for ssh."""
    found = []
    for line in script.replace("\\\n", " ").splitlines():
        if "tradetui" not in line or line.startswith("pipx "):  # For pipx, it is the name of a package.
            continue
        lexer = shlex.shlex(REDIRECTED_DESCRIPTOR.sub(" >", line), posix=True, punctuation_chars=True)
        lexer.whitespace_split = True
        words = iter(lexer)
        for word in words:
            if word == "tradetui":
                found.append(list(takewhile(lambda argument: not END_OF_COMMAND.match(argument), words)))
            elif "tradetui " in word:
                found.extend(invocations(word))
    return found


def test_commands_are_found_in_pipes_and_behind_ssh() -> None:
    script = "A=1 tradetui run \\\n --cycles 2 2>&1 | ssh b 'tradetui join -'  # tradetui stop\ntradetui\n"
    assert invocations(script) == [["run", "--cycles", "2"], ["join", "-"], []]


def test_every_command_in_the_guides_parses() -> None:
    parser = build_parser()
    commands = [
        (page.name, arguments)
        for page in (REPOSITORY / "README.md", *sorted(GUIDES.glob("*.md")))
        for script in SHELL_BLOCK.findall(page.read_text(encoding="utf-8"))
        for arguments in invocations(script)
    ]
    assert ("tutorial.md", []) in commands
    for name, arguments in commands:
        try:
            parser.parse_args(arguments)
        except SystemExit as error:
            if error.code:
                pytest.fail(f"{name}: tradetui {shlex.join(arguments)}")
