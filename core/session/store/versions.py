"""The format version of the stored files that carry money: `takeover.json`, `handed-over.json` and `ledger/`."""

from __future__ import annotations

from pathlib import Path
from typing import Final, TypeVar

import msgspec
import numpy as np

from core.model.errors import NewerFormatError

NEWEST_FORMAT: Final = 1
"""docs/internals/formats.md explains when to raise it."""


class Versioned(msgspec.Struct, frozen=True, tag_field="format", tag=NEWEST_FORMAT):
    """A record whose JSON begins with the version of its format."""


class _Header(msgspec.Struct, frozen=True):
    format: int = 1
    """Release 1.0 wrote this format without stating it."""


Record = TypeVar("Record", bound=Versioned)


def decode_versioned(content: bytes, shape: type[Record], path: Path) -> Record:
    """Decode the JSON that was read from `path`. Raises NewerFormatError, or msgspec's errors if it is damaged.

    The only type of a field that msgspec does not know may be an array.
    """
    stated = msgspec.json.decode(content, type=_Header).format
    if stated > NEWEST_FORMAT:
        raise NewerFormatError(
            f"{path} was written by a newer release of tradetui, in format {stated}, and this release reads formats up "
            f"to {NEWEST_FORMAT}; keep it as it is, and upgrade tradetui"
        )
    return msgspec.json.decode(content, type=shape, dec_hook=lambda _, values: np.array(values))
