"""The strategies' remembered values in the log.

The state machine keeps each strategy's values as bytes, which only `core.strategy.remembered` decodes.

A step can be split into batches, and its leader can fail between two. The successor then starts from the values before
that step, but may see an account that the decided orders have changed. The values therefore travel in every batch that
has an order, and in that of the last instrument, and the first such batch sets them.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, TypeAlias, TypeVar

import msgspec
import numpy as np
from numpy.typing import NDArray

ByStrategy: TypeAlias = Mapping[str, bytes]
"""Each strategy's encoded values, by its `StrategySource.label`."""
_Shape = TypeVar("_Shape")

UNCHANGED: Final = b""
"""Stands for the packed values of a step that has left all of them as they were."""
PACKED_BYTES_MAX: Final = 16 * 33 * 1024
"""Room for the largest values of the most strategies that a session can have, with their labels."""


def pack(values: ByStrategy) -> bytes:
    return msgspec.msgpack.encode(values, order="sorted")


def unpack(packed: bytes) -> ByStrategy:
    """Undo `pack`. Raises ValueError for other bytes."""
    if len(packed) > PACKED_BYTES_MAX:
        raise ValueError(f"the remembered values have {len(packed):,} bytes; the limit is {PACKED_BYTES_MAX:,}")
    return _decoded(packed, dict[str, bytes])


def _decoded(data: bytes, shape: type[_Shape]) -> _Shape:
    try:
        return msgspec.msgpack.decode(data, type=shape)
    except msgspec.MsgspecError as error:
        raise ValueError(f"the remembered values are malformed: {error}") from None


def digest_of(packed: bytes | None) -> bytes | None:
    """Return what opinions sign in place of a batch's values."""
    return None if packed is None else hashlib.sha256(packed).digest()


def carries_values(proposals: NDArray[np.void], instruments: int) -> bool:
    """Return whether a batch with these rows must carry the values of its step, on a market of this size."""
    return any(proposals["side"].tolist()) or instruments - 1 in proposals["instrument"].tolist()


@dataclass(frozen=True, slots=True)
class RememberedValues:
    """The values after the latest step that has set them, and before that step."""

    latest: ByStrategy = field(default_factory=dict)
    previous: ByStrategy = field(default_factory=dict)
    """A leader that takes over a half-decided step starts from these."""
    step: int = -1
    instrument: int = -1
    """An instrument of the batch that has set `latest`."""

    def __bool__(self) -> bool:
        return bool(self.latest) or self.step >= 0

    def before(self, step: int) -> ByStrategy:
        return self.latest if step > self.step else self.previous

    def decided(self, step: int, instrument: int, packed: bytes) -> RememberedValues:
        """Return the values after a batch that carries `packed`. Only the first such batch of a step counts."""
        if step <= self.step:
            return self
        latest = self.latest if packed == UNCHANGED else unpack(packed)
        return RememberedValues(latest=latest, previous=self.latest, step=step, instrument=instrument)

    def withdrawn(self, step: int, instruments: Collection[int]) -> RememberedValues:
        """Return the values without the decisions of these instruments at `step`."""
        return RememberedValues(self.previous) if step == self.step and self.instrument in instruments else self

    def to_bytes(self) -> bytes:
        return msgspec.msgpack.encode(self, order="sorted") if self else b""

    @classmethod
    def from_bytes(cls, data: bytes) -> RememberedValues:
        """Undo `to_bytes`. Raises ValueError for other bytes."""
        return _decoded(data, cls) if data else cls()
