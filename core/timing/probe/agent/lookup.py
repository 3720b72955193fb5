"""Inspects the program's modules and functions. Only `__dict__` is read, so that no property or proxy runs."""

from __future__ import annotations

import os
import sys
from functools import lru_cache
from types import CodeType, FunctionType, MethodType, ModuleType

from .hooks import COROUTINE, GENERATORS
from .system.descriptors import has_name_ending

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from typing import Any

    Namespace = dict[str, Any]

STDLIB = os.path.dirname(os.__file__) + os.sep
ABSENT = object()
MAIN_MODULES = ("__main__", "__mp_main__")
"""The script's module, and its name in a process that `multiprocessing` has spawned."""
_main_names = ["__main__"]


def vars_of(owner: Any) -> Any:
    try:
        return (type if issubclass(type(owner), type) else object).__getattribute__(owner, "__dict__")
    except (AttributeError, TypeError):
        return {}


def member_of(owner: Any, name: str) -> Any:
    classes = owner.__mro__ if issubclass(type(owner), type) else (owner, *type(owner).__mro__)
    for each in classes:
        members = vars_of(each)
        if name in members:
            return members[name]
        if name.startswith("__") and issubclass(type(each), type):
            mangled = "_" + each.__name__.lstrip("_") + name
            if mangled in members:
                return members[mangled]
    return ABSENT


def at_path(namespace: Namespace, path: str) -> Any:
    """Return the member of a module with the dotted name `path`, or `ABSENT`."""
    head, *rest = path.split(".")
    target = namespace.get(head, ABSENT)
    for name in rest:
        target = target if target is ABSENT else member_of(target, name)
    return target


def layers_of(target: Any) -> list[FunctionType]:
    """Return the Python functions that a call of `target` passes through, from the outermost decorator inwards."""
    layers = []
    for _ in range(12):
        kind, members = type(target), vars_of(target)
        if issubclass(kind, (staticmethod, classmethod, MethodType)):
            target = target.__func__
        elif issubclass(kind, property):
            target = target.fget
        elif kind is FunctionType:
            layers.append(target)
            inner = members.get("__wrapped__")
            if inner is None and "<locals>" in target.__qualname__:  # a decorator without `functools.wraps`
                inner = next((each for each in _cells(target).values() if type(each) is FunctionType), None)
            target = inner
        elif "py_func" in members:  # numba, which compiles from the function's bytecode
            return []
        elif "__wrapped__" in members:
            target = members["__wrapped__"]
        elif kind.__name__ == "cached_property":
            target = members.get("func")
        else:
            break
    return layers


def timed_layer(layers: list[FunctionType]) -> FunctionType:
    """Return the layer to time. A plain decorator of a coroutine function returns at once, so it is passed over."""
    return next((layer for layer in layers if layer.__code__.co_flags & COROUTINE), layers[0])


def definition_among(objects: Iterable[Any], name: str) -> FunctionType | None:
    """Return the standard library's own function `MODULE:FUNCTION`, or gevent's version, if it is among `objects`."""
    module, _, path = name.partition(":")
    homes = (module, f"gevent.{module}")
    for each in objects:
        # `functools.wraps` copies a function's names, but not its globals.
        if type(each) is FunctionType and each.__qualname__ == path and each.__globals__.get("__name__") in homes:
            return each
    return None


def _cells(function: FunctionType) -> Namespace:
    cells = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or ()):
        try:
            cells[name] = cell.cell_contents
        except ValueError:  # noqa: PERF203
            continue
    return cells


def refusal_of(target: Any, layers: list[FunctionType]) -> str:
    """Return why `target` cannot be timed, or "" if it can. `layers` is the result of `layers_of(target)`."""
    if issubclass(type(target), type):
        return "it is a class; name one of its methods"
    if not layers:
        kind = "compiled or built in" if callable(target) else f"a {type(target).__name__}, not a function"
        return f"it is {kind}; name a Python function that calls it"
    if any(layer.__code__.co_flags & GENERATORS for layer in layers):
        return "it is a generator, which runs in pieces; name the function that consumes it"
    return ""


def module_names(namespace: Namespace) -> list[str]:
    """Return all names under which the user may refer to a module.

    The last name is the one to display, such as `bot` for the main module of `python bot.py`.
    """
    names = [str(namespace.get("__name__"))]
    if names[0] in MAIN_MODULES:
        names = ["__main__", *_script_names(str(namespace.get("__file__")))]
        if getattr(namespace.get("__spec__"), "name", None):
            names.append(namespace["__spec__"].name)
        if len(names) > 1:
            _main_names[:] = names
        return _main_names  # Python deletes a script's `__file__` before the exit handlers run.
    return names


@lru_cache(maxsize=16)
def _script_names(file: str) -> list[str]:
    parts = os.path.abspath(file)[:-3].split(os.sep) if file.endswith(".py") else []
    return [".".join(parts[-count:]) for count in range(len(parts) - 1, 0, -1)]


@lru_cache(maxsize=256)
def _has_distributions(folder: str) -> bool:
    try:
        return has_name_ending(folder, ".dist-info")
    except OSError:
        return folder.endswith((".egg", ".whl", ".zip"))


def is_installed(file: str, module: str) -> bool:
    """Return whether a module was imported from a folder that an installer fills, as `pip install --target` does."""
    folder = file.rsplit(os.sep, module.count(".") + 1 + file.endswith("__init__.py"))[0]
    script = str(vars_of(sys.modules.get("__main__")).get("__file__"))
    return "-packages" + os.sep in file or (_has_distributions(folder) and os.path.dirname(script) != folder)


def module_name(namespace: Namespace, code: CodeType) -> str:
    """Return the name to display for the module of `code`. zipline runs a file in a namespace without a name."""
    return module_names(namespace)[-1] if "__name__" in namespace else os.path.basename(code.co_filename).split(".")[0]


def name_of(function: FunctionType) -> str:
    return f"{module_name(function.__globals__, function.__code__)}:{function.__qualname__}"


def home_of(value: Any) -> str | None:
    """Return the name of the module that defines a class or function."""
    layers = layers_of(value)
    return layers[-1].__module__ if layers else vars_of(value).get("__module__")


def members_of(namespace: Namespace, prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Yield a module's members and the members of its classes, with their dotted names."""
    for name, value in list(namespace.items()):
        yield f"{prefix}{name}", value
        if issubclass(type(value), type) and value.__qualname__ == f"{prefix}{name}":
            yield from members_of(vars_of(value), f"{prefix}{name}.")


def overrides_of(name: str) -> Iterator[Any]:
    """Yield the Python functions that override the method `MODULE:Class.method` in subclasses."""
    module, _, path = name.partition(":")
    owner, _, method = path.rpartition(".")
    classes = [vars_of(sys.modules.get(module)).get(owner)]
    for each in classes if isinstance(classes[0], type) else ():
        classes += type.__subclasses__(each)
        if each is not classes[0] and layers_of(vars_of(each).get(method)):
            yield vars_of(each)[method]


def defined_in(code: CodeType, prefix: str = "") -> Iterator[str]:
    """Yield the dotted names of the functions and methods that a module's code defines, without running it."""
    for inner in code.co_consts:
        if isinstance(inner, CodeType) and not inner.co_name.startswith(("<", "__annotate")):
            if inner.co_flags & 1:  # A class body has no fast locals.
                yield prefix + inner.co_name
            else:
                yield from defined_in(inner, f"{prefix}{inner.co_name}.")


def _names_used(code: CodeType) -> list[str]:
    inner = [name for each in code.co_consts if isinstance(each, CodeType) for name in _names_used(each)]
    return list(dict.fromkeys([*code.co_names, *inner]))


def callees_of(function: FunctionType, arguments: tuple[Any, ...]) -> Iterator[tuple[Any, Any]]:
    """Yield each callable that `function` may call, with the object that the callable is a member of, or None.

    The guess is based on the names in the function's code and on `arguments`.
    """
    names = _names_used(function.__code__)
    roots = [function.__globals__.get(name) for name in names] + [*arguments, *_cells(function).values()]
    found: list[tuple[Any, Any, int]] = [(value, None, 0) for value in roots]
    seen: set[int] = set()
    for value, owner, depth in found:
        kind = type(value)
        if id(value) in seen or len(seen) > 300:
            continue
        seen.add(id(value))
        if layers_of(value):
            yield value, value.__self__ if kind is MethodType else owner
        elif kind in (list, tuple, dict):
            if len(value) <= 32 and depth < 3:
                found += [(each, None, depth + 1) for each in list(value.values() if kind is dict else value)]
        elif depth < 3 and (kind is ModuleType or kind.__module__ != "builtins" or kind is type):
            members = [member_of(value, name) for name in names]
            found += [(each, value, depth + 1) for each in members if each is not ABSENT]
