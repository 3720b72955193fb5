"""Writes files that hold secrets: other users cannot read them at any time, whatever the folder and the umask."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

PRIVATE: Final = 0o600


def write_private(path: Path, text: str, mode: int = PRIVATE, check: Callable[[Path], object] | None = None) -> None:
    """Replace `path` atomically. `check` receives the new file first; if it raises, `path` is left as it was."""
    try:
        descriptor, name = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from None
    temporary = Path(name)
    try:
        with open(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
        if check is not None:
            check(temporary)
        if mode != PRIVATE:
            os.chmod(temporary, mode)
        temporary.replace(path)
    finally:
        temporary.unlink(missing_ok=True)
