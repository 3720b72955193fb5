"""Loads the new function of `--try OLD=NEW`."""

from __future__ import annotations

import gc
import importlib
import inspect
import os
import sys
from collections.abc import Callable
from typing import Any

from .checkpoint import Checkpoint
from .values import without_addresses


class CandidateError(Exception):
    """The new function cannot be loaded; the message says why."""


def load_candidate(name: str, old_name: str, old: Callable[..., Any]) -> Callable[..., Any]:
    """Return the function `MODULE:FUNCTION`. Importing its module leaves the global random generators unchanged."""
    module_name, _, qualified_name = name.partition(":")
    home = _namespace_of(old, old_name.partition(":")[0])
    # Frameworks such as freqtrade load a strategy without entering it in `sys.modules`.
    members = home if old_name.startswith(f"{module_name}:") else vars(_import(module_name, home))
    first, *others = qualified_name.split(".")
    if first not in members:
        raise CandidateError(_not_found(name, first, list(members)))
    found = members[first]
    for part in others:
        if not hasattr(found, part):
            raise CandidateError(_not_found(name, part, dir(found)))
        found = getattr(found, part)
    if not callable(found):
        raise CandidateError(f"{name} is a {type(found).__name__}, not a function")
    if inspect.iscoroutinefunction(found) and not inspect.iscoroutinefunction(old):
        raise CandidateError(f"{name} is a coroutine function, but {old_name} is not")
    if inspect.ismethod(found) and old.__code__.co_varnames[:1] == ("cls",):
        found = found.__func__  # The class is among the arguments of the call.
    function: Callable[..., Any] = found
    return function


def load_in_copy(name: str, old_name: str, old: Callable[..., Any]) -> Callable[..., Any]:
    """Load the new function in a forked copy of the program.

    If that imports numba and fails, retry with numba's cache read-only, because the copy may not write files.
    """
    had_numba = "numba" in sys.modules
    try:
        return load_candidate(name, old_name, old)
    except CandidateError:
        if had_numba or not keep_numba_from_writing():
            raise
    return load_candidate(name, old_name, old)


def keep_numba_from_writing() -> bool:
    """Make `cache=True` only read numba's cache, because a copy may not write. Return whether numba is loaded.

    numba has no setting for this. If a later version lacks these methods, its writes are refused like any others.
    """
    caching = sys.modules.get("numba.core.caching")
    for kind, method in (("_CacheLocator", "ensure_cache_path"), ("Cache", "save_overload")):
        if hasattr(getattr(caching, kind, None), method):
            setattr(getattr(caching, kind), method, lambda *_: None)
    return caching is not None


def parameter_notes(old: Callable[..., Any], new: Callable[..., Any]) -> list[str]:
    """Return a note if the two signatures differ.

    Comparing results would not reveal a changed default, because the probe passes the old defaults to both functions.
    """
    try:
        first, second = (inspect.signature(each, follow_wrapped=False).parameters for each in (old, new))
    except (TypeError, ValueError):
        return []
    if any(each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD) for each in (*first.values(), *second.values())):
        return []
    shown = [[_parameter(each) for each in parameters.values()][: len(first)] for parameters in (first, second)]
    for before, after in zip(*shown):
        if before != after:
            return [f"the parameter {before} became {after}, but the new function got the old one's value"]
    return []


def _parameter(parameter: inspect.Parameter) -> str:
    return without_addresses(str(parameter.replace(annotation=parameter.empty)))


def _namespace_of(old: Callable[..., Any], module_name: str) -> dict[str, Any]:
    """Return the globals of the module that defines `old`, which may be a decorator's wrapper from another module."""
    functions = [old]
    for function in functions:
        if function.__globals__.get("__name__") in (module_name, "__main__"):
            return function.__globals__
        inner = [each for cell in function.__closure__ or () for each in gc.get_referents(cell)]
        functions += [each for each in inner if inspect.isfunction(each) and each not in functions]
    return vars(sys.modules[module_name]) if module_name in sys.modules else old.__globals__


def _import(module_name: str, home: dict[str, Any]) -> Any:
    _alias_main()
    if module_name in sys.modules:
        return sys.modules[module_name]
    folders = [os.getcwd(), os.path.dirname(os.path.abspath(home.get("__file__") or "-"))]
    added = [folder for folder in dict.fromkeys(folders) if folder not in sys.path]
    generators = Checkpoint([])
    sys.path += added
    try:
        return importlib.import_module(module_name)
    except (Exception, SystemExit) as error:
        if isinstance(error, ModuleNotFoundError) and f"{module_name}.".startswith(f"{error.name}."):
            raise CandidateError(
                f"no module named {module_name}: put it in the working directory, next to the old function's file, "
                "or on the program's PYTHONPATH"
            ) from error
        raise CandidateError(f"importing {module_name} failed: {type(error).__name__}: {error}") from error
    finally:
        sys.path[:] = [folder for folder in sys.path if folder not in added]
        generators.restore()


def _alias_main() -> None:
    """Make `import bot` return the running script `bot.py`. Importing it again would run the program a second time."""
    main = sys.modules["__main__"]
    file = getattr(main, "__file__", None) or ""
    name = getattr(main.__spec__, "name", None) or os.path.splitext(os.path.basename(file))[0]
    if name:
        sys.modules.setdefault(name, main)


def _not_found(name: str, missing: str, names: list[str]) -> str:
    import difflib  # Rarely needed, and slow to import.

    near = difflib.get_close_matches(missing, [each for each in names if not each.startswith("__")], cutoff=0.5)
    return f"{name} was not found" + (f"; near matches: {', '.join(near)}" if near else "")
