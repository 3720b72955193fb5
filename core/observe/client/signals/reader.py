"""Turns stored steps into what the signals screen shows."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, Protocol

import numpy as np

from core.model.records import OrderRow
from core.model.signals import Breaches, Contribution, Missing, PatternMatch, Seek, SignalDetail, StepSignals
from core.model.signals.stored import (
    AGENTS_DTYPE,
    LATEST,
    SERIES_DTYPE,
    VAR_LEVEL,
    Decisions,
    Find,
    Found,
    Match,
    Reasoning,
    unpack_part,
)
from core.observe.client.signals.alignment import alignment
from core.observe.client.signals.outcomes import instrument_signal, own_reasoning

_MAGNITUDE_MAX: Final = 1e100
"""Larger numbers count as damaged, so that no arithmetic of the screen overflows."""


class StepArchive(Protocol):
    """Where the steps are kept: on the nodes, or in a recording."""

    async def find(self, request: Find) -> Found | Missing:
        """Return the best copy of the requested step."""

    def orders(self, names: Sequence[str]) -> Mapping[str, OrderRow]:
        """Return the gateway's latest rows for those of these client order ids that are known."""


@dataclass(frozen=True, slots=True)
class _Step:
    number: int
    decisions: Decisions
    reasoning: Reasoning | None


class SignalReader:
    """A `SignalSource`. It caches the last step's reasoning, so selecting another instrument sends no request."""

    def __init__(self, archive: StepArchive) -> None:
        self._archive = archive
        self._cached: _Step | None = None
        self._matches: dict[str, Match | None] = {}
        """The matches of `_matches_step` by symbol, shown for the later steps that keep none."""
        self._matches_step: int | None = None

    async def step(self, step: int | None = None, seek: Seek = Seek.AT_OR_BEFORE) -> StepSignals | Missing:
        loaded = await self._load(LATEST if step is None else step, seek)
        if isinstance(loaded, Missing):
            return loaded
        found, parts = loaded
        logged = parts.decisions.instruments
        decisions = [each for row in logged for each in (row.decision, *row.exits) if each is not None]
        unfilled = [each.client_order_id for each in decisions if each.filled_lots != each.ordered_lots]
        orders = self._archive.orders([name for name in unfilled if name])
        return StepSignals(
            step=parts.number,
            market_ns=parts.decisions.market_ns,
            first_step=found.first_step,
            last_step=found.last_step,
            sample_interval_s=parts.decisions.sample_interval_s,
            instruments=tuple(instrument_signal(row, at, parts.reasoning, orders) for at, row in enumerate(logged)),
            gauges=() if parts.reasoning is None else parts.reasoning.gauges,
            breaches=Breaches(found.breaches, found.tested_steps, VAR_LEVEL),
        )

    async def detail(self, step: int, symbol: str) -> SignalDetail | Missing:
        parts = self._cached
        if parts is None or parts.number != step:
            loaded = await self._load(step, Seek.AT_OR_BEFORE)
            if isinstance(loaded, Missing):
                return loaded
            _, parts = loaded
        logged = parts.decisions.instruments
        reasoning = parts.reasoning
        index = next((at for at, row in enumerate(logged) if row.symbol == symbol), None)
        own = None if index is None else own_reasoning(logged[index], index, reasoning)
        if parts.number != step or reasoning is None or own is None:
            return Missing.NOT_RECORDED
        match: PatternMatch | Missing | None = None
        if reasoning.band_steps is not None:
            match = Missing.NOT_RECORDED
            stored = own.match
            if 0 < reasoning.match_age_steps <= step:
                stored = await self._earlier_match(step - reasoning.match_age_steps, symbol)
            if stored is not None:
                aligned = await asyncio.to_thread(_aligned, stored, reasoning.band_steps)
                match = replace(aligned, age_steps=reasoning.match_age_steps)
        is_weighted = own.memory is not None and len(reasoning.agents) > 1
        rows = np.frombuffer(own.agents, AGENTS_DTYPE).reshape(-1, 3).tolist()
        for numbers in rows:
            _check_numbers(*numbers)
        contributions = tuple(
            Contribution(agent=agent, vote=vote, share=share, memory_factor=factor if is_weighted else None)
            for agent, (vote, share, factor) in zip(reasoning.agents, rows, strict=True)
        )
        return SignalDetail(
            step=step, symbol=symbol, contributions=contributions, match=match, news=own.news, memory=own.memory
        )

    async def _earlier_match(self, step: int, symbol: str) -> Match | None:
        if step != self._matches_step:
            found = await self._archive.find(Find(step, Seek.AT_OR_BEFORE))
            if isinstance(found, Missing) or found.stored.step != step or not found.stored.reasoning:
                return None
            logged = unpack_part(found.stored.decisions, Decisions).instruments
            explained = unpack_part(found.stored.reasoning, Reasoning).instruments
            self._matches = {row.symbol: own.match for row, own in zip(logged, explained, strict=True)}
            self._matches_step = step
        return self._matches.get(symbol)

    async def _load(self, step: int, seek: Seek) -> tuple[Found, _Step] | Missing:
        cached = self._cached
        found = await self._archive.find(Find(max(step, 0), seek, -1 if cached is None else cached.number))
        if isinstance(found, Missing):
            return found
        stored = found.stored
        reasoning = None
        if cached is not None and cached.number == stored.step:
            reasoning = cached.reasoning
        elif stored.reasoning:
            reasoning = unpack_part(stored.reasoning, Reasoning)
            _check_reasoning(reasoning)
        parts = _Step(stored.step, unpack_part(stored.decisions, Decisions), reasoning)
        if reasoning is not None:
            if len(reasoning.instruments) != len(parts.decisions.instruments):
                raise ValueError(f"the signals of step {stored.step:,} are damaged: the instruments do not match")
            self._cached = parts
        return found, parts


def _check_numbers(*numbers: float | None) -> None:
    """Raise ValueError for a number that cannot be drawn, such as NaN."""
    if not all(each is None or abs(each) <= _MAGNITUDE_MAX for each in numbers):
        raise ValueError("the signals of this step are damaged: a number is out of range")


def _check_reasoning(reasoning: Reasoning) -> None:
    for row in reasoning.instruments:
        _check_numbers(row.signal, row.wanted_lots)
    for gauge in reasoning.gauges:
        _check_numbers(gauge.value)
        if gauge.limit is not None and not gauge.limit > 0:
            raise ValueError(f"the signals of this step are damaged: {gauge.kind.value} is not positive")


def _aligned(match: Match, band_steps: int) -> PatternMatch:
    """Unpack a match, and compute its DTW path."""
    window = tuple(np.frombuffer(match.window, SERIES_DTYPE).tolist())
    pattern = tuple(np.frombuffer(match.pattern, SERIES_DTYPE).tolist())
    followed = tuple(np.frombuffer(match.followed, SERIES_DTYPE).tolist())
    _check_numbers(*window, *pattern, *followed, match.distance, match.expected_return, match.deviation)
    if len(window) != len(pattern):
        raise ValueError("the signals of this step are damaged: the window and its pattern differ in length")
    return PatternMatch(
        window=window,
        pattern=pattern,
        alignment=alignment(window, pattern, band_steps),
        distance=match.distance,
        source_symbol=match.source_symbol,
        source_ns=match.source_ns,
        followed=followed,
        expected_return=match.expected_return,
        deviation=match.deviation,
    )
