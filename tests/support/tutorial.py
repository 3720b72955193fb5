"""Runs a guide's commands as they are written.

The language of a code block says what happens to it:

- An `sh` block is run. A `text` block directly below it is its output.
- A `console` block is not run here, because it needs a terminal, another program, a real exchange or other hosts.
- A `python` or `toml` block whose first line names a file, such as `# bot.py`, is written to that file.

`python -m tests.support.tutorial GUIDE...` runs the named guides, such as `measuring`, and updates their outputs.
"""

from __future__ import annotations

import argparse
import os
import re
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.support.paths import REPOSITORY

GUIDES = REPOSITORY / "docs" / "guides"
BLOCK = re.compile(r"```sh\n(?P<command>.*?)```\n(?:\n```text\n(?P<output>.*?)```\n)?", re.DOTALL)
FILE = re.compile(r"```(?:python|toml)\n(?P<content># (?P<name>[\w-]+\.(?:py|toml))\n.*?)```\n", re.DOTALL)
STEP = re.compile(f"{BLOCK.pattern}|{FILE.pattern}", re.DOTALL)
COLUMNS = 110


@dataclass(frozen=True)
class Ran:
    """A command, what it printed and its exit code."""

    command: str
    output: str
    code: int


def guide(name: str) -> str:
    """Return the text of the guide with this file name, given without `.md`."""
    return (GUIDES / f"{name}.md").read_text(encoding="utf-8")


def commands(page: str) -> list[str]:
    """Return the page's `sh` blocks, in order."""
    return [match["command"].strip() for match in BLOCK.finditer(page)]


def environment_in(folder: Path) -> dict[str, str]:
    """Return an environment that has this installation's commands, and keeps its sessions below `folder`."""
    return os.environ | {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "TRADETUI_HOME": str(folder / "home"),
        # As on a terminal of this width, without colours.
        "COLUMNS": str(COLUMNS),
        "LINES": "40",
        "TERM": "dumb",
        "TTY_COMPATIBLE": "1",
    }


def run_all(page: str, folder: Path) -> list[Ran]:
    """Write the page's files and run its commands in `folder`, in order, until one fails.

    Each block has its own shell. A job that a block starts with `&` runs until the end of the page.
    """
    done = []
    with ExitStack() as cleanup:
        for step in STEP.finditer(page):
            if step["name"]:
                (folder / step["name"]).write_text(step["content"], encoding="utf-8")
                continue
            ran = _run(step["command"].strip(), folder, cleanup)
            done.append(ran)
            if ran.code:
                break
    return done


def _run(command: str, folder: Path, cleanup: ExitStack) -> Ran:
    # A background job would keep a pipe open, so the output goes to a file.
    with tempfile.TemporaryFile("a+", encoding="utf-8") as output:
        shell = subprocess.Popen(
            ["bash", "-e", "-o", "pipefail", "-c", command],
            cwd=folder,
            env=environment_in(folder),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            process_group=0,
        )
        cleanup.callback(_end_group, shell)
        code = shell.wait()
        output.seek(0)
        lines = [line.rstrip() for line in output if line.strip()]
    return Ran(command, "\n".join(lines), code)


def _end_group(shell: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(shell.pid, signal.SIGTERM)
    shell.wait()


def shown(page: str) -> list[Ran]:
    """Return the page's commands with the outputs that the page shows."""
    return [Ran(match["command"].strip(), match["output"] or "", 0) for match in BLOCK.finditer(page)]


def check(ran: list[Ran], patterns: dict[str, str]) -> None:
    """Assert that every command succeeded, and printed what `patterns` expects.

    Each key is a part of at least one command. Its value must match those commands' output, read as one line.
    """
    for each in ran:
        assert not each.code, f"{each.command}: exit code {each.code}\n{each.output}"
    for part, pattern in patterns.items():
        matching = [each for each in ran if part in each.command]
        assert matching, f"no command contains {part!r}"
        for each in matching:
            assert re.search(pattern, " ".join(each.output.split())), f"{each.command}\n{each.output}"


def written(page: str, ran: list[Ran]) -> str:
    """Return the page with each output that it shows replaced by the one in `ran`."""
    outputs = iter(ran)

    def block(match: re.Match[str]) -> str:
        found = next(outputs)
        assert found.command == match["command"].strip()
        if match["output"] is None:
            return match[0]
        return f"```sh\n{match['command']}```\n\n```text\n{found.output}\n```\n"

    return BLOCK.sub(block, page)


def main() -> None:
    """Run each named guide in an empty folder, and write the outputs into its page."""
    parser = argparse.ArgumentParser(description=main.__doc__)
    parser.add_argument("guides", nargs="+", metavar="GUIDE", help="a page of docs/guides, without .md")
    for name in parser.parse_args().guides:
        with tempfile.TemporaryDirectory() as folder:
            ran = run_all(guide(name), Path(folder))
        check(ran, {})
        (GUIDES / f"{name}.md").write_text(written(guide(name), ran), encoding="utf-8")


if __name__ == "__main__":
    main()
