"""Lets a strategy file import the modules in its own folder."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from core.runtime.strategy_files import modules_beside

_folders: Final[list[str]] = []
"""The folders that this module added to `sys.path`, newest first."""
_modules: Final[dict[str, Path]] = {}
"""The modules that were made importable, by name."""


@contextmanager
def imports_beside(file: Path) -> Iterator[None]:
    """Make the modules that `file` imports from its folder importable, during this block and afterwards.

    Execute `file` inside the block. Installed modules take precedence.
    """
    before = sys.dont_write_bytecode
    if modules := {_name_of(path.relative_to(file.parent)): path for path in modules_beside(file)}:
        _make_importable(str(file.parent), modules)
        # Bytecode would change a session's folder of code, which the user's consent covers byte for byte.
        sys.dont_write_bytecode = True
    try:
        yield
    finally:
        sys.dont_write_bytecode = before


def _make_importable(folder: str, modules: dict[str, Path]) -> None:
    # A notebook loads strategies again after an edit, and two folders can each have a `helpers.py`.
    for name in modules.keys() & _modules.keys():
        if getattr(sys.modules.get(name), "__file__", None) == str(_modules[name]):
            del sys.modules[name]
    _modules.update(modules)
    others = [entry for entry in sys.path if entry not in _folders]
    if folder not in others:
        _folders[:] = dict.fromkeys([folder, *_folders])
        sys.path[:] = [*others, *_folders]
    importlib.invalidate_caches()


def is_beside(file: str) -> bool:
    """Return whether `file` is a module that a strategy imports from its own folder."""
    return Path(file) in _modules.values()


def _name_of(relative: Path) -> str:
    return ".".join(relative.with_suffix("").parts).removesuffix(".__init__")
