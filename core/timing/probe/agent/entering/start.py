"""The first code that runs in a profiled program and in its Python children. `children` says why it imports little."""

from __future__ import annotations

import os
import sys

from ..children.deferred import CHILD_VARIABLE, DeferredProbe, needs_probe_at_once

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import ModuleType
    from typing import Any

CYCLE_MODULES_FILE = "cycle-modules"
"""Lists the modules that have a cycle, and `ANY_MODULE` if the collector may choose one. `json` is slow to import."""
ANY_MODULE = "*"
_FOLDER = os.path.dirname(os.path.dirname(os.path.dirname(__file__)))
_deferred: list[DeferredProbe] = []
"""In a child process, what loads the probe."""


class _IdleMarks:
    """Stands in for the module `marks`, and for every mark and switch, if the probe can no longer be loaded."""

    def __init__(self, name: str = "cycle") -> None:
        self.name = name
        self.imported: set[str] = set()
        self.cycle = self.span = self.switch = type(self)

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        pass

    def __call__(self, function: object) -> object:
        return function

    def __bool__(self) -> bool:
        return False


def load_marks() -> Any:
    """Return the module with the working marks. A child that asks for them may be the bot."""
    for each in _deferred:
        each.load()
    try:
        from .. import marks
    except ImportError:  # The collector has ended, and removed the folder.
        return _IdleMarks()

    return marks


class MarksImporter:
    """Supplies `tradetui.probe` to a program in whose environment tradetui is not installed."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> Any:
        if name not in ("tradetui", "tradetui.probe"):
            return None
        return sys.modules["_frozen_importlib"].ModuleSpec(name, self, is_package=True)

    def create_module(self, spec: object) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        if module.__name__ == "tradetui.probe":
            marks = load_marks()
            vars(module).update(cycle=marks.cycle, span=marks.span, switch=marks.switch)
            marks.imported.add("cycle")


def _prepare_imports() -> None:
    sys.path[:] = [path for path in sys.path if path != _FOLDER]
    sys.meta_path.append(MarksImporter())


def _start(is_child: bool, main_module: str) -> Any:
    from ..probe import start_probe

    return start_probe(is_child, main_module)


def _start_in_child(main_module: str) -> None:
    try:
        with open(os.path.join(_FOLDER, CYCLE_MODULES_FILE), encoding="utf-8") as file:
            modules = file.read().splitlines()
        # A spawned process is about to run its parent's script, which is not among its own arguments.
        may_run_named_script = main_module == "__mp_main__" and ANY_MODULE not in modules
        if may_run_named_script or needs_probe_at_once(modules):
            _start(True, main_module)
            return
    except (ImportError, OSError):  # The collector has ended, and removed the folder.
        return
    deferred = DeferredProbe(modules, _start)
    _deferred.append(deferred)
    deferred.install(has_timer=ANY_MODULE in modules)


def enter_child() -> None:
    """Prepare a dormant probe in a process that `multiprocessing` has spawned."""
    _prepare_imports()
    _start_in_child("__mp_main__")


def enter_program() -> None:
    """Start the probe, then import the user's `sitecustomize`, if any, which the probe's file of that name shadows."""
    _prepare_imports()
    paths = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    if _FOLDER in paths:  # A subinterpreter comes here too, after the folder has been removed.
        del os.environ["PYTHONPATH"]
        if others := [path for path in paths if path != _FOLDER]:
            os.environ["PYTHONPATH"] = os.pathsep.join(others)
        if os.environ.pop(CHILD_VARIABLE, ""):
            _start_in_child("__main__")
        else:
            _start(False, "__main__")
    ours = sys.modules.pop("sitecustomize")
    try:
        __import__("sitecustomize")
    except ImportError as error:
        if error.name != "sitecustomize":
            raise
    finally:
        sys.modules.setdefault("sitecustomize", ours)
