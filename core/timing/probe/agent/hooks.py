"""Intercepts the calls of a function, through every existing reference to it.

`sys.monitoring` does that without changing the function. Before Python 3.12, and to call something else in the
function's place, its code is exchanged.
"""

from __future__ import annotations

import gc
import os
import sys
from _weakref import proxy
from functools import partial
from types import CodeType, FunctionType

from .hooking.atomic import as_subscript, atomic
from .hooking.files import OWN_FILES, hide_files, hide_frames
from .hooking.monitoring import MONITOR
from .rewriting import BLOCK, building_tree, with_block
from .spans import Span

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

COROUTINE = 0x80
GENERATOR = 0x20
ASYNC_GENERATOR = 0x200
VARARGS = 0x04
_VARKEYWORDS = 0x08
GENERATORS = GENERATOR | ASYNC_GENERATOR
FOLDER = os.path.dirname(os.path.dirname(__file__))
"""The private folder that holds this package and `sitecustomize.py`."""

_STUB = """
def outer({free}):
    {async_}def stub({parameters}):
        try:
            return {await_}"<hook>".call({arguments})
        except:
            "<hook>".hide_frames()
            raise
        ({free})
"""


_CODE: Any = vars(FunctionType)["__code__"]
running_code: Callable[[FunctionType], CodeType] = _CODE.__get__
"""Returns the code that a call of the function runs."""
NO_FUNCTION = FunctionType((lambda: None).__code__, {})
"""Takes the place of a function that the probe has released. Its code is never exchanged."""
_RUNNING_CODE = as_subscript(running_code)
_copied: dict[int, tuple[CodeType, CodeType]] = {}
"""The original and the copy for each unchanged copy of code, by the copy's id."""
_has_ended = False


class _Original(tuple):  # type: ignore[type-arg]
    """The last constant of exchanged code. It holds the code that was replaced."""


def _replaced_by(code: CodeType, kind: type = _Original, type_of: type = type) -> CodeType:
    # The defaults keep this working while the interpreter shuts down and clears the globals.
    constants = code.co_consts
    original: CodeType = constants[-1][0] if constants and type_of(constants[-1]) is kind else code
    return original


def original_of(code: CodeType) -> CodeType:
    """Return the program's code that `code` stands in for, or `code` itself."""
    copied = _copied.get(id(code))
    return copied[0] if copied else _replaced_by(code)


def begin_hooks(has_tries: bool) -> None:
    """Prepare the interpreter for hooks. Raise RuntimeError if that fails."""
    hide_files()
    if not MONITOR.start() or has_tries:
        _hide_exchanges()


def _hide_exchanges() -> None:
    """Make every function's `__code__` give the original code: numba and cloudpickle fail on exchanged code."""
    read = running_code
    original = _replaced_by
    # Specialised bytecode would keep a bare pointer to a getter that is a plain function, even after `end_hooks`.
    _define_code(property(partial(lambda function: original(read(function))), _CODE.__set__, _CODE.__delete__))
    code = hide_frames.__code__
    if FunctionType(with_object(code, BLOCK, None, code), {}).__code__ is not code:
        raise RuntimeError("this Python does not let the probe hide its code")


def end_hooks(restore: Callable[[], None]) -> None:
    """Refuse further exchanges, even one that another thread has begun. Call `restore`, and undo `begin_hooks`."""
    global _has_ended
    _has_ended = True
    restore()
    MONITOR.stop()
    if vars(FunctionType)["__code__"] is not _CODE:
        _define_code(_CODE)


def _define_code(descriptor: object) -> None:
    # The attributes of a built-in type can be changed only in the dictionary behind its read-only view.
    members = gc.get_referents(vars(FunctionType))[0]
    _previous, members["__code__"] = members["__code__"], descriptor  # The type cache points to it until it is cleared.
    (getattr(sys, "_clear_internal_caches", None) or sys._clear_type_cache)()


def with_object(template: CodeType, placeholder: str, value: object, original: CodeType) -> CodeType:
    """Return `template` with `value` for the constant `placeholder`, as a replacement for `original`."""
    constants = (value if type(each) is str and each == placeholder else each for each in template.co_consts)
    return template.replace(co_consts=(*constants, _Original((original,))))


def exchange_code(function: FunctionType, original: CodeType, code: CodeType) -> None:
    """Make `function` run `code`, unless the program itself has replaced the `original`."""
    if original_of(running_code(function)) is original:
        _CODE.__set__(function, original if _has_ended else code)


def is_probe_code(code: CodeType) -> bool:
    return code.co_filename.startswith(OWN_FILES) or any(type(each) is Hook for each in code.co_consts)


def _stub_code(code: CodeType, hook: Hook) -> CodeType:
    """Return code with the signature, free variables and location of `code` that passes each call to `hook.call`."""
    import _ast

    names, count = list(code.co_varnames), code.co_argcount
    keywords = names[count : count + code.co_kwonlyargcount]
    rest = names[count + len(keywords) :]
    star = ["*" + rest.pop(0)] if code.co_flags & VARARGS else []
    stars = ["**" + rest[0]] if code.co_flags & _VARKEYWORDS else []
    parameters = names[:count] + (star or ["*"] * bool(keywords)) + keywords + stars
    if code.co_posonlyargcount:
        parameters.insert(code.co_posonlyargcount, "/")
    is_async = bool(code.co_flags & COROUTINE)
    source = _STUB.format(
        free=", ".join(code.co_freevars),
        parameters=", ".join(parameters),
        arguments=", ".join(names[:count] + star + [f"{name}={name}" for name in keywords] + stars),
        async_="async " * is_async,
        await_="await " * is_async,
    )
    # With everything on one line, a stack that shows the stub points at the function's `def`.
    (tree,) = building_tree(partial(compile, source, "", "exec", _ast.PyCF_ONLY_AST, dont_inherit=True))
    parts = [tree]
    for part in parts:
        if isinstance(part, list):
            parts += part
        elif isinstance(part, _ast.AST):
            parts += [getattr(part, field, None) for field in part._fields]
            if part._attributes:  # Nodes without a position, such as `Load`, are shared by all trees.
                vars(part).update(lineno=1, end_lineno=1, col_offset=0, end_col_offset=0)
    stub: Any = compile(tree, code.co_filename, "exec", dont_inherit=True)
    for _ in ("outer", "stub"):
        stub = next(constant for constant in stub.co_consts if isinstance(constant, CodeType))
    changes: dict[str, Any] = {
        name: getattr(code, name) for name in ("co_name", "co_qualname", "co_firstlineno") if hasattr(code, name)
    }
    return with_object(stub.replace(**changes), "<hook>", hook, code)


class Tap:
    """Runs a block around the body of one function. That adds no frame to the stack."""

    def __init__(self, function: FunctionType) -> None:
        self.function = function
        self.code = original_of(running_code(function))
        self._replacement = self.code
        """The code that the function has while it is intercepted."""
        self._bypass = self.code
        """The code that the function has during `bypass`."""
        self._template: CodeType | None = None
        self._monitored_block: object = None
        self._has_lines = False
        self._is_wanted = False

    @property
    def is_current(self) -> bool:
        """False if the program has given the function other code, as tools for hot reloading do."""
        return original_of(running_code(self.function)) is self.code

    @property
    def is_free(self) -> bool:
        """Whether nothing intercepts the function."""
        return running_code(self.function) is self.code and MONITOR.block_of(self.code) is None

    def prepare_block(self, has_lines: bool) -> bool:
        """Return whether `use_block` is possible. With `has_lines`, the block also learns of each finished line."""
        self._has_lines = has_lines
        if not MONITOR.is_on:
            self._template = with_block(self.code, has_lines)
            return self._template is not None
        # Events belong to code, and all the wrappers that one decorator returns share theirs.
        if "<locals>" in self.code.co_qualname:
            self._replacement = self._copy()
        return True

    def _copy(self) -> CodeType:
        copy = self.code.replace()
        _copied[id(copy)] = (self.code, copy)
        return copy

    def use_block(self, block: object) -> None:
        """Set the block that the next `exchange(True)` installs."""
        self.exchange(False)
        if self._template is None:
            self._monitored_block = block
        else:
            self._replacement = with_object(self._template, BLOCK, block, self.code)

    def exchange(self, wanted: bool) -> None:
        """Begin or end the interception."""
        self._is_wanted = wanted
        block = self._monitored_block
        if block is not None and wanted:
            MONITOR.set_block(self._replacement, block, self._has_lines)
        elif block is not None and MONITOR.block_of(self._replacement) is block:
            MONITOR.set_block(self._replacement, None)
        running = running_code(self.function)
        code = self._replacement if wanted else self.code
        if running is not code and (wanted or running is self._replacement or running is self._bypass):
            exchange_code(self.function, self.code, code)

    def bypass(self) -> None:
        """Let further calls run at full speed until `resume`, while the open calls still report their end."""
        if self._bypass is self._replacement:
            self._bypass = self._copy()
        if self._is_wanted:
            exchange_code(self.function, self.code, self._bypass)

    @atomic
    def resume(self) -> None:
        if _RUNNING_CODE[self.function] is self._bypass:
            self.function.__code__ = self._replacement if self._is_wanted and not _has_ended else self.code

    def release(self) -> None:
        """Restore the function for good, and drop all references to it.

        A traceback or coroutine may still hold the exchanged code, whose constants lead here. Python collects no
        reference cycle through code, so the function's globals would never be finalised.
        """
        self.exchange(False)
        MONITOR.forget(self._replacement)
        _copied.pop(id(self._replacement), None)
        _copied.pop(id(self._bypass), None)
        self.function = NO_FUNCTION
        self._monitored_block = None
        self._replacement = self.code


class Hook(Tap):
    """Intercepts the function of a span, with a block or with a stub that passes every call to `call`."""

    hide_frames = staticmethod(hide_frames)

    def __init__(self, function: FunctionType, span: Span) -> None:
        super().__init__(function)
        self.span = span
        self.clone = FunctionType(
            self.code, function.__globals__, function.__name__, function.__defaults__, function.__closure__
        )
        """A copy of the function that always has the original code."""
        self.clone.__kwdefaults__, self.clone.__qualname__ = function.__kwdefaults__, function.__qualname__
        self.call: Callable[..., Any] = self.clone
        self.has_stub = False
        self.is_fixed = False
        """Whether the hook cannot take another block, because it has a stub or times a named cycle."""

    def use_stub(self, call: Callable[..., Any]) -> None:
        """A stub needs no source and can call another function instead, but it adds frames to the stack."""
        self.exchange(False)
        self.has_stub = self.is_fixed = True
        self.call = call
        self._monitored_block = None
        self._replacement = _stub_code(self.code, self)

    def release(self) -> None:
        function = self.function
        if function is not NO_FUNCTION:
            super().release()
            self.call = proxy(function)  # A stub may have been entered already.
            self.clone = NO_FUNCTION
