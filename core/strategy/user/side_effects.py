"""Reads a strategy's code to tell whether an extra call could leave a trace, so that such calls can be avoided."""

from __future__ import annotations

import dis
import inspect
import io
import logging
import threading
from collections.abc import Hashable, Iterator, Mapping
from contextlib import contextmanager, redirect_stdout, suppress
from itertools import pairwise
from types import CodeType, FunctionType
from typing import Final

import numpy as np

from core.session.project.importing import project_modules
from core.strategy.api import Strategy
from core.strategy.user.variables import with_nested

_OUTSIDE: Final = frozenset(
    {"write", "writelines", "writerow", "write_text", "write_bytes", "to_csv", "to_parquet", "save", "savetxt"}
    | {"savefig", "dump", "execute", "send", "sendall", "post", "urlopen", "subprocess", "random"}
)
"""Names that suggest output, a request, or a draw from a shared random generator."""
_MUTATORS: Final = frozenset(
    {"append", "appendleft", "extend", "insert", "add", "update", "setdefault", "put", "fill"}
    | {"pop", "popleft", "remove", "discard", "clear", "fit", "partial_fit"}
)
_WRITES: Final = frozenset({"STORE_SUBSCR", "STORE_SLICE", "STORE_ATTR", "DELETE_SUBSCR"})
_ATTRIBUTE_READS: Final = ("LOAD_ATTR", "LOAD_METHOD")
_SILENCING: Final = threading.Lock()


def signals_have_effects(strategy: Strategy) -> bool:
    """Return whether computing signals visibly changes the strategy, a shared variable or the outside world."""
    return _has_effects(type(strategy), vars(strategy))


def signals_change_shared_state(strategy: Strategy) -> bool:
    """Return whether computing signals visibly changes anything that a deep copy of the strategy would share."""
    return _has_effects(type(strategy), None)


@contextmanager
def silenced() -> Iterator[None]:
    """Discard what a strategy prints or logs during an extra call."""
    if not _SILENCING.acquire(blocking=False):  # Overlapping threads would restore each other's silence.
        yield
        return
    level = logging.root.manager.disable
    logging.disable(max(level, logging.WARNING))
    try:
        with redirect_stdout(io.StringIO()), np.errstate(all="ignore"):
            yield
    finally:
        logging.disable(level)
        _SILENCING.release()


def _has_effects(kind: type[Strategy], instance: Mapping[str, object] | None) -> bool:
    """Examine the methods that give signals, and the user's functions that they name.

    Changes to the instance itself count only if its attributes are given as `instance`.
    """
    # An editable installation has the base class twice, so it is recognised by its module's name.
    classes = [each for each in kind.__mro__[:-1] if not each.__module__.endswith("core.strategy.api")]
    members = [item for each in classes for item in vars(each).items()]
    attributes = {name for name, value in members if _is_data(value)} | set(instance or ())
    if instance is None:
        attributes = {name for name, value in members if not isinstance(value, Hashable)}
    pending = [value for name, value in members if name in ("signals", "all_signals")]
    modules = {getattr(each, "__module__", None) for each in (*classes, *pending)} | set(project_modules())
    visited: set[FunctionType] = set()
    while pending:
        found = pending.pop()
        function = found.__func__ if isinstance(found, (staticmethod, classmethod)) else found
        if not isinstance(function, FunctionType) or function in visited or function.__module__ not in modules:
            continue
        visited.add(function)
        for code in with_nested(function.__code__):
            variables = _shared_variables(function, code)
            if not _OUTSIDE.isdisjoint(code.co_names) or _writes(code, variables, attributes):
                return True
            if instance is not None and _assigns_to_self(code):
                return True
            for name, value in variables.items():
                pending.append(value)
                if name in code.co_freevars and isinstance(value, FunctionType):  # a function that it wraps
                    modules.add(value.__module__)
                elif inspect.ismodule(value) and value.__name__ in modules:
                    pending += map(vars(value).get, code.co_names)
            pending += [value for name, value in members if name in code.co_names]
    return False


def _shared_variables(function: FunctionType, code: CodeType) -> dict[str, object]:
    """Return the globals that `code` names, and the variables that `function` has captured."""
    variables = {name: function.__globals__[name] for name in code.co_names if name in function.__globals__}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # not assigned yet
            variables[name] = cell.cell_contents
    return variables


def _is_data(value: object) -> bool:
    return not (inspect.ismodule(value) or inspect.isroutine(value))


def _assigns_to_self(code: CodeType) -> bool:
    pairs = pairwise(dis.get_instructions(code))
    return any(each.opname == "STORE_ATTR" and previous.argrepr.endswith("self") for previous, each in pairs)


def _writes(code: CodeType, variables: Mapping[str, object], attributes: set[str]) -> bool:
    """Return whether `code` assigns to one of the shared `variables` or `attributes`, or changes it in place."""
    # `seen`, `seen[at] = x` and `seen.append` all begin at the same position in the source.
    shared_starts: set[object] = set()
    for instruction in dis.get_instructions(code):
        operation = instruction.opname
        name = instruction.argval
        start = tuple(instruction.positions or ())[::2]
        if operation == "STORE_GLOBAL" or (operation == "STORE_DEREF" and name in variables):
            return True
        if operation in _ATTRIBUTE_READS:
            if name in _MUTATORS and start in shared_starts:
                return True
            if name in attributes:
                shared_starts.add(start)
        elif operation in ("LOAD_GLOBAL", "LOAD_DEREF"):
            if name in variables and _is_data(variables[name]):
                shared_starts.add(start)
        elif operation in _WRITES and start in shared_starts:
            return True
    return False
