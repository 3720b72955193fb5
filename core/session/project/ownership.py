"""Tells the user's own files from those of Python, installed packages, tradetui and the operating system."""

from __future__ import annotations

import contextlib
import functools
import glob
import os
import sys
from importlib.machinery import PathFinder
from pathlib import Path
from typing import Final

from core.own_packages import NAMES, root

STANDARD_LIBRARY: Final = os.path.dirname(os.__file__)

_SYSTEM: Final = frozenset(("/proc", "/sys", "/dev", "/etc", "/lib", "/usr/bin", "/usr/lib", "/usr/share"))
_GENERATED: Final = frozenset(("site-packages", "dist-packages", "node_modules", "__pycache__"))
_ENVIRONMENT_PARTS: Final = frozenset(("bin", "etc", "include", "lib", "lib64", "share", "ssl"))


def is_environment(folder: str | Path) -> bool:
    """Return whether `folder` is a virtual environment or a conda environment."""
    return any(os.path.exists(os.path.join(folder, name)) for name in ("pyvenv.cfg", "conda-meta"))


def is_session(folder: Path) -> bool:
    return os.path.isfile(folder / "session.toml") and os.path.isdir(folder / "keys")


@functools.lru_cache(maxsize=8192)
def is_own_folder(folder: str) -> bool:
    """Return whether the files in `folder`, an absolute path, belong to the user."""
    parent, name = os.path.split(folder)
    if not name:
        return True
    if name in _GENERATED or folder in _SYSTEM or folder == STANDARD_LIBRARY or not is_own_folder(parent):
        return False
    if name in NAMES and parent == str(root()):
        return False
    # After `python -m venv .`, the environment's top folder is also the project's.
    return not (name in _ENVIRONMENT_PARTS and is_environment(parent))


def has_import_hook(package: str) -> bool:
    """Return whether `package` can be imported without `sys.path`, as some editable installations arrange."""
    hooks = sys.meta_path[sys.meta_path.index(PathFinder) + 1 :]
    return any(hook.find_spec(package, None) for hook in hooks if hasattr(hook, "find_spec"))


def own_search_path() -> list[str]:
    """Return the folders of `sys.path` that hold the user's code, as absolute paths."""
    folders = dict.fromkeys(os.path.abspath(entry) for entry in sys.path if isinstance(entry, str))
    return [folder for folder in folders if is_own_import_root(folder)]


def is_own_import_root(folder: str) -> bool:
    """Return whether the modules in `folder` are the user's, and were not put there by `pip install --target`."""
    if folder == str(root()) or not os.path.isdir(folder) or not is_own_folder(folder):
        return False
    return not glob.glob("*.dist-info", root_dir=folder)


def installed_prefixes() -> tuple[str, ...]:
    """Return what `pip install --target` has put into the folders of `sys.path`, as paths with a final slash."""
    folders = {os.path.abspath(entry) for entry in sys.path if isinstance(entry, str)}
    found: set[str] = set()
    for folder in filter(is_own_folder, folders):
        for record in glob.glob("*.dist-info/RECORD", root_dir=folder):
            with contextlib.suppress(OSError, ValueError), open(os.path.join(folder, record), encoding="utf-8") as rows:
                names = {row.partition(",")[0].partition("/")[0] for row in rows}
                found.update(f"{folder}/{name}/" for name in names)
    return tuple(found)
