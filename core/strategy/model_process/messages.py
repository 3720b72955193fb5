"""The messages between a node and its model process, and their encoding. One request is open at a time.

Messages are pickled, because they hold arrays and market data. Both ends are the same program of the same user, on a
socket pair that has no address.
"""

from __future__ import annotations

import pickle
import struct
from collections.abc import Mapping, Sequence
from typing import Any, Final, TypeAlias

from msgspec import Struct

from core.market.events import MarketData
from core.model.node_status import OwnParameter
from core.model.toggles import OwnSwitch, Toggles
from core.session.strategy_source import StrategySource
from core.strategy.fits.schedule import FitTerms, FitWindow
from core.strategy.model_process.packing import PackedAnswer, PackedMarket
from core.strategy.runner import TimedPart
from core.timing.thread_sampling import TimedSample
from net.bounded import KIB

HEADER: Final = struct.Struct("<Q?")
"""Precedes each part of a message: its length, and whether it is the last. The last part is the pickle."""
_COPIED_BYTES_MAX: Final = 64 * KIB
"""A larger array is a part of its own, so that the event loop does not have to copy a whole recording."""


class Load(Struct, frozen=True):
    """The first request: import the strategy."""

    source: StrategySource
    prefix: str
    is_spot: bool
    keys: tuple[str, ...]
    """The toggle keys that earlier strategies have left free."""
    data: MarketData
    cash: float
    parameters: dict[str, float]
    """The session's initial values, which every fit gets."""


class Loaded(Struct, frozen=True):
    """What the strategy's class declares."""

    terms: FitTerms | None
    history: int
    needs: tuple[str, ...]
    agents: tuple[str, ...]
    switches: tuple[OwnSwitch, ...]
    parameters: tuple[OwnParameter, ...]


class Fit(Struct, frozen=True):
    """Replace the model with one that is fitted on `window`."""

    window: FitWindow
    data: MarketData | None = None
    """The live bars that `window` refers to; None for the recording."""


class Fitted(Struct, frozen=True):
    pass


class Call(Struct, frozen=True):
    """Call `signals`."""

    market: PackedMarket
    toggles: Toggles
    parameters: dict[str, float]
    remembered: Mapping[str, bytes] | None
    steps: int
    """Number of calls on this node, including this one."""
    checks_history: bool
    is_profiled: bool


class Called(Struct, frozen=True):
    """The outcome of `signals`. With neither an answer nor a fault, there were too few bars for its `history`."""

    answer: PackedAnswer | None
    fault: str
    parts: tuple[TimedPart, ...]
    parameters: tuple[OwnParameter, ...]
    warnings: tuple[str, ...]
    lines: list[str]
    """The first lines that were printed since the previous call."""
    line_count: int
    samples: list[TimedSample]


class Failed(Struct, frozen=True):
    fault: str


class Interrupted(Struct, frozen=True):
    line: int | None
    """The line of the strategy's file that was running."""


class Ended(Struct, frozen=True):
    """Takes the place of the response if the process has ended."""

    cause: str


class Activity(Struct, frozen=True):
    """The reply to a probe while a request is open."""

    is_compiling: bool


Request: TypeAlias = Load | Fit | Call
Response: TypeAlias = Loaded | Fitted | Called | Failed | Interrupted | Ended


def encode(message: Request | Response | Activity) -> list[bytes | memoryview]:
    """Return the pieces to send, in order."""
    pieces: list[bytes | memoryview] = []

    def stays_in_pickle(buffer: pickle.PickleBuffer) -> bool:
        view = buffer.raw()
        if view.nbytes <= _COPIED_BYTES_MAX:
            return True
        pieces.extend((HEADER.pack(view.nbytes, False), view))
        return False

    body = pickle.dumps(message, protocol=5, buffer_callback=stays_in_pickle)
    return [*pieces, HEADER.pack(len(body), True) + body]


def decode(parts: Sequence[bytes]) -> Any:
    """Return the message that consists of `parts`, which are given without their headers."""
    return pickle.loads(parts[-1], buffers=parts[:-1])
