"""The wire format's exception, and the size limits that every codec enforces."""

from __future__ import annotations

from typing import Final

MESSAGE_BYTES_MAX: Final = 16 << 20
COUNT_MAX: Final = 16_384
"""Maximum number of elements in one list or map of a message, including a record array's rows in the map codec."""
UINT64_MAX: Final = 2**64 - 1


class WireError(ValueError):
    """A message cannot be encoded, or bytes cannot be decoded; the error text says what is wrong and where."""
