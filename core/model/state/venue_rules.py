"""The venue's order rules in the replicated state.

Only the active gateway talks to the venue, so it signs the rules of all instruments whenever they change, and the
leader commits them. From that entry on, every node plans orders that satisfy them. The state also records each change
and each position that is too small to sell, so that it is reported once, whichever node leads.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from core.model.market.spec import MarketSpec
from core.model.market.symbol_rules import UNLISTED
from core.model.orders.rules import InstrumentRules, OrderGrid, grid_of, has_finer_prices, session_steps
from core.model.state.generations import Generation
from core.model.state.portfolio import Portfolio
from net.identity import SIGNATURE_BYTES, verify_signature

NOTES_KEPT: Final = 64
"""Number of `RuleNote`s kept beyond one per instrument; a venue may change the rules of all instruments at once."""
ROUNDED_TICKS_MIN: Final = 100
"""Lowest price, in ticks, at which a live instrument trades if the venue's tick is finer than the session's. Below it,
rounding to the session's tick could move a price by more than 0.5 %."""


@dataclass(frozen=True, slots=True)
class RulesUpdate:
    """The order rules of every instrument, signed by the gateway that read them from the venue."""

    gateway: int
    generation: int
    sequence: int
    """A counter within one gateway appointment, so that an old update cannot be replayed."""
    time_ms: int
    """Unix time at which the gateway read the rules."""
    instruments: tuple[InstrumentRules, ...]
    signature: bytes = b""

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        """Return whether the gateway is in `keys` (roster id to public key) and signed this update."""
        key = keys.get(self.gateway)
        is_whole = len(self.signature) == SIGNATURE_BYTES
        return key is not None and is_whole and verify_signature(key, self._signed_bytes(), self.signature)

    def signed(self, sign: Callable[[bytes], bytes]) -> RulesUpdate:
        return replace(self, signature=sign(self._signed_bytes()))

    def _signed_bytes(self) -> bytes:
        return hashlib.sha256(b"tradetui venue rules" + encode_update(replace(self, signature=b""))).digest()


def encode_update(update: RulesUpdate) -> bytes:
    return msgspec.msgpack.encode(update)


def decode_update(data: bytes) -> RulesUpdate:
    """Undo `encode_update` without checking the signature. Raises ValueError for other bytes."""
    try:
        return msgspec.msgpack.decode(data, type=RulesUpdate)
    except msgspec.MsgspecError as error:
        raise ValueError(f"invalid update of the venue's rules: {error}") from error


class NoteKind(IntEnum):
    RULES = 1
    """The rules changed, or the instrument stopped or resumed because of its tick size."""
    DUST = 2
    """The strategy wants to close a position for which the venue accepts no order."""
    REMAINDER = 3
    """A change of the rules made the position too small to sell. A RULES note has already reported that change."""


class TickStop(IntEnum):
    """Why the tick size of a live market keeps an instrument from trading.

    Both reasons apply below a threshold price. Trading resumes only at twice that price, so that a price near the
    threshold does not raise many alerts.
    """

    NONE = 0
    TOO_FINE = 1
    """The session's tick cannot express the prices."""
    TOO_COARSE = 2
    """Half a tick exceeds the price band, so no order may reach the other side of the book."""

    @property
    def reason(self) -> str:
        return _REASONS[self]


_REASONS: Final = {
    TickStop.NONE: "",
    TickStop.TOO_FINE: "the session's tick size is too coarse for its prices",
    TickStop.TOO_COARSE: "its tick size is too large for the price band",
}


@dataclass(frozen=True, slots=True)
class RuleNote:
    """A notice for the user: an instrument's order rules or tick stop changed, or a position is too small to sell.
    It holds no message text, which would become part of the state hash."""

    number: int
    kind: NoteKind
    instrument: int
    time_ms: int
    before: InstrumentRules
    after: InstrumentRules
    stop_before: TickStop
    stop_after: TickStop
    lots: int = 0
    """The position in lots, if the note is about a position that is too small to sell."""


@dataclass(frozen=True, slots=True)
class _Stored:
    place: tuple[int, int]
    instruments: tuple[InstrumentRules, ...]
    stops: dict[int, TickStop]
    changed: tuple[int, ...]
    dusty: tuple[int, ...]
    notes: tuple[RuleNote, ...]


class VenueRules:
    """The part of `SwarmState` that holds the venue's rules. It is empty until a gateway has sent some."""

    def __init__(self, spec: MarketSpec) -> None:
        self._spec = spec
        self._place = (0, 0)
        """Generation and sequence number of the last update."""
        self.instruments: tuple[InstrumentRules, ...] = ()
        self.grids: list[OrderGrid] = []
        """Each instrument's valid prices and quantities. The list is replaced, not modified, so other threads may read
        it."""
        self.notes: deque[RuleNote] = deque(maxlen=NOTES_KEPT + len(spec.instruments))
        self._stops: dict[int, TickStop] = {}
        self._other_ticks: dict[int, tuple[bool, int]] = {}
        """For each live instrument whose tick size at the venue differs from the session's: whether its prices are
        rounded, and the increment of its limit prices in the session's ticks."""
        self._changed: set[int] = set()
        self._dusty: set[int] = set()
        """Instruments whose position was already reported as too small to sell."""

    def is_news(self, update: RulesUpdate, current: Generation) -> bool:
        """Return whether the update comes from the appointed gateway and is newer than the last applied update."""
        is_current = (update.generation, update.gateway) == (current.number, current.gateway)
        return is_current and (update.generation, update.sequence) > self._place

    def why_stopped(self, instrument: int) -> str:
        """Return why no order of the instrument is proposed; empty if the venue's rules allow orders."""
        if instrument in self._stops:
            return self._stops[instrument].reason
        status = self.instruments[instrument].status if self.instruments else ""
        return f"the venue takes no orders ({status})" if status else ""

    def apply(self, update: RulesUpdate, marks: NDArray[np.int64], band_bps: int) -> None:
        """Adopt a checked update. `marks` are the last prices in ticks, int64[n]; 0 where there is none."""
        before = self.instruments or tuple(map(self._assumed, range(len(marks)), update.instruments))
        stops = self._stops
        self._place = update.generation, update.sequence
        # A gateway that started after a delisting has never seen that symbol's numbers.
        self.instruments = tuple(
            replace(old, status=UNLISTED) if new.status == UNLISTED else new
            for old, new in zip(before, update.instruments, strict=True)
        )
        self._find_other_ticks()
        self._stops = self._find_stops(marks, band_bps)
        self._build_grids()
        for at, (old, new) in enumerate(zip(before, self.instruments, strict=True)):
            if replace(old, status=new.status) != new:
                self._changed.add(at)
            if old != new or stops.get(at) != self._stops.get(at):
                self._note(NoteKind.RULES, at, update.time_ms, old, stops)

    def _assumed(self, at: int, first: InstrumentRules) -> InstrumentRules:
        """Return the order rules that the session assumed for instrument `at` before the venue reported any.
        They are compared with `first`, the first reported rules, so that the user is told only of differences."""
        tick_size, lot_size = session_steps(self._spec, at)
        fits = grid_of(first, self._spec, at).order_lots == self._spec.order_lots[at]
        # A recording's tick comes from its prices, and says nothing about the venue's.
        tick_size = tick_size if self._spec.is_live and first.tick_size else first.tick_size
        return replace(first, tick_size=tick_size, lot_size=first.lot_size if fits else lot_size, status="")

    def decided(
        self, rows: NDArray[np.void], portfolio: Portfolio, marks: NDArray[np.int64], band_bps: int, time_ms: int
    ) -> None:
        """Update the state after the decisions `rows` were applied.
        Adds a `RuleNote` if a tick size stops or resumes an instrument's trading, or a position is too small to sell.
        """
        if self._other_ticks and (found := self._find_stops(marks, band_bps)) != self._stops:
            stops, self._stops = self._stops, found
            self._build_grids()
            for at in self._other_ticks:
                if stops.get(at) != found.get(at):
                    self._note(NoteKind.RULES, at, time_ms, self.instruments[at], stops)
        for at in rows["instrument"][(rows["side"] == 0) & (rows["target"] == 0)].tolist():
            held, grid = portfolio.positions.item(at), self.grids[at]
            if not held or at in self._dusty or portfolio.reserved_buy[at] or portfolio.reserved_sell[at]:
                continue
            lowest_price = marks.item(at) * (10_000 - band_bps) // 10_000
            if not (grid.is_stopped or grid.reaches_minimums(abs(held) - abs(held) % grid.order_lots, lowest_price)):
                self._dusty.add(at)
                kind = NoteKind.REMAINDER if at in self._changed else NoteKind.DUST
                self._note(kind, at, time_ms, self.instruments[at], self._stops, held)

    def _find_other_ticks(self) -> None:
        spec, each = self._spec, enumerate(self.instruments if self._spec.is_live else ())
        ticks = {at: (has_finer_prices(rules, spec, at), grid_of(rules, spec, at).price_ticks) for at, rules in each}
        self._other_ticks = {at: found for at, found in ticks.items() if found != (False, 1)}

    def _find_stops(self, marks: NDArray[np.int64], band_bps: int) -> dict[int, TickStop]:
        stops = {}
        for at, (is_rounded, step_ticks) in self._other_ticks.items():
            if mark := marks.item(at):
                price = mark // 2 if at in self._stops else mark
                if is_rounded and price < ROUNDED_TICKS_MIN:
                    stops[at] = TickStop.TOO_FINE
                elif step_ticks > 2 * max(price * band_bps // 10_000, 2):  # as `core.model.state.limits.band_ticks`
                    stops[at] = TickStop.TOO_COARSE
        return stops

    def _build_grids(self) -> None:
        grids = [grid_of(rules, self._spec, at) for at, rules in enumerate(self.instruments)]
        self.grids = [grid._replace(is_stopped=True) if at in self._stops else grid for at, grid in enumerate(grids)]

    def _note(
        self, kind: NoteKind, at: int, time_ms: int, before: InstrumentRules, stops: dict[int, TickStop], lots: int = 0
    ) -> None:
        """Append a `RuleNote` for instrument `at`. `before` and `stops` are the previous rules and tick stops."""
        number, after = self.notes[-1].number + 1 if self.notes else 1, self.instruments[at]
        stop_before, stop_after = stops.get(at, TickStop.NONE), self._stops.get(at, TickStop.NONE)
        self.notes.append(RuleNote(number, kind, at, time_ms, before, after, stop_before, stop_after, lots))

    def to_bytes(self) -> bytes:
        """Encode the rules for snapshots and the state hash; empty while there are none."""
        if not self.instruments:
            return b""
        changed, dusty = tuple(sorted(self._changed)), tuple(sorted(self._dusty))
        stored = _Stored(self._place, self.instruments, self._stops, changed, dusty, tuple(self.notes))
        return msgspec.msgpack.encode(stored)

    @classmethod
    def from_bytes(cls, data: bytes, spec: MarketSpec) -> VenueRules:
        """Undo `to_bytes`. Raises ValueError for other bytes."""
        made = cls(spec)
        if not data:
            return made
        try:
            stored = msgspec.msgpack.decode(data, type=_Stored)
        except msgspec.MsgspecError as error:
            raise ValueError(f"the venue's rules are damaged: {error}") from error
        named = (*stored.stops, *(note.instrument for note in stored.notes))
        count = len(spec.instruments)
        if len(stored.instruments) != count or not all(0 <= at < count for at in named):
            raise ValueError("the venue's rules are for other instruments")
        made._place, made.instruments = stored.place, stored.instruments
        made._stops, made._changed, made._dusty = stored.stops, set(stored.changed), set(stored.dusty)
        made.notes.extend(stored.notes)
        made._find_other_ticks()
        made._build_grids()
        return made
