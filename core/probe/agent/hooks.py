"""Intercepts a function by exchanging its `__code__`, which reaches every existing reference to the function."""

from __future__ import annotations

import os
import sys
from functools import partial
from types import CodeType, FunctionType, SimpleNamespace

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


def is_probe_code(code: CodeType) -> bool:
    return code.co_filename.startswith(_OWN_FILES)


def hide_frames() -> None:
    """Remove the probe's frames from the current exception's traceback. Python 3.9 and 3.10 keep the first frame."""
    _, error, first = sys.exc_info()
    if error is not None and first is not None:
        rest = first.tb_next
        while rest is not None and is_probe_code(rest.tb_frame.f_code):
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
    tree: Any = compile(source, "", "exec", _ast.PyCF_ONLY_AST, dont_inherit=True)
    parts = [tree]
    for part in parts:
        if isinstance(part, list):
            parts += part
        elif isinstance(part, _ast.AST):
            parts += [getattr(part, field, None) for field in part._fields]
            vars(part).update(lineno=1, end_lineno=1, col_offset=0, end_col_offset=0)
    stub: Any = compile(tree, code.co_filename, "exec", dont_inherit=True)
    for _ in ("outer", "stub"):
        stub = next(constant for constant in stub.co_consts if isinstance(constant, CodeType))
    changes: dict[str, Any] = {
        name: getattr(code, name) for name in ("co_name", "co_qualname", "co_firstlineno") if hasattr(code, name)
    }
    result: CodeType = stub.replace(co_consts=tuple(hook if c == "<hook>" else c for c in stub.co_consts), **changes)
    return result


class Hook:
    """Intercepts one function: while `stub` replaces the function's code, every call goes to the attribute `call`."""

    hide_frames = staticmethod(hide_frames)

    def __init__(self, function: FunctionType, span: Span) -> None:
        self.function = function
        self.span = span
        self.code = function.__code__
        self.clone = FunctionType(
            self.code, function.__globals__, function.__name__, function.__defaults__, function.__closure__
        )
        """A copy of the function that always has the original code."""
        self.clone.__kwdefaults__, self.clone.__qualname__ = function.__kwdefaults__, function.__qualname__
        self.stub = _stub_code(self.code, self)
        self.call: Callable[..., Any] = self.clone

    def __reduce__(self) -> tuple[Any, ...]:
        # cloudpickle sends a function's constants to other processes, which then run the original code.
        return partial(SimpleNamespace, call=self.clone, hide_frames=int), ()

    def exchange(self, wanted: bool) -> None:
        now, then = (self.code, self.stub) if wanted else (self.stub, self.code)
        if self.function.__code__ is now:
            self.function.__code__ = then
