"""Intercepts a function by exchanging its code, which reaches every existing reference to the function.

Reading `__code__` still gives the original, so code that compiles, pickles or hashes the function is unaffected.
"""

from __future__ import annotations

import gc
import os
import sys
from _weakref import proxy
from functools import partial
from types import CodeType, FunctionType

from .rewriting import BLOCK, building_tree
from .spans import Span

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

COROUTINE, GENERATOR, ASYNC_GENERATOR, _VARARGS, _VARKEYWORDS = 0x80, 0x20, 0x200, 0x04, 0x08
GENERATORS = GENERATOR | ASYNC_GENERATOR
FOLDER = os.path.dirname(os.path.dirname(__file__))
"""The private folder that holds this package and `sitecustomize.py`."""
_OWN_FILES = FOLDER + os.sep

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
_has_ended = False


class _Original(tuple):  # type: ignore[type-arg]
    """The last constant of exchanged code. It holds the code that was replaced."""


def original_of(code: CodeType, kind: type = _Original, type_of: type = type) -> CodeType:
    # The defaults keep this working while the interpreter shuts down and clears the globals.
    constants = code.co_consts
    original: CodeType = constants[-1][0] if constants and type_of(constants[-1]) is kind else code
    return original


def hide_exchanges() -> None:
    """Make every function's `__code__` give the original code from now on. Raise RuntimeError if that fails."""
    read, original = running_code, original_of
    # Specialised bytecode would keep a bare pointer to a getter that is a plain function, even after `end_exchanges`.
    _define_code(property(partial(lambda function: original(read(function))), _CODE.__set__, _CODE.__delete__))
    code = hide_frames.__code__
    if FunctionType(with_object(code, BLOCK, None, code), {}).__code__ is not code:
        raise RuntimeError("this Python does not let the probe hide its code")


def end_exchanges(restore: Callable[[], None]) -> None:
    """Refuse further exchanges, even one that another thread has begun. Call `restore`, and undo `hide_exchanges`."""
    global _has_ended
    _has_ended = True
    restore()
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
    return code.co_filename.startswith(_OWN_FILES) or any(type(each) is Hook for each in code.co_consts)


def hide_frames() -> None:
    """Remove the probe's frames from the current exception's traceback. Python 3.9 and 3.10 keep the first frame."""
    _, error, first = sys.exc_info()
    if error is not None and first is not None:
        rest = first.tb_next
        while rest is not None and rest.tb_frame.f_code.co_filename.startswith(_OWN_FILES):
            rest = rest.tb_next
        first.tb_next = rest
        BaseException.with_traceback(error, rest)


def _stub_code(code: CodeType, hook: Hook) -> CodeType:
    """Return code with the signature, free variables and location of `code` that passes each call to `hook.call`."""
    import _ast

    names, count = list(code.co_varnames), code.co_argcount
    keywords = names[count : count + code.co_kwonlyargcount]
    rest = names[count + len(keywords) :]
    star = ["*" + rest.pop(0)] if code.co_flags & _VARARGS else []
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


class Hook:
    """Intercepts one function, with a block around its body or with a stub that passes every call to `call`."""

    hide_frames = staticmethod(hide_frames)

    def __init__(self, function: FunctionType, span: Span) -> None:
        self.function = function
        self.span = span
        self.code = self._replacement = function.__code__
        self.clone = FunctionType(
            self.code, function.__globals__, function.__name__, function.__defaults__, function.__closure__
        )
        """A copy of the function that always has the original code."""
        self.clone.__kwdefaults__, self.clone.__qualname__ = function.__kwdefaults__, function.__qualname__
        self.call: Callable[..., Any] = self.clone
        self.template: CodeType | None = None
        """The code with a block; None if the hook uses a stub."""

    def use_block(self, template: CodeType, block: object) -> None:
        """`template` is the result of `with_block` for the function's code."""
        self.template, self._replacement = template, with_object(template, BLOCK, block, self.code)

    def use_stub(self, call: Callable[..., Any]) -> None:
        """A stub needs no source and can call another function instead, but it adds frames to the stack."""
        self.template, self.call, self._replacement = None, call, _stub_code(self.code, self)

    def release(self) -> None:
        """Restore the function for good, and drop all references to it.

        A traceback or coroutine may still hold the exchanged code, whose constants lead here. Python collects no
        reference cycle through code, so the function's globals would never be finalised.
        """
        if self.function is not NO_FUNCTION:
            self.exchange(False)
            self.call = proxy(self.function)  # A stub may have been entered already.
            self.function = self.clone = NO_FUNCTION
            self._replacement = self.code

    def exchange(self, wanted: bool) -> None:
        if wanted or running_code(self.function) is self._replacement:
            exchange_code(self.function, self.code, self._replacement if wanted else self.code)
