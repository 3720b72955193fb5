"""Reads files and parses JSON and TOML within limits, so that no input can exhaust memory, time or the stack.

Input beyond a limit raises `LimitError`. Other failures keep the standard library's exceptions: `OSError`,
`UnicodeDecodeError`, `json.JSONDecodeError` and `tomllib.TOMLDecodeError`.
"""

from __future__ import annotations

import json
import os
import re
import select
import stat
import time
import tomllib
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

KIB: Final = 1 << 10
MIB: Final = 1 << 20
NESTING_MAX: Final = 64
DIGITS_MAX: Final = 100
"""Maximum digits of an integer: enough for 256 bits, and few enough that conversion to a float cannot overflow."""
PIPE_WAIT_S: Final = 10.0
"""Time within which a pipe or a device must reach its end."""

_INTEGER_BOUND: Final[int] = 10**DIGITS_MAX
_TOO_DEEP: Final = f"is nested more than {NESTING_MAX} levels deep"
_TOO_LONG: Final = f"contains a number of more than {DIGITS_MAX} digits"
# Closing quotes are optional, so that an unterminated string is scanned only once.
_TOML_STRING_OR_COMMENT: Final = re.compile(
    r'"""(?:[^"\\]++|\\.|"(?!""))*+"{0,5}'
    r"|'''(?:[^']++|'(?!''))*+'{0,5}"
    r'|"(?:[^"\\\n]++|\\.)*+"?'
    r"|'[^'\n]*+'?"
    r"|#[^\n]*+",
    re.DOTALL,
)
_TOML_DEEP_KEY: Final = re.compile(rf"\.(?:[\w\- \t]*+\.){{{NESTING_MAX}}}")


class LimitError(ValueError):
    """Input exceeds a limit. The message is one short sentence that names the input and the limit."""


def read_bytes(path: Path, size_max_bytes: int, kind: str = "such a file") -> bytes:
    """Return the contents of a file, pipe or device. `kind` describes the file in errors, such as "a roster"."""
    too_large = LimitError(f"{path} is larger than {size_text(size_max_bytes)}, the limit for {kind}")
    # Without O_NONBLOCK, opening a named pipe waits for a writer forever.
    with open(path, "rb", buffering=0, opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK)) as file:
        status = os.fstat(file.fileno())
        regular = stat.S_ISREG(status.st_mode)
        if regular and status.st_size > size_max_bytes:
            raise too_large
        deadline = time.monotonic() + PIPE_WAIT_S
        data = bytearray()
        while len(data) <= size_max_bytes:
            left_s = deadline - time.monotonic()
            if not regular and (left_s <= 0 or not select.select([file], [], [], left_s)[0]):
                raise LimitError(f"{path} is a pipe or device that did not end within {PIPE_WAIT_S:g} s")
            chunk = file.read(min(MIB, size_max_bytes + 1 - len(data)))
            if chunk == b"":
                return bytes(data)
            data += chunk or b""
    raise too_large


def read_text(path: Path, size_max_bytes: int, kind: str = "such a file") -> str:
    """Return the contents of a UTF-8 file without its byte order mark, if any. Line endings are left as they are."""
    return read_bytes(path, size_max_bytes, kind).decode("utf-8-sig")


def parse_json(text: str | bytes | bytearray, name: object = "the JSON text", **options: Any) -> Any:
    """Parse JSON as `json.loads(text, **options)` does. `name`, such as a path, identifies the input in errors.

    The caller limits the size of `text`: the result can take 30 times as much memory.
    """
    return _parse(lambda: json.loads(text, **options), name)


def parse_toml(text: str, name: object = "the TOML text") -> dict[str, Any]:
    """Parse TOML as `tomllib.loads` does. `name`, such as a path, identifies the input in errors.

    The caller limits the size of `text` to about 1 MiB: the result can take 500 times as much memory.
    """
    # tomllib needs time and memory that are quadratic in the number of parts of a dotted key.
    if _TOML_DEEP_KEY.search(_TOML_STRING_OR_COMMENT.sub("s", text)):
        raise LimitError(f"{name} {_TOO_DEEP}")
    document: dict[str, Any] = _parse(lambda: tomllib.loads(text), name)
    return document


def shorten(value: object, length_max: int = 80) -> str:
    """Return `str(value)` for a message, with an ellipsis in place of the middle if it is too long."""
    text = str(value)
    if len(text) <= length_max:
        return text
    tail = length_max // 4
    return f"{text[: length_max - tail - 1]}…{text[len(text) - tail :]}"


def size_text(size_bytes: int) -> str:
    """Format a limit in the largest binary unit that divides it, such as "64 KiB"."""
    for unit, factor in (("GiB", 1 << 30), ("MiB", MIB), ("KiB", KIB)):
        if size_bytes >= factor and size_bytes % factor == 0:
            return f"{size_bytes // factor} {unit}"
    return f"{size_bytes:,} bytes"


def _parse(parse: Callable[[], Any], name: object) -> Any:
    try:
        document = parse()
    except RecursionError:
        raise LimitError(f"{name} {_TOO_DEEP}") from None
    except ValueError as error:
        if "integer string conversion" in str(error):  # CPython has no exception class for its own digit limit
            raise LimitError(f"{name} {_TOO_LONG}") from None
        raise
    level = [document]
    for _ in range(NESTING_MAX + 1):
        below: list[Any] = []
        nested = False
        for value in level:
            kind = type(value)
            if kind is dict or kind is list:
                nested = True
                below.extend(value.values() if kind is dict else value)
            elif kind is int and abs(value) >= _INTEGER_BOUND:
                raise LimitError(f"{name} {_TOO_LONG}")
        if not nested:
            return document
        level = below
    raise LimitError(f"{name} {_TOO_DEEP}")
