"""The receiving end of the probe (`core/timing/probe/agent/link.py` documents the protocol).

`Listener` prepares the folder through which the probe enters a program, and accepts its connections. Each connected
process is a `Program`. Nothing here blocks; call `Listener.poll` every few tens of milliseconds.
"""

from __future__ import annotations

import json
import os
import shutil
import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

import core.timing.probe
from core.observe.program.messages import Closed, Command, Decoder, Message, Notice, ProbeError
from core.timing.probe.agent.entering.start import ANY_MODULE, CYCLE_MODULES_FILE

AGENT_FOLDER = Path(core.timing.probe.__file__).with_name("agent")
TRIAL_FILE = Path(core.timing.probe.__file__).with_name("trial.py")
PROGRAMS_MAX = 32
READ_BYTES_MAX = 4 << 20
"""Maximum number of bytes that one poll reads from one program."""
COMMAND_BYTES_MAX = 1 << 20
_ENTRY = """\
import sys

if sys.version_info >= (3, 9):  # The program may start a helper with any Python.
    from _tradetui_probe.entering.start import enter_program

    enter_program()
"""


@dataclass(frozen=True, slots=True)
class Config:
    """What the probe times. Functions are named `MODULE:FUNCTION`."""

    cycles: tuple[str, ...] = ()
    """The functions whose call begins a cycle. A call inside another cycle is an ordinary span."""
    spans: tuple[str, ...] = ()
    overrides: tuple[str, ...] = ()
    """Methods whose overrides are timed, each under the name of its subclass."""
    tries: tuple[tuple[str, str], ...] = ()
    """The old and the new function of each `--try`."""
    tolerance: float = 0.0
    find: bool = True
    """Whether to time the cycle function's callees from the first cycle on."""
    try_calls: int = 0
    """Number of initial calls that each `--try` compares in full, before it starts sampling calls."""
    cycle_overrides: tuple[str, ...] = ()
    """Methods whose overrides begin a cycle."""
    chooses: bool = False
    """Whether to report candidates, one of which the collector may choose as the cycle."""
    has_limit: bool = False
    """Whether the collector will interrupt the program after a number of cycles."""


class Program(Decoder):
    """The connection to one profiled process: it decodes the probe's messages and sends it commands."""

    def __init__(self, connection: socket.socket, folder: Path) -> None:
        super().__init__()
        self._connection, self._folder = connection, folder
        self._unsent = b""
        self.closed = False

    def set_switches(self, mask: int) -> None:
        """Turn switch i on where bit i is set, from the next cycle on."""
        self.send({"type": "switches", "mask": mask})

    def set_cycle(self, name: str, *, is_only: bool = False) -> None:
        """Time the candidate `name` as the cycle, or none if it is empty. `is_only` also overrides a recipe."""
        self.send({"type": "cycle", "name": name, "is_only": is_only})

    def sample_finely(self, seconds: float) -> None:
        """Sample stacks 400 times per second for `seconds`."""
        self.send({"type": "sample", "seconds": seconds})

    def send(self, command: Command) -> None:
        if len(self._unsent) < COMMAND_BYTES_MAX:  # A suspended program reads nothing, so bound the backlog.
            self._unsent += json.dumps(command).encode() + b"\n"
        self._flush()

    def _flush(self) -> None:
        if self._unsent and not self.closed:
            with suppress(OSError):
                self._unsent = self._unsent[self._connection.send(self._unsent) :]

    def poll(self) -> list[Message]:
        """Return the messages that have arrived. The last one of a connection is `Closed`."""
        self._flush()
        data, ended = bytearray(), False
        while not ended and len(data) < READ_BYTES_MAX:
            try:
                received = self._connection.recv(1 << 20)
            except BlockingIOError:
                break
            except OSError:
                received = b""
            data += received
            ended = not received
        messages: list[Message] = []
        try:
            messages.extend(self.feed(data))
            if ended:
                messages.extend(self.feed(self._take_unsent()))
        except ProbeError as error:
            messages.append(Notice(f"stopped listening to process {self.pid}: {error}"))
            ended = True
        if ended:
            self.close()
            messages.append(Closed(clean=self.exited))
        return messages

    def _take_unsent(self) -> bytes:
        """Return what the probe wrote to a file because the socket was full when the program ended."""
        path = self._folder / f"unsent-{self.pid}"
        try:
            data = path.read_bytes()
            path.unlink()
        except OSError:
            return b""
        return data

    def close(self) -> None:
        self.closed = True
        self._connection.close()


class Listener:
    """Listens for probes. `folder` is created, and must be used for nothing else: Python imports from it.

    The folder's path must be short enough for a Unix socket, and must not contain `os.pathsep`.
    """

    def __init__(self, folder: Path, config: Config) -> None:
        self.folder = folder.resolve()
        self.programs: list[Program] = []
        self._path = self.folder / "probe.sock"
        self._prepare(config)
        self._path.unlink(missing_ok=True)
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.bind(str(self._path))
        self._socket.listen(PROGRAMS_MAX)
        self._socket.setblocking(False)

    def _prepare(self, config: Config) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        self.folder.chmod(0o700)
        for file in AGENT_FOLDER.rglob("*.py"):
            copy = self.folder / "_tradetui_probe" / file.relative_to(AGENT_FOLDER)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
        (self.folder / "sitecustomize.py").write_text(_ENTRY, encoding="utf-8")
        settings = asdict(config) | {"socket": str(self._path), "trial_file": str(TRIAL_FILE)}
        (self.folder / "probe.json").write_text(json.dumps(settings), encoding="utf-8")
        modules = {name.partition(":")[0] for name in (*config.cycles, *config.cycle_overrides)}
        if config.chooses:
            modules.add(ANY_MODULE)
        (self.folder / CYCLE_MODULES_FILE).write_text("\n".join(sorted(modules)), encoding="utf-8", errors="replace")

    def announce_interrupt(self) -> None:
        """Tell the probes that the next interrupt is the collector's. A command could arrive after the signal."""
        with suppress(OSError):
            (self.folder / "interrupted").touch()

    def environment(self, base: Mapping[str, str]) -> dict[str, str]:
        """Return a copy of the environment `base` with the probe's folder first on PYTHONPATH."""
        paths = [str(self.folder), *([base["PYTHONPATH"]] if base.get("PYTHONPATH") else [])]
        return {**base, "PYTHONPATH": os.pathsep.join(paths)}

    def poll(self) -> list[tuple[Program, Message]]:
        """Accept new programs, and return what has arrived from all of them."""
        with suppress(OSError):
            while len(self.programs) < PROGRAMS_MAX:
                connection, _ = self._socket.accept()
                connection.setblocking(False)
                self.programs.append(Program(connection, self.folder))
        messages = [(program, message) for program in self.programs for message in program.poll()]
        self.programs = [program for program in self.programs if not program.closed]
        return messages

    def close(self) -> None:
        """Stop listening. The probes then restore their programs' code and turn all switches off."""
        self._socket.close()
        self._path.unlink(missing_ok=True)
        for program in self.programs:
            program.close()
        self.programs = []


def isolating_flag(argv: Sequence[str]) -> str:
    """Return the option of a Python command line that keeps the probe out (`-I`, `-E` or `-S`), or ""."""
    if not argv or not Path(argv[0]).name.startswith(("python", "pypy")):
        return ""
    arguments = iter(argv[1:])
    for argument in arguments:
        if not argument.startswith("-") or argument in ("-", "--"):
            break
        for position, letter in enumerate("" if argument.startswith("--") else argument[1:], 2):
            if letter in "IES":
                return f"-{letter}"
            if letter in "cm":
                return ""
            if letter in "WX":
                if position == len(argument):
                    next(arguments, None)
                break
    return ""
