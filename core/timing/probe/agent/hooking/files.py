"""Keeps the probe's files out of the program's tracebacks and coverage data."""

from __future__ import annotations

import _imp
import os
import sys
from types import FunctionType

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from typing import Any

PACKAGE = __name__.rsplit(".", 2)[0]
_PACKAGE_FOLDER = os.path.dirname(os.path.dirname(__file__))
_HIDDEN = "<tradetui probe "
OWN_FILES = (_HIDDEN, os.path.dirname(_PACKAGE_FOLDER) + os.sep)
"""The prefixes of `co_filename` in the probe's code."""


def hide_files() -> None:
    """Give the probe's functions file names in angle brackets, which coverage tools ignore.

    The real files are deleted after the session, and `coverage report` fails if a recorded file is missing.
    """
    for name, module in list(sys.modules.items()):
        if f"{name}.".startswith(f"{PACKAGE}."):
            _rename(vars(module).values(), name)


def _rename(members: Iterable[Any], module: str) -> None:
    for member in list(members):
        if isinstance(member, type) and member.__module__ == module:
            _rename(vars(member).values(), module)
        elif type(member) is property:
            _rename((member.fget, member.fset), module)
        elif type(member) in (staticmethod, classmethod) or type(member).__name__ == "_lru_cache_wrapper":
            _rename((getattr(member, "__func__", None) or member.__wrapped__,), module)
        elif type(member) is FunctionType and member.__code__.co_filename.startswith(_PACKAGE_FOLDER):
            code = member.__code__
            # Unlike `code.replace`, this also reaches inner functions and running frames.
            vars(_imp)["_fix_co_filename"](code, f"{_HIDDEN}{os.path.basename(code.co_filename)}>")


def hide_frames() -> None:
    """Remove the probe's frames from the current exception's traceback. Python 3.9 and 3.10 keep the first frame."""
    _, error, first = sys.exc_info()
    if error is not None and first is not None:
        rest = first.tb_next
        while rest is not None and rest.tb_frame.f_code.co_filename.startswith(OWN_FILES):
            rest = rest.tb_next
        first.tb_next = rest
        BaseException.with_traceback(error, rest)
