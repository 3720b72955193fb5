"""The swarm's trading limits, the veto check, and the routing of critical decisions.

The limits are checked when a decision is proposed, judged, voted on, applied and sent, each time with the caller's mark
prices. All honest voters must get the same result, so the check uses only integer arithmetic on the replicated
portfolio and the given marks. The leader may be Byzantine, so every field is validated before it is multiplied.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import asdict, astuple, dataclass, fields
from typing import Any, Final, Protocol

import numpy as np
from numpy.typing import NDArray

from core.model.proposals import ProposalRow, Veto, is_absent, unpack_proposals

PPM: Final = 1_000_000
_VALUE_MAX: Final = 1 << 52
"""A larger notional is refused, so that sums of notionals stay within int64."""
NO_LIMIT: Final = _VALUE_MAX - 1
"""The largest amount that the log can hold. A limit of this size counts as none."""
_NONE, _DUPLICATE, _PRICE_BAND, _SHORT_SALE, _NOTIONAL_LIMIT, _POSITION_LIMIT, _EXPOSURE_LIMIT = (
    *map(int, (Veto.NONE, Veto.DUPLICATE, Veto.PRICE_BAND, Veto.SHORT_SALE)),
    *map(int, (Veto.NOTIONAL_LIMIT, Veto.POSITION_LIMIT, Veto.EXPOSURE_LIMIT)),
)
_EXPOSURE_MAX: Final = 1 << 62
"""Cap on one position's value, against overflow: a price may rise a millionfold while the position is held."""


class Holdings(Protocol):
    """Lots held and in flight for each instrument: a `core.model.state.portfolio.Portfolio`, or an earlier copy of
    one."""

    @property
    def positions(self) -> NDArray[np.int64]: ...

    @property
    def reserved_buy(self) -> NDArray[np.int64]: ...

    @property
    def reserved_sell(self) -> NDArray[np.int64]: ...


class MarkedHoldings(Protocol):
    """Positions and mark prices for the limit checks, as Python integers: no overflow, and faster here than numpy."""

    @property
    def instruments(self) -> int: ...

    def holdings(self) -> tuple[list[int], list[int], list[int], list[int], int]:
        """Return four lists by instrument (mark in ticks, lots held, being bought, being sold) and the gross
        exposure."""


class MarkedArrays:
    """Implements `MarkedHoldings` for a portfolio and each instrument's mark price in ticks."""

    __slots__ = ("instruments", "marks", "portfolio")

    def __init__(self, portfolio: Holdings, marks: NDArray[np.int64]) -> None:
        self.portfolio, self.marks, self.instruments = portfolio, marks, len(portfolio.positions)

    def holdings(self) -> tuple[list[int], list[int], list[int], list[int], int]:
        portfolio = self.portfolio
        marks = self.marks.tolist()
        positions = portfolio.positions.tolist()
        purchases = portfolio.reserved_buy.tolist()
        sales = portfolio.reserved_sell.tolist()
        gross = 0
        for mark, held, buying, selling in zip(marks, positions, purchases, sales, strict=False):
            if buying or selling:
                gross += max(held + buying, selling - held) * mark
            elif held:
                gross += abs(held) * mark
        if gross > _EXPOSURE_MAX:  # only then can the cap of a single position apply
            gross = total(worst_exposure(portfolio, self.marks))
        return marks, positions, purchases, sales, gross


@dataclass(frozen=True, slots=True)
class Limits:
    """The swarm's trading limits. Amounts of money are in quanta (see `core.model.state.portfolio`)."""

    order_notional_max: int
    """Largest single order at its limit price. A reduction is exempt here, and split (`core.model.state.slices`)."""
    position_notional_max: int
    """Largest position in one instrument, assuming the worst case for orders in flight."""
    gross_exposure_max: int
    """Largest sum of absolute positions, assuming the worst case for orders in flight."""
    gross_exposure_soft: int
    """Above this gross exposure, an order that adds exposure is critical: it needs a Byzantine vote in auto mode."""
    critical_notional: int
    """An order with a larger notional is critical: it needs a Byzantine vote in auto mode."""
    price_band_bps: int = 100
    """How far a limit price may be from the mark; at least two ticks."""
    short_max_bps: int = 10_000
    """Largest short position in one instrument, in basis points of `position_notional_max`; 0 forbids short sales, as
    on a spot account."""
    daily_loss_fraction_max: int = 0
    """An operator's daily loss limit, in millionths; 0 while the setting applies. Each node checks it by itself."""

    def __post_init__(self) -> None:
        """Raise ValueError for a limit that is out of range, or a soft limit above the hard one."""
        for name in ("order_notional_max", "position_notional_max", "gross_exposure_max", "critical_notional"):
            value = getattr(self, name)
            if not 0 < value < _VALUE_MAX:
                raise ValueError(
                    f"limits: {name} = {value} quanta (smallest units of cash); expected a positive number below 2**52"
                )
        if not 0 < self.gross_exposure_soft <= self.gross_exposure_max:
            raise ValueError(
                f"limits: gross_exposure_soft = {self.gross_exposure_soft} must be above 0 and not above"
                " gross_exposure_max"
            )
        if not 0 < self.price_band_bps <= 10_000:
            raise ValueError(f"limits: price_band_bps = {self.price_band_bps}; expected 1 to 10,000")
        if not 0 <= self.short_max_bps <= 10_000:
            raise ValueError(f"limits: short_max_bps = {self.short_max_bps}; expected 0 to 10,000")
        if not 0 <= self.daily_loss_fraction_max <= PPM:
            raise ValueError("limits: daily_loss_fraction_max must be a fraction up to 1, such as 0.05 for 5 %")


LIMITS_OF_RELEASE_0_1: Final = 6
"""Number of `Limits` fields in release 0.1. Later fields have defaults that limit nothing."""


def limit_values(limits: Limits) -> tuple[int, ...]:
    """Return the limits in field order, as they are hashed, signed and stored.

    Trailing fields added after release 0.1 are omitted while they have their defaults, so old logs keep their hashes.
    """
    values, defaults = astuple(limits), [field.default for field in fields(limits)]
    length = len(values)
    while length > LIMITS_OF_RELEASE_0_1 and values[length - 1] == defaults[length - 1]:
        length -= 1
    return values[:length]


def is_amount(name: str) -> bool:
    """Return whether a field of `Limits` is an amount of money, as opposed to basis points or a fraction."""
    return not name.endswith(("_bps", "_fraction_max"))


def limit_in_money(name: str, units: int, quantum: float) -> float:
    """Convert a field of `Limits` to the unit of its setting. No limit is infinity."""
    if not is_amount(name):
        return units if name.endswith("_bps") else units / PPM
    return math.inf if units == NO_LIMIT else units * quantum


def limits_in_money(limits: Limits, quantum: float) -> dict[str, float]:
    """Return the limits by name, in the units of their settings. The daily loss is absent while its setting applies."""
    values = asdict(limits)
    if not limits.daily_loss_fraction_max:
        del values["daily_loss_fraction_max"]
    return {name: limit_in_money(name, units, quantum) for name, units in values.items()}


def limit_in_units(name: str, value: float, quantum: float) -> int:
    """Invert `limit_in_money`. An amount that the log cannot hold becomes `NO_LIMIT`."""
    if not is_amount(name):
        return round(min(value if name.endswith("_bps") else value * PPM, NO_LIMIT))
    return round(min(value / quantum, NO_LIMIT))


def limit_text(value: float) -> str:
    """Format a result of `limit_in_money`."""
    return "none" if value == math.inf else f"{value:,.10g}"


def limits_for_equity(equity: int, *, price_band_bps: int = 100) -> Limits:
    """Return limits that are fractions of `equity` in quanta, such as the starting cash.

    Compute them once and replicate them: limits that followed the current equity would differ between nodes.
    """
    return Limits(
        order_notional_max=int(equity * 0.15),
        position_notional_max=int(equity * 0.25),
        gross_exposure_max=int(equity * 2.0),
        gross_exposure_soft=int(equity * 1.5),
        critical_notional=int(equity * 0.10),
        price_band_bps=price_band_bps,
    )


def worst_exposure(portfolio: Holdings, marks: NDArray[np.int64]) -> NDArray[np.int64]:
    """Return each position's absolute value at `marks` in quanta, if the orders in flight fill in the worst way."""
    held = portfolio.positions
    lots: NDArray[np.int64] = np.maximum(held + portfolio.reserved_buy, portfolio.reserved_sell - held)
    capped: NDArray[np.int64] = np.minimum(lots, _EXPOSURE_MAX // np.maximum(marks, 1)) * marks
    return capped


def total(values: NDArray[np.int64]) -> int:
    """Return the exact sum of `values`, even if it exceeds int64."""
    exact: int = sum(values.tolist())
    return exact


def band_ticks(middle_ticks: int, band_bps: int, price_ticks: int = 1) -> int:
    """Return the price band. It always reaches across the narrowest possible spread, however coarse the tick."""
    return max(middle_ticks * band_bps // 10_000, 2, price_ticks)


def check(proposals: NDArray[Any], portfolio: Holdings, marks: NDArray[np.int64], limits: Limits) -> NDArray[np.uint8]:
    """Check PROPOSAL_DTYPE rows against the limits. Return their `Veto` codes, uint8[rows]; 0 means the row passes.

    `marks` is int64[n] in ticks. Rows are checked in order, each on top of the earlier rows that passed. A HOLD passes
    if its quantity is 0. Raises TypeError if `proposals` has another dtype.
    """
    vetoes, _ = assess_proposals(proposals, portfolio, marks, limits)
    return np.frombuffer(bytearray(vetoes), np.uint8)


def assess_proposals(
    proposals: NDArray[Any], portfolio: Holdings, marks: NDArray[np.int64], limits: Limits
) -> tuple[list[int], list[bool]]:
    """Apply `assess_rows` to PROPOSAL_DTYPE rows, as the replicated state does."""
    return assess_rows(unpack_proposals(proposals).rows, MarkedArrays(portfolio, marks), limits, is_replicated=True)


def assess_rows(
    rows: Sequence[ProposalRow], holdings: MarkedHoldings, limits: Limits, *, is_replicated: bool = False
) -> tuple[list[int], list[bool]]:
    """Return the `Veto` code of each row, and whether it is critical: whether auto mode needs the Byzantine vote.

    An order is critical if it exceeds `critical_notional`, or if it adds exposure and the gross exposure, including all
    earlier rows, then exceeds the soft limit. A malformed row is critical too; a well-formed HOLD never is.

    If the check `is_replicated`, a position above the limit may reverse to the same size, because stored logs and older
    nodes allow that. The planner and the gateway refuse it.
    """
    vetoes, critical = [_NONE] * len(rows), [False] * len(rows)
    instruments, bps = holdings.instruments, limits.price_band_bps
    short_max = limits.position_notional_max * limits.short_max_bps // 10_000
    named: set[int] = set()
    for row, proposal in enumerate(rows):
        instrument = proposal.instrument
        side = proposal.side
        quantity = proposal.quantity
        price = proposal.limit_price
        is_readable = instrument < instruments and 0.0 <= proposal.confidence <= 1.0  # False for NaN
        if not side:
            if quantity or not is_readable:
                vetoes[row], critical[row] = _NOTIONAL_LIMIT, True
            continue
        if not named:
            marks, positions, purchases, sales, gross = holdings.holdings()
            asked = gross
        if instrument >= instruments:
            instrument = 0  # kept so that stored logs replay: a later order for instrument 0 is a duplicate
        mark, held, buying, selling = marks[instrument], positions[instrument], purchases[instrument], sales[instrument]
        is_repeated = instrument in named
        named.add(instrument)
        if (
            not is_readable
            or side not in (-1, 1)
            or quantity <= 0
            or price <= 0
            or mark <= 0
            or quantity * (price if price > mark else mark) > _VALUE_MAX
        ):
            vetoes[row], critical[row] = _NOTIONAL_LIMIT, True
            continue
        # A closing order frees exposure only once it is filled; until then the worst case is that it stays unfilled.
        longest, shortest = held + buying, selling - held
        before, after = longest if longest > shortest else shortest, quantity + (longest if side > 0 else shortest)
        notional, added = quantity * price, (after - before) * mark if after > before else 0
        asked += added
        critical[row] = notional > limits.critical_notional or (added > 0 and asked > limits.gross_exposure_soft)
        distance = price - mark if price > mark else mark - price
        if is_repeated:
            vetoes[row] = _DUPLICATE
        elif distance > 2 and distance > mark * bps // 10_000:  # as `band_ticks`
            vetoes[row] = _PRICE_BAND
        elif side < 0 and limits.short_max_bps < 10_000 and after * mark > short_max:
            vetoes[row] = _SHORT_SALE
        elif notional > limits.order_notional_max and not is_reduction(side, quantity, held, buying, selling):
            vetoes[row] = _NOTIONAL_LIMIT
        elif (added > 0 or not is_replicated) and after * mark > limits.position_notional_max:
            vetoes[row] = _POSITION_LIMIT
        elif added > 0 and gross + added > limits.gross_exposure_max:
            vetoes[row] = _EXPOSURE_LIMIT
        else:
            gross += added
    return vetoes, critical


def is_reduction(side: int, quantity: int, held: int, buying: int, selling: int) -> bool:
    """Return whether an order can only bring a position closer to zero, with the lots in flight counted."""
    return held * side < 0 and quantity + (buying if side > 0 else selling) <= abs(held)


def reduces_only(proposals: NDArray[Any], portfolio: Holdings) -> NDArray[np.bool_]:
    """Return which orders can only bring a position closer to zero, counting orders in flight, bool[rows].

    `proposals` are PROPOSAL_DTYPE rows of known instruments, at most one per instrument.
    """
    held, buying, selling = portfolio.positions, portfolio.reserved_buy, portfolio.reserved_sell
    reduces: NDArray[np.bool_] = np.sign(held[proposals["instrument"]]) * proposals["side"] < 0
    for row in reduces.nonzero()[0].tolist():
        order = ProposalRow(*proposals.item(row))
        at = order.instrument
        reduces[row] = is_reduction(order.side, order.quantity, held.item(at), buying.item(at), selling.item(at))
    return reduces


def marked(
    marks: NDArray[np.int64], proposals: NDArray[np.void], bars: NDArray[np.void] | None = None
) -> NDArray[np.int64]:
    """Return a copy of `marks` updated with the closes of `bars`, or without `bars`, the proposals' limit prices."""
    marked = marks.copy()
    if bars is not None:
        if min(bars["volume"].tolist(), default=0) < 0:
            bars = bars[~is_absent(bars)]
        marked[bars["instrument"]] = bars["close"]
        return marked
    unpacked = unpack_proposals(proposals)
    for instrument, price in zip(unpacked.instruments, unpacked.limit_prices, strict=True):
        if price > 0:
            marked[instrument] = price
    return marked


def veto_orders(rows: NDArray[np.void], veto: Veto, applies: NDArray[np.bool_] | bool = True) -> list[int]:
    """Return a veto code per row: `veto` if the row is not a HOLD and `applies` is true for it, otherwise 0."""
    codes: list[int] = (((rows["side"] != 0) & applies) * veto.value).tolist()
    return codes
