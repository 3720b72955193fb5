"""Runs a small program under the probe and collects what the probe reports."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
import textwrap
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import TypeVar

from core.observe.program.messages import Closed, Cycle, Cycles, Message, Span
from core.observe.program.wire import Config, Listener, Program
from core.timing.probe import probe
from tests.support.waiting import block_until

PYTHON = os.environ.get("TRADETUI_TEST_PYTHON", sys.executable)
"""The interpreter of the programs. Set the variable to test the probe on another version of Python."""

MARKS_FILE = Path(probe.__file__)
"""The file that users copy into their projects."""

M = TypeVar("M")


class Probed:
    """A running or finished program. `on_message` sees every message as it arrives."""

    def __init__(self, folder: Path, config: Config, argv: Sequence[str], env: dict[str, str]) -> None:
        self.folder = folder
        self.listener = Listener(Path(tempfile.mkdtemp(prefix="tradetui-", dir="/tmp")), config)  # a short path
        self.messages: list[Message] = []
        self.programs: list[Program] = []
        self.on_message: Callable[[Program, Message], None] = lambda program, message: None
        with (folder / "stdout").open("w") as out, (folder / "stderr").open("w") as err:
            self.process = subprocess.Popen(
                argv, cwd=folder, env=self.listener.environment(env), stdin=subprocess.PIPE, stdout=out, stderr=err
            )

    def poll(self) -> None:
        for program, message in self.listener.poll():
            if program not in self.programs:
                self.programs.append(program)
            self.messages.append(message)
            self.on_message(program, message)

    def until(self, condition: Callable[[], object], timeout_s: float = 120) -> None:
        """Read the probe's messages until `condition` is true."""

        def holds() -> object:
            if condition():
                return True
            self.poll()
            return condition()

        block_until(holds, timeout_s, lambda: str((self.messages[-5:], self.stderr)))

    def release(self) -> None:
        """Let the program pass one `input()`."""
        assert self.process.stdin is not None
        self.process.stdin.write(b"\n")
        self.process.stdin.flush()

    def finish(self) -> Probed:
        self.until(lambda: self.process.poll() is not None)
        self.poll()
        self.until(lambda: not self.listener.programs)
        return self

    def of(self, kind: type[M]) -> list[M]:
        return [message for message in self.messages if isinstance(message, kind)]

    @property
    def program(self) -> Program:
        return self.programs[-1]

    @property
    def stdout(self) -> str:
        return (self.folder / "stdout").read_text()

    @property
    def stderr(self) -> str:
        return (self.folder / "stderr").read_text()

    @property
    def cycles(self) -> list[Cycle]:
        return [cycle for message in self.of(Cycles) for cycle in message.cycles]

    @property
    def spans(self) -> dict[str, Span]:
        return {span.name: span for span in self.program.spans.values()}

    @property
    def ended_cleanly(self) -> bool:
        return self.of(Closed)[-1].clean

    def calls(self, cycle: Cycle) -> Counter[str]:
        """Count a cycle's calls by "parent>function", without module names."""
        names = {-1: ""} | {span.id: span.name.rpartition(":")[2] for span in self.program.spans.values()}
        counts = Counter(f"{names[parent]}>{names[span]}" for span, parent, *_ in cycle.intervals.tolist())
        for span, parent, _, count, _ in cycle.folded.tolist():
            counts[f"{names[parent]}>{names[span]}"] += count
        return counts


@cache
def python_version() -> tuple[int, int]:
    """Return the version of `PYTHON`."""
    return 3, int(subprocess.check_output([PYTHON, "-c", "import sys; print(sys.version_info.minor)"]))


def write(folder: Path, **modules: str) -> None:
    for name, source in modules.items():
        (folder / f"{name}.py").write_text(textwrap.dedent(source))


def environment(**variables: str) -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if name != "PYTHONPATH"} | variables


@contextmanager
def started(
    folder: Path, source: str, config: Config, argv: Sequence[str] = (PYTHON, "bot.py"), **variables: str
) -> Iterator[Probed]:
    """Write `source` to bot.py and start it."""
    write(folder, bot=source)
    probed = Probed(folder, config, argv, environment(**variables))
    try:
        yield probed
    finally:
        probed.process.kill()
        probed.process.communicate()
        probed.listener.close()
        shutil.rmtree(probed.listener.folder)


def run(
    folder: Path, source: str, *spans: str, cycle: str = "bot:step", argv: Sequence[str] = (PYTHON, "bot.py")
) -> Probed:
    """Run `source` to its end, with only the named functions timed."""
    with started(folder, source, Config(cycles=(cycle,), spans=spans, find=False), argv) as probed:
        return probed.finish()


def run_plain(folder: Path, argv: Sequence[str] = (PYTHON, "bot.py"), stdin: str = "") -> tuple[str, str, int]:
    """Return the output, error output and exit code of the program without the probe."""
    done = subprocess.run(argv, cwd=folder, env=environment(), capture_output=True, text=True, input=stdin, timeout=120)
    return done.stdout, done.stderr, done.returncode
