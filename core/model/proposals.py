"""The array layouts of proposals and opinions.

Prices are integer ticks and quantities integer lots of the instrument (`MarketSpec.tick_sizes`, `.lot_sizes`). A lot at
one tick is worth one quantum of cash, whatever the instrument, so that cash is exact.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping
from enum import IntEnum
from functools import lru_cache
from itertools import compress, starmap
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from net.consensus.membership import weak_quorum

# NumPy takes four times as long to compare an array with a member of an enum as with its `value`.


class Side(IntEnum):
    SELL = -1
    HOLD = 0
    BUY = 1


class Reason(IntEnum):
    """The agent or rule that contributed most to a proposal."""

    NONE = 0
    OWN = 64
    """The user's own strategy. Lower numbers are reserved for built-in agents."""
    STOP_LOSS = 65
    """Like TAKE_PROFIT and TRAILING_STOP: a stop of the user's strategy closes the position or keeps it flat."""
    TAKE_PROFIT = 66
    TRAILING_STOP = 67
    LONG_WEIGHT = 68
    """Like SHORT_WEIGHT: the strategy's `Weights` are rebalanced at this step (`core.model.orders.weights`)."""
    SHORT_WEIGHT = 69
    KEPT_WEIGHT = 70
    """The weights are unchanged, so an order only completes the last rebalance."""
    PATTERN = 1
    MOMENTUM = 2
    MEAN_REVERSION = 3
    BREAKOUT = 4
    VOLATILITY = 5
    NEWS = 6
    REDUCE_RISK = 7
    END_OF_LAP = 8
    """The recording's last step closes every position, because playback then restarts at unrelated prices."""
    FLATTEN = 9
    """An operator asked to close the position."""
    DELISTED = 10
    """The instrument's recorded prices have ended, so its position is closed at the last price."""


class Veto(IntEnum):
    """The reason for denying a proposal; 0 means no veto."""

    NONE = 0
    PRICE_BAND = 1
    """The limit price is too far from the peer's own book."""
    POSITION_LIMIT = 2
    EXPOSURE_LIMIT = 3
    NOTIONAL_LIMIT = 4
    STALE_DATA = 5
    """The peer's own feed has not reached the proposal's step."""
    MEMORY = 6
    """The peer's trade memory shows that similar trades lost money."""
    DUPLICATE = 7
    """A proposal for this step and instrument was already committed."""
    STALE_STATE = 8
    """The limits were checked against a state that is too old, or that does not precede the entry."""
    HALTED = 9
    """The kill switch is on: no orders are allowed."""
    REDUCING = 10
    """Only orders that bring a position closer to zero are allowed."""
    ORDER_RATE = 11
    """The order would exceed the peer's limit on orders per second, or the limit on open orders."""
    VAR_BUDGET = 12
    """With this order, the value at risk would exceed its budget, according to the peer's own feed."""
    DAILY_LOSS = 13
    """The day's loss exceeds its limit at the peer's own mark prices."""
    CLOCK_SKEW = 14
    """The proposer's clock and the peer's are too far apart."""
    SHORT_SALE = 15
    """The order would sell short more than the limits allow."""
    BAR_DIFFERS = 16
    """Live markets only: the peer received different prices for that step from the exchange."""
    REPLACED_GATEWAY = 30
    """The decision is addressed to a gateway's active period that is not the current one."""
    IN_DOUBT = 31
    """An earlier order of the instrument may or may not have reached the venue."""


_VETO_MAX: Final = max(int(veto) for veto in Veto if veto < Veto.REPLACED_GATEWAY)
"""The highest `Veto` code that is valid in a peer's opinion. Only the state machine assigns higher codes."""
PRICE_VETOES: Final = frozenset({Veto.BAR_DIFFERS, Veto.PRICE_BAND, Veto.STALE_DATA})
"""Vetoes which show that the other nodes doubt the prices behind an order."""

EXIT_NAMES: Final[dict[int, str]] = {
    Reason.STOP_LOSS: "stop-loss",
    Reason.TAKE_PROFIT: "take-profit",
    Reason.TRAILING_STOP: "trailing stop",
}
STOP_REASONS: Final = frozenset(map(int, (Reason.STOP_LOSS, Reason.TAKE_PROFIT, Reason.TRAILING_STOP)))


PROPOSAL_DTYPE: Final = np.dtype(
    [
        ("step", "<u8"),
        ("quantity", "<i8"),  # lots, 0 for HOLD, else positive
        ("limit_price", "<i8"),  # ticks
        ("target", "<i8"),  # signed lots the strategy wants to hold afterwards
        ("confidence", "<f4"),  # 0..1; for LONG_WEIGHT and SHORT_WEIGHT it encodes the weight
        ("instrument", "<u2"),  # index into MarketSpec.instruments
        ("side", "i1"),  # Side
        ("reason", "u1"),  # Reason
    ]
)
"""One proposal (40 bytes): buy, sell or hold one instrument at one market step."""


class ProposalRow(msgspec.Struct, frozen=True, gc=False):
    """One PROPOSAL_DTYPE row as Python numbers. A backtest creates and reads a named tuple more slowly."""

    step: int
    quantity: int
    limit_price: int
    target: int
    confidence: float
    instrument: int
    side: int
    reason: int


_PROPOSAL_ROW: Final = struct.Struct("<QqqqfHbB")

OPINION_DTYPE: Final = np.dtype(
    [
        ("step", "<u8"),
        ("confidence", "<f4"),  # 0..1, the peer's confidence in its own side
        ("instrument", "<u2"),
        ("side", "i1"),  # Side the peer's own agent would take
        ("veto", "u1"),  # Veto
    ]
)
"""A peer's judgement of one proposal (16 bytes), from its own feed, positions and memory."""


BAR_DTYPE: Final = np.dtype(
    [
        ("step", "<i8"),
        ("open", "<i8"),  # ticks, as all prices
        ("high", "<i8"),
        ("low", "<i8"),
        ("close", "<i8"),
        ("volume", "<i8"),  # lots
        ("instrument", "<u2"),
    ]
)
"""One instrument's OHLCV bar for one market step (50 bytes)."""
BAR_VALUES: Final = ("open", "high", "low", "close", "volume")


class UnpackedProposals(NamedTuple):
    """Proposals as Python numbers, by row and by column.

    A node reads each batch several times, just after waking. With cold CPU caches, every distinct numpy operation then
    costs more than a Python loop over a typical batch.
    """

    rows: tuple[ProposalRow, ...]
    steps: tuple[int, ...] = ()
    quantities: tuple[int, ...] = ()
    limit_prices: tuple[int, ...] = ()
    targets: tuple[int, ...] = ()
    confidences: tuple[float, ...] = ()
    instruments: tuple[int, ...] = ()
    sides: tuple[int, ...] = ()
    reasons: tuple[int, ...] = ()


def unpack_proposals(proposals: NDArray[Any]) -> UnpackedProposals:
    """Convert PROPOSAL_DTYPE rows, with a cache keyed by their content. Raises TypeError for another dtype."""
    if proposals.dtype is not PROPOSAL_DTYPE and proposals.dtype != PROPOSAL_DTYPE:
        raise TypeError(f"expected PROPOSAL_DTYPE rows, not {proposals.dtype}")
    return _unpack_proposals(proposals.tobytes())


@lru_cache(maxsize=4)
def _unpack_proposals(content: bytes) -> UnpackedProposals:
    rows = tuple(_PROPOSAL_ROW.iter_unpack(content))
    return UnpackedProposals(tuple(starmap(ProposalRow, rows)), *zip(*rows, strict=True))


def pack_proposals(rows: Iterable[ProposalRow]) -> NDArray[np.void]:
    return np.array(list(map(msgspec.structs.astuple, rows)), PROPOSAL_DTYPE)


def bar_rows(steps: NDArray[np.int64], instruments: NDArray[Any], bars: NDArray[np.int64]) -> NDArray[np.void]:
    """Build an array of BAR_DTYPE from parallel arrays. Each row of `bars` holds the five `BAR_VALUES`."""
    rows: NDArray[np.void] = np.zeros(len(bars), BAR_DTYPE)
    rows["step"], rows["instrument"] = steps, instruments
    for at, name in enumerate(BAR_VALUES):
        rows[name] = bars[:, at]
    return rows


def absent_bar(cause: int) -> tuple[int, int, int, int, int]:
    """Return the placeholder `BAR_VALUES` for an instrument that is not traded at a step.

    The prices are 0, and the volume is `-cause`, where `cause` is a `core.model.instrument_state.Cause`.
    """
    return 0, 0, 0, 0, -cause


def is_absent(bars: NDArray[np.void]) -> NDArray[np.bool_]:
    """Mark the BAR_DTYPE rows that stand in for an instrument that is not traded (see `absent_bar`)."""
    absent: NDArray[np.bool_] = bars["volume"] < 0
    return absent


def veto_quorum(node_count: int) -> int:
    """Return how many peers must veto a proposal to deny it: f + 1, where f = (n - 1) // 3.

    At least one of them is then honest, so f Byzantine nodes alone cannot stop trading.
    """
    if node_count < 1:
        raise ValueError(f"cannot use {node_count} nodes; must be 1 or more")
    return weak_quorum(node_count)


def tally(
    proposals: NDArray[Any], opinions_by_peer: Mapping[int, NDArray[Any]], node_count: int, silent: int = 0
) -> NDArray[np.uint8]:
    """Return a veto code per proposal, uint8[rows]: 0 if it passes, else the most frequent code (the lower on a tie).

    A proposal is denied if `veto_quorum(node_count)` distinct peers veto it. An opinion counts for the row with its
    step and instrument; other opinions and unknown codes are ignored. The result does not depend on the order of peers
    or opinions. `silent` is the number of peers that gave no opinion and count as joining any veto.
    """
    needed = max(1, veto_quorum(node_count) - silent)
    result = np.zeros(len(proposals), np.uint8)
    vetoing = [opinions for opinions in opinions_by_peer.values() if any(opinions["veto"].tolist())]
    if len(vetoing) < needed:
        return result
    codes_of: dict[tuple[int, int], list[int]] = {}
    for opinions in vetoing:
        for key, code in _lowest_vetoes(opinions).items():
            codes_of.setdefault(key, []).append(code)
    for row, key in enumerate(_steps_and_instruments(proposals)):
        codes = codes_of.pop(key, None)  # If rows repeat a key, the opinions count for the first.
        if codes and len(codes) >= needed:
            result[row] = max(sorted(codes), key=codes.count)
    return result


def _lowest_vetoes(opinions: NDArray[Any]) -> dict[tuple[int, int], int]:
    """Return one peer's lowest valid veto code for each step and instrument that the peer vetoed."""
    codes = opinions["veto"].tolist()
    lowest: dict[tuple[int, int], int] = {}
    for key, code in compress(zip(_steps_and_instruments(opinions), codes, strict=True), codes):
        if code <= lowest.get(key, _VETO_MAX):
            lowest[key] = code
    return lowest


def _steps_and_instruments(rows: NDArray[Any]) -> Iterator[tuple[int, int]]:
    return zip(rows["step"].tolist(), rows["instrument"].tolist(), strict=True)
