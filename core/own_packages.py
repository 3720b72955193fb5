"""Makes `core`, `net`, `tui` and `kernels` import our packages even if other code uses the same names.

The wheel installs this file as `_tradetui/__init__.py` and the four packages inside that folder, so it overwrites no
other distribution's files. `own_packages.pth` appends the folder to `sys.path`: a project's own `core/` and Hugging
Face's `kernels` come first in their programs, and `import core` finds ours if the name is free. Our own processes move
the folder to the front.

This file runs before the packages can be found, so it imports only the standard library.
"""

from __future__ import annotations

import functools
import os
import runpy
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import ModuleType
from typing import Final

NAMES: Final = ("core", "kernels", "net", "tui")
LAUNCHER: Final = Path(__file__).resolve()
"""This file. As a script it does what `python -m` does, with our packages first. Installed systemd units name it."""

_private_modules: Final[dict[str, ModuleType]] = {}
"""Our modules that `borrowed_names` imported, kept here while they are not in `sys.modules`."""
_borrowing: Final = threading.RLock()


@functools.cache
def root() -> Path:
    """Return the folder that holds our packages: the wheel's private folder or a checkout."""
    here = LAUNCHER.parent
    # An editable installation has only a copy of this file, and the checkout on `sys.path`.
    for folder in (here, here.parent, *map(Path, sys.path)):
        if _holds_our_packages(folder):
            return folder.resolve()
    raise ImportError("tradetui's packages were not found; if its checkout was moved, install it again")


def needs_launcher() -> bool:
    """Return whether `python -m core...` could fail to find tradetui's packages, or import others of the same name."""
    return root() == LAUNCHER.parent or any(_has_rival(entry, NAMES) for entry in sys.path)


def prefer(names: Sequence[str] = NAMES) -> None:
    """Edit `sys.path` so that importing any of `names` finds tradetui's package, not another of the same name."""
    ours = str(root())
    for index, entry in enumerate(sys.path):
        if entry == ours:
            return
        if _has_rival(entry, names):
            sys.path.insert(index, ours)
            return
    sys.path.append(ours)


@contextmanager
def borrowed_names() -> Iterator[None]:
    """Make `import core`, `import kernels` and so on find tradetui's packages inside the `with` block.

    If the program has its own packages with these names, they are swapped out of `sys.modules` until the block ends.
    Other threads must not import them meanwhile.
    """
    with _borrowing:
        if all(map(_imports_ours, ("core", "kernels", "net"))):
            yield
            return
        theirs, path, finders = _take_modules(), sys.path[:], sys.meta_path[:]
        sys.modules.update(_private_modules)
        sys.path.insert(0, str(root()))
        try:
            yield
        finally:
            _private_modules.update(_take_modules())
            sys.modules.update(theirs)
            sys.path[:], sys.meta_path[:] = path, finders


def _take_modules() -> dict[str, ModuleType]:
    return {name: sys.modules.pop(name) for name in list(sys.modules) if name.partition(".")[0] in NAMES}


@functools.cache
def _holds_our_packages(folder: Path) -> bool:
    return os.path.isfile(folder / "core/session/process/module_command.py")


def _imports_ours(name: str) -> bool:
    spec: ModuleSpec | None = sys.modules[name].__spec__ if name in sys.modules else PathFinder.find_spec(name)
    return spec is not None and spec.origin is not None and _is_our_package(spec.origin)


@functools.cache
def _is_our_package(origin: str) -> bool:
    """Cached, because `Market.indicators` asks at every step."""
    return _holds_our_packages(Path(origin).parent.parent)


def _has_rival(entry: str, names: Sequence[str]) -> bool:
    # A folder without `__init__.py` has no origin, and never shadows our packages, wherever it is on the path.
    found = any((spec := PathFinder.find_spec(name, [entry])) and spec.origin for name in names)
    return found and Path(entry).resolve() != root()


if __name__ == "__main__":
    # `python -P THIS_FILE -m MODULE ARGUMENTS`, as `module_command` writes it.
    prefer()
    del sys.argv[:2]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
