"""Keeps a second copy of the files without which a bot's logs and journals cannot be read, in the folder `spare`.

The nodes replicate everything that trading changes. These files are written once, and exist only once.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from core.model.records import Severity
from core.session.store.directory import Session
from net.bounded import MIB, parse_json, parse_toml, read_bytes
from net.storage.files import PRIVATE, replace_file

FOLDER: Final = "spare"
_PATTERNS: Final = (
    "session.toml",
    "roster.toml",
    "instruments.json",
    "request.json",
    "takeover.json",
    "handed-over.json",
    "earlier-sessions.json",
    "market/market.json",
    "market/history.npy",
    "ledger/*.zst",
)
_BYTES_MAX: Final = 512 * MIB


def keep_spares(session: Session) -> None:
    """Copy each intact file whose spare is missing or outdated. Recorded prices can be traded again, and need none."""
    if not session.market_folder.is_dir():
        return
    for name in _names(session.directory):
        spare_file = session.directory / FOLDER / name
        with contextlib.suppress(OSError, ValueError):  # A full disk must not keep a bot from managing its positions.
            content = _content(session.directory / name)
            spare = _content(spare_file)
            if content != spare and not _is_damaged(name, content, spare):
                _write(spare_file, content)


def restore_files(session: Session) -> list[str]:
    """Replace each missing or damaged file by its spare, and return a sentence for each. They are also events."""
    sentences = []
    for name in _names(session.directory / FOLDER):
        file = session.directory / name
        with contextlib.suppress(OSError, ValueError):  # Whatever needs the file reports its damage.
            content = _content(file)
            spare = _content(session.directory / FOLDER / name)
            if content != spare and _is_damaged(name, content, spare) and _is_readable(name, spare):
                _write(file, spare)
                sentences.append(f"{file} was missing or damaged, and has been restored from its spare copy")
    for text in sentences:
        session.add_event(Severity.WARNING, "session", text)
    return sentences


def _names(folder: Path) -> Iterator[Path]:
    return (file.relative_to(folder) for pattern in _PATTERNS for file in sorted(folder.glob(pattern)))


def _content(file: Path) -> bytes:
    try:
        return read_bytes(file, _BYTES_MAX)
    except FileNotFoundError:
        return b""


def _write(file: Path, content: bytes) -> None:
    file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    replace_file(file, content, mode=PRIVATE)


def _is_damaged(name: Path, content: bytes, spare: bytes) -> bool:
    """Return whether a file that differs from its spare is damaged, rather than edited or rewritten.

    TOML that is cut at the end of a line is still valid, and so is an empty file.
    """
    return spare.startswith(content) or not _is_readable(name, content)


def _is_readable(name: Path, content: bytes) -> bool:
    try:
        if name.suffix == ".toml":
            return bool(parse_toml(content.decode()))
        if name.suffix == ".json":
            return bool(parse_json(content))
    except ValueError:
        return False
    return any(content)  # A power cut can leave a file of zeros.
