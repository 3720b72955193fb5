"""Keeps the strategy in a child from changing the user's files and from sending messages, for the rest of its life.

A file that `open` writes goes to a scratch folder instead, so a strategy with a log or a cache runs as usual. Any other
change of a file, a connection or another program raises PermissionError. Python's audit events do not cover native
code, so Linux's Landlock is asked to refuse its writes and TCP connections too. This guards against accidents, and is
no sandbox for hostile code.
"""

from __future__ import annotations

import builtins
import contextlib
import ctypes
import errno
import functools
import io
import os
import shutil
import struct
import sys
from typing import Any, Final

from net.bounded import MIB

_COPY_BYTES_MAX: Final = 16 * MIB
"""A larger file that the strategy extends is a log, so its stand-in begins empty."""
_WRITE_FLAGS: Final = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC
_FILE_CHANGES: Final = {
    "os.link": 2, "os.mkdir": 1, "os.remove": 1, "os.rename": 2, "os.rmdir": 1, "os.symlink": 2, "os.truncate": 1,
    "os.chmod": 1, "os.chown": 1, "os.removexattr": 1, "os.setxattr": 1, "os.utime": 1, "shutil.rmtree": 1,
}  # fmt: skip
"""Audit events, with the number of their leading arguments that are paths."""
_PROGRAMS: Final = ("subprocess.Popen", "os.system", "os.exec", "os.posix_spawn")
_CONNECTIONS: Final = ("socket.connect", "socket.sendto", "socket.sendmsg")
_LOOKUPS: Final = ("socket.getaddrinfo", "socket.gethostbyname")

# From <linux/landlock.h>. The numbers of the system calls are the same on all architectures.
_CREATE_RULESET: Final = 444
_ADD_RULE: Final = 445
_RESTRICT_SELF: Final = 446
_LANDLOCK_VERSION_MIN: Final = 3
"""The first version that can refuse to truncate a file. The next one adds TCP."""
_ALL_WRITES: Final = 0b111_1111_1111_0010
_CONNECT_TCP: Final = 0b10
_PR_SET_NO_NEW_PRIVS: Final = 38


class Confinement:
    """Takes effect when it is created."""

    def __init__(self, scratch: str) -> None:
        self._scratch = os.path.realpath(scratch)
        self._stand_ins: dict[str, str] = {}
        self._read: set[str] = set()
        self._written: set[str] = set()
        self.denied = ""
        """The latest refused action, such as `contacts example.org`. The caller clears it."""
        self._has_landlock = _restrict_native_code(self._scratch, "/dev")
        redirected = functools.update_wrapper(functools.partial(self._open, io.open), io.open)
        vars(builtins)["open"] = vars(io)["open"] = redirected
        sys.addaudithook(self._audit)

    @property
    def state_files(self) -> list[str]:
        """The files that the strategy has both read and written."""
        return sorted(self._read & self._written)

    def discard_writes(self) -> None:
        for file in self._stand_ins.values():
            with contextlib.suppress(OSError):
                os.remove(file)
        self._stand_ins.clear()

    def _open(self, original: Any, /, file: Any, mode: str = "r", *rest: Any, **options: Any) -> Any:
        if path := self._users_path(file):
            if "r" in mode:
                self._read.add(path)
            if set(mode) & set("wax+") and path not in self._stand_ins:
                self._written.add(path)
                stand_in = os.path.join(self._scratch, f"{len(self._stand_ins)}-{os.path.basename(path)}")
                if "w" not in mode and os.path.isfile(path) and os.path.getsize(path) <= _COPY_BYTES_MAX:
                    with original(path, "rb") as source, original(stand_in, "wb") as target:
                        shutil.copyfileobj(source, target)
                self._stand_ins[path] = stand_in
            file = self._stand_ins.get(path, file)
        return original(file, mode, *rest, **options)

    def _users_path(self, file: Any) -> str:
        """Return the real path of `file`, or "" if it is a descriptor or may be changed."""
        if not isinstance(file, (str, bytes, os.PathLike)):
            return ""
        path = os.path.realpath(os.fsdecode(file))
        return "" if path == os.devnull or f"{path}/".startswith(f"{self._scratch}/") else path

    def _audit(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event == "open":
            if arguments[2] & _WRITE_FLAGS:
                self._refuse_change(arguments[0])
        elif event in _FILE_CHANGES:
            is_within_folder = event in ("os.remove", "os.rmdir") and arguments[1] != -1  # a step of `rmtree`
            if not (is_within_folder or (event == "os.mkdir" and os.path.isdir(arguments[0]))):
                self._refuse_change(*reversed(arguments[: _FILE_CHANGES[event]]))
        elif event == "sqlite3.connect" and not self._has_landlock and arguments[0] != ":memory:":
            self._refuse_change(arguments[0])
        elif event in _PROGRAMS:
            self._refuse("runs another program")
        elif event in _LOOKUPS:
            self._refuse(f"contacts {arguments[0]}")
        elif event in _CONNECTIONS and isinstance(address := arguments[1], tuple):
            self._refuse(f"contacts {address[0]}")
        elif event in _CONNECTIONS and (path := self._users_path(arguments[1])):
            self._refuse(f"contacts {path}")

    def _refuse_change(self, *files: Any) -> None:
        for path in filter(None, map(self._users_path, files)):
            self._refuse(f"changes {os.path.basename(path)}")

    def _refuse(self, action: str) -> None:
        self.denied = action
        raise PermissionError(errno.EACCES, f"the repeat check refuses a strategy that {action}")


def landlock_version() -> int:
    """Return the version of Landlock, or 0 if the system has none that can protect a file."""
    version = _system_call(_CREATE_RULESET, None, 0, 1) if sys.platform == "linux" else 0
    return version if version >= _LANDLOCK_VERSION_MIN else 0


def _restrict_native_code(*writable: str) -> bool:
    """Let the system refuse TCP connections, and writes outside the `writable` folders. Return whether it does."""
    if not (version := landlock_version()):
        return False
    handled = struct.pack("=QQ", _ALL_WRITES, _CONNECT_TCP if version > _LANDLOCK_VERSION_MIN else 0)
    ruleset = _system_call(_CREATE_RULESET, handled, len(handled), 0)
    for folder in writable:
        _system_call(_ADD_RULE, ruleset, 1, struct.pack("=Qi", _ALL_WRITES, os.open(folder, os.O_RDONLY)), 0)
    ctypes.CDLL(None).prctl(_PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
    return _system_call(_RESTRICT_SELF, ruleset, 0) == 0


def _system_call(*arguments: int | bytes | None) -> int:
    converted = (ctypes.c_long(each) if isinstance(each, int) else each for each in arguments)
    return int(ctypes.CDLL(None).syscall(*converted))
