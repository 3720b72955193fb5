"""Records which of the user's files a strategy uses while it runs in this process.

Modules come from `sys.modules`, and opened files from `file_events`. Python raises no audit event for `exists()` or for
a file that native code opens, so a trace function also looks at the paths that are passed to libraries. Tracing
makes Python code several times slower, so it pauses during a long computation.
"""

from __future__ import annotations

import contextlib
import functools
import glob
import inspect
import itertools
import os
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import PurePath
from types import FrameType
from typing import Any, Final, Self

import msgspec

from core.own_packages import NAMES
from core.session.project.file_events import audit_events, open_calls
from core.session.project.named import FILES_MAX, has_suffix
from core.session.project.ownership import (
    STANDARD_LIBRARY,
    has_import_hook,
    installed_prefixes,
    is_own_folder,
    is_own_import_root,
    own_search_path,
)

_PROBES: Final = frozenset(("exists", "is_file", "isfile", "is_dir", "isdir", "stat", "getsize", "getmtime"))
_RESOLVERS: Final = frozenset(("resolve", "realpath", "absolute", "abspath"))
_JOINS: Final = frozenset(("__truediv__", "joinpath", "join"))
_GLOBS: Final = frozenset(("glob", "iglob", "rglob"))
_PATH_FUNCTIONS: Final = _PROBES | _RESOLVERS | _JOINS | _GLOBS | {"__str__", "__fspath__"}
_PATH_CHARACTERS_MAX: Final = 4096
CALLS_MAX: Final = 1_000_000
"""Number of calls after which tracing pauses, counted from the last time that Python opened a new file."""


class Usage(msgspec.Struct, frozen=True, kw_only=True):
    """What a strategy used in one run, as absolute paths in which symbolic links are not resolved."""

    modules: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    folders: tuple[str, ...] = ()
    """The folders that it listed, wrote to, or built paths from."""
    inherited_path: tuple[str, ...] = ()
    """The user's import folders that come from the environment, such as PYTHONPATH or an editable installation."""
    added_path: tuple[str, ...] = ()
    """The folders that were added to `sys.path` during the run."""
    in_place: tuple[str, ...] = ()
    """The files and packages that it finds wherever its own file is, so that a copy of them would not be used."""


class FileRecorder:
    """Records file use inside a `with` block.

    `traces_calls` finds more files, but slows Python code down, and is only for a process that ends afterwards.
    """

    def __init__(self, *, traces_calls: bool = True) -> None:
        self._traces_calls = traces_calls
        self._earlier_trace = sys.gettrace()
        self._earlier_modules = dict(sys.modules)
        self._inherited_path = own_search_path()
        self._installed = installed_prefixes()
        self._thread = threading.get_ident()
        self._calls_left = 0
        self._opened: set[object] = set()
        self._has_changed_directory = False
        self._read: set[str] = set()
        self._mentioned: set[str] = set()
        self._written: set[str] = set()
        self._relative: set[str] = set()
        self._listed: set[str] = set()
        self._folders: set[str] = set()
        self._links: dict[str, str] = {}
        """The paths that the strategy resolved, keyed by their targets."""
        self._busy_threads: set[int] = set()
        self._listening = contextlib.ExitStack()
        self._is_recording = False

    def __enter__(self) -> Self:
        events = audit_events if self._traces_calls else open_calls
        self._listening.enter_context(events(functools.partial(self._observe, self._note_event)))
        self._is_recording = True
        self.resume_tracing()
        return self

    def __exit__(self, *_: object) -> None:
        if self._traces_calls:
            sys.settrace(self._earlier_trace)
        self._is_recording = False
        self._listening.close()

    def resume_tracing(self) -> None:
        """Trace the next `CALLS_MAX` calls, if this thread is inside the `with` block."""
        if self._traces_calls and self._is_recording and threading.get_ident() == self._thread:
            if self._calls_left <= 0:
                sys.settrace(self._trace)
            self._calls_left = CALLS_MAX

    def usage(self) -> Usage:
        """Return what has been used so far."""
        with self._paused():
            added = [folder for folder in own_search_path() if folder not in self._inherited_path]
            modules = dict(self._imported(added))
            packages = set(modules.values()) - {""}
            paths = self._with_links(self._read | (self._mentioned - self._written))
            files = {path for path in paths if os.path.isfile(path)}
            folders = paths | self._with_links(self._folders | self._listed | set(map(os.path.dirname, self._written)))
            return Usage(
                modules=tuple(sorted(file for file, package in modules.items() if not package)),
                files=tuple(sorted(files - modules.keys())),
                folders=tuple(sorted(path for path in folders if os.path.isdir(path) and is_own_folder(path))),
                inherited_path=tuple(self._inherited_path),
                added_path=tuple(added),
                in_place=tuple(sorted(packages.union(filter(os.path.isfile, self._relative)))),
            )

    def _imported(self, added: list[str]) -> Iterator[tuple[str, str]]:
        """Yield the file of each new module of the user's, and the path of its package if that is installed, or ""."""
        for name, module in list(sys.modules.items()):
            if module is self._earlier_modules.get(name):
                continue
            file = inspect.getattr_static(module, "__file__", None)  # A lazy module must not be loaded by this.
            if not isinstance(file, str) or not _is_own_code(file) or not os.path.isfile(file):
                continue
            file = os.path.abspath(file)
            if f"{file}/".startswith(self._installed):
                continue
            stem = file.removesuffix(".py").removesuffix("/__init__")
            root = stem.removesuffix("/" + name.replace(".", "/"))
            if root == stem or root in added:
                yield file, ""
            elif is_own_import_root(root):
                top = PurePath(file).relative_to(root).parts[0]
                is_installed = root in self._inherited_path or has_import_hook(name.partition(".")[0])
                yield file, os.path.join(root, top) if is_installed else ""

    def _with_links(self, paths: set[str]) -> set[str]:
        """Add the names that `paths` had before the strategy resolved them, since a copy has no symbolic links."""
        return paths | {
            link + path.removeprefix(target)
            for target, link in self._links.items()
            for path in paths
            if f"{path}/".startswith(f"{target}/")
        }

    @contextlib.contextmanager
    def _paused(self) -> Iterator[None]:
        self._busy_threads.add(threading.get_ident())
        try:
            yield
        finally:
            self._busy_threads.discard(threading.get_ident())

    def _observe(self, note: Callable[..., None], *arguments: object) -> None:
        if threading.get_ident() not in self._busy_threads:
            # An exception would surface in the user's code. The run from the copy reports a file that was missed.
            with self._paused(), contextlib.suppress(Exception):
                note(*arguments)

    def _add(self, paths: set[str], value: object) -> None:
        if not isinstance(value, (str, bytes, PurePath, os.DirEntry)):
            return
        text = os.fsdecode(value)
        if not 0 < len(text) < _PATH_CHARACTERS_MAX:
            return
        path = os.path.abspath(text)
        if not is_own_folder(os.path.dirname(path)) or f"{path}/".startswith(self._installed):
            return
        if paths is not self._written and (path in self._written or not os.path.exists(path)):
            return
        # After `os.chdir(Path(__file__).parent)`, a relative path leads into the copy.
        if os.path.isabs(text) or self._has_changed_directory:
            paths.add(path)
        else:
            self._relative.add(path)

    def _note_event(self, event: str, arguments: tuple[Any, ...], caller: FrameType) -> None:
        path = arguments[0]
        if self._traces_calls and path not in self._opened:
            self._opened.add(path)
            self.resume_tracing()
        if _is_for_tradetui(caller):
            return
        if event == "open":
            is_output = arguments[2] & (os.O_WRONLY | os.O_TRUNC | os.O_EXCL)
            self._add(self._written if is_output else self._read, path)
        elif event == "sqlite3.connect":
            database = os.fsdecode(path).removeprefix("file:").removeprefix("//").partition("?")[0]
            if database != ":memory:":
                self._add(self._read if os.path.exists(database) else self._written, database)
                self._add(self._read, f"{database}-wal")
        elif event in ("ctypes.dlopen", "os.chdir"):
            self._has_changed_directory |= event == "os.chdir"
            self._add(self._read, path)
        elif _is_own_code(_initiator(caller).f_code.co_filename):
            self._add(self._listed, path or ".")

    def _trace(self, frame: FrameType, event: str, argument: object) -> None:
        self._calls_left -= 1
        if self._calls_left <= 0:
            sys.settrace(self._earlier_trace)
        code = frame.f_code
        caller = frame.f_back
        if caller is None or _is_own_code(code.co_filename):
            return
        if code.co_name not in _PATH_FUNCTIONS and _is_standard(code.co_filename):
            return
        if code.co_name in _PROBES or _is_own_code(caller.f_code.co_filename):
            self._observe(self._note_call, frame)

    def _note_call(self, frame: FrameType) -> None:
        name = frame.f_code.co_name
        values = _path_arguments(frame)
        if not values or _is_for_tradetui(frame):
            return
        if not _is_standard(frame.f_code.co_filename):
            for value in values:
                if "." in value or "/" in value:  # A plain word is more likely the name of a column.
                    self._add(self._mentioned, value)
                    self._add(self._folders, os.path.dirname(value))  # Native code may create the file.
        elif name in _GLOBS:
            self._note_glob(os.path.join(values[0], *(["**"] if name == "rglob" else []), *values[1:2]))
        elif name in _JOINS:
            self._add(self._folders, values[0])
        else:
            path = os.path.abspath(values[0])
            # Code that filters a folder's listing looks at unrelated files too.
            if os.path.dirname(path) not in self._listed:
                self._add(self._mentioned, values[0])
            if name in _RESOLVERS and (target := os.path.realpath(path)) != path:
                self._links[target] = path
                if path.endswith(".py"):
                    self._links[os.path.dirname(target)] = os.path.dirname(path)

    def _note_glob(self, pattern: str) -> None:
        if has_suffix(pattern) and pattern not in self._listed:
            self._listed.add(pattern)  # A generator is traced again for each match.
            for match in itertools.islice(glob.iglob(pattern, recursive=True), FILES_MAX + 1):
                self._add(self._mentioned, match)


def _path_arguments(frame: FrameType) -> list[str]:
    """Return the strings and paths among the arguments of the call that `frame` runs."""
    names, rest, keywords, local = inspect.getargvalues(frame)
    values = [local.get(name) for name in names]
    values += local.get(rest or "", ())
    values += local.get(keywords or "", {}).values()
    return [str(value) for value in values if issubclass(type(value), (str, PurePath))]


@functools.cache
def _is_own_code(file: str) -> bool:
    return file.startswith("/") and is_own_folder(os.path.dirname(file))


@functools.cache
def _is_standard(file: str) -> bool:
    return file.startswith(("<frozen", STANDARD_LIBRARY)) and "site-packages" not in file


def _initiator(frame: FrameType) -> FrameType:
    """Return the innermost frame, from `frame` outwards, that imports or is outside the standard library."""
    while frame.f_back and _is_standard(file := frame.f_code.co_filename) and "importlib" not in file:
        frame = frame.f_back
    return frame


def _is_for_tradetui(frame: FrameType) -> bool:
    return _initiator(frame).f_globals.get("__name__", "").partition(".")[0] in NAMES
