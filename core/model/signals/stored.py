"""A kept step as the nodes store it, send it and have it recorded. Quantities are signed lots.

A step has two parts. `Decisions` come from the log, so any node can supply them, and they grow as orders end.
`Reasoning` is known only to the leader, and never changes. Recordings hold both: add a field last, with a default.
"""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from typing import Annotated, Final, TypeAlias, TypeVar

import msgspec

from core.model.records import OrderState
from core.model.signals import Gauge, Memory, News, Seek

VAR_LEVEL: Final = 0.975
"""The confidence level of every stored value at risk."""
LATEST: Final = 2**62
"""A step after every real step."""
PART_BYTES_MAX: Final = 16_000_000
"""A part that unpacks to more than this counts as damaged."""
SERIES_DTYPE: Final = "<f2"
"""Series are only drawn, so three significant digits suffice."""
AGENTS_DTYPE: Final = "<f4"

_Series: TypeAlias = Annotated[bytes, msgspec.Meta(min_length=2, max_length=2_048)]
_Count: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=LATEST)]
_Part = TypeVar("_Part")


class Decision(msgspec.Struct, array_like=True):
    """One proposal in the log, and what the log has on its order so far."""

    proposer: int
    target_lots: int
    ordered_lots: int
    reason: int
    """A `Reason`."""
    cut_mask: int = 0
    veto: int = 0
    cause: int = 0
    """The `Cause` for which the instrument has no bar, or 0."""
    client_order_id: str = ""
    filled_lots: int = 0
    state: OrderState | None = None
    """The order's final state, UNKNOWN while it is in doubt, and otherwise None."""


class InstrumentDecisions(msgspec.Struct, array_like=True):
    symbol: str
    lot_size: Annotated[float, msgspec.Meta(gt=0.0, le=1e18)]
    held_lots: int
    pending_lots: int
    decision: Decision | None = None
    exits: list[Decision] = []


class Decisions(msgspec.Struct):
    market_ns: int
    sample_interval_s: float
    instruments: Annotated[list[InstrumentDecisions], msgspec.Meta(min_length=1)]


class Match(msgspec.Struct, array_like=True, frozen=True, kw_only=True):
    """A `PatternMatch` without its alignment, which the reader computes. The series have `SERIES_DTYPE`."""

    window: _Series
    pattern: _Series
    followed: _Series
    distance: float
    expected_return: float
    deviation: float
    source_symbol: str | None
    source_ns: int | None


class InstrumentReasoning(msgspec.Struct, array_like=True, frozen=True, kw_only=True):
    signal: float | None
    wanted_lots: float | None
    held_lots: int
    pending_lots: int
    """Like `held_lots`, as the strategy saw it. More fills may have been logged before the decision was."""
    cut_mask: int
    """Unlike the log's mask, this includes the no-trade band of the built-in agents."""
    agents: bytes
    """Each agent's vote, share and memory factor: `AGENTS_DTYPE` [agents, 3]."""
    match: Match | None
    news: News | None
    memory: Memory | None
    sellable_lots: int | None = None
    """On a spot account with an open purchase, how much may be sold before that purchase is filled."""
    exceeds_band: bool = False
    """Whether the gap to the target is certainly too wide for the no-trade band to have dropped the order."""
    band_lots: int | None = None
    """The width of the no-trade band, to within 1 %; None if unknown."""


class Reasoning(msgspec.Struct, frozen=True, kw_only=True):
    leader: int
    agents: tuple[str, ...]
    instruments: list[InstrumentReasoning]
    gauges: tuple[Gauge, ...]
    band_steps: _Count | None
    """The DTW band; None if the strategy uses no patterns."""
    is_warming_up: bool
    fault: str
    """The error of a strategy that failed at this step."""
    match_age_steps: _Count = 0
    """If this step keeps no matches, how many steps earlier they were last due."""
    has_weights: bool = False
    """Whether the strategy returned `Weights`."""
    is_held: bool = False
    """Whether a fitted strategy kept its positions for lack of a model. `fault` then says why its fit failed."""


class StoredStep(msgspec.Struct, frozen=True):
    """One node's copy of a step, with both parts packed."""

    step: _Count
    decided_ns: _Count
    """The Unix time at which the node applied the step's first decision."""
    progress: _Count
    """The number of decisions and reports in `decisions`. The copy with the most is the best."""
    decisions: bytes
    reasoning: bytes = b""
    """Empty if the node did not lead the step, or if the receiver has this part already."""
    is_breach: bool | None = None
    """Whether the step's loss exceeded the value at risk; None without a position or on a node that did not lead."""

    @property
    def size_bytes(self) -> int:
        return len(self.decisions) + len(self.reasoning)


class Found(msgspec.Struct, frozen=True, kw_only=True):
    """A kept step, and a summary of the other steps in the same store."""

    stored: StoredStep
    first_step: int
    last_step: int
    breaches: int
    tested_steps: int
    """The number of steps, up to the one found, whose `is_breach` is known."""


class Find(msgspec.Struct, frozen=True, tag=True):
    """Request a kept step. The response is a `FindResponse`."""

    step: _Count
    seek: Seek
    known_step: int = -1
    """A step whose reasoning the sender has already."""


class FindResponse(msgspec.Struct, frozen=True):
    found: Found | None
    problem: str = ""
    """Why the node cannot read its steps."""


class Follow(msgspec.Struct, frozen=True, tag=True):
    """Request the latest steps, and then each change, as `Telemetry.SIGNALS`. There is no response."""


def best_copy(copies: Sequence[StoredStep]) -> StoredStep:
    """Combine copies of one step: the most complete decisions, and the reasoning if any copy has it."""
    fullest = max(copies, key=lambda each: each.progress)
    explained = next((each for each in copies if each.reasoning), fullest)
    return msgspec.structs.replace(explained, progress=fullest.progress, decisions=fullest.decisions)


def pack_part(part: Decisions | Reasoning) -> bytes:
    return zlib.compress(msgspec.msgpack.encode(part), 1)


def unpack_part(packed: bytes, kind: type[_Part]) -> _Part:
    """Decode the result of `pack_part`. Raises ValueError if it is damaged."""
    try:
        return msgspec.msgpack.decode(zlib.decompressobj().decompress(packed, PART_BYTES_MAX), type=kind)
    except (zlib.error, msgspec.DecodeError, TypeError, RecursionError) as error:
        raise ValueError(f"the signals of this step are damaged: {error}") from None
