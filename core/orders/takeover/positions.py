"""Converts between a session's state and the `Position` that passes to the next session, in both directions."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal

from core.market.live.live_market import LiveMarket
from core.model.scale import MarketScale
from core.model.state.last_exits import LastExit
from core.model.state.portfolio import Portfolio
from core.model.state.position_tracks import Tracks
from core.model.state.shortfalls import Shortfall
from core.model.stops import NO_DISTANCES, Distances
from core.session.store.takeover import OpenLot, PastExit, Position


@dataclass(frozen=True, slots=True)
class PositionConverter:
    """Converts positions from and to one session's ticks, lots and steps."""

    scale: MarketScale
    market: LiveMarket | None
    """None on recorded prices."""
    portfolio: Portfolio

    def to_position(self, at: int, tracks: Tracks, *, shortfall: Shortfall, mark_ticks: int) -> Position:
        """Return the position of instrument `at` at the end of the session."""
        tick = self.scale.ticks[at].step
        lot = self.scale.lots[at].step
        lots: int = self.portfolio.positions.item(at)
        entry_price = Decimal(str(self.portfolio.entry_price(at, self.scale.order_lots[at]))) * tick
        was_decided = tracks.closes[at] > 0
        # The tracks show a position only from the first decision after its fill.
        is_tracked = tracks.sides[at] * lots > 0
        return Position(
            amount=lots * lot,
            entry_price=entry_price,
            close=mark_ticks * tick,
            high=tracks.highs[at] * tick if is_tracked else entry_price,
            low=tracks.lows[at] * tick if is_tracked else entry_price,
            unfilled=(tracks.targets[at] - lots) * lot if was_decided else Decimal(0),
            signal=tracks.signals[at],
            stop=tracks.stops[at],
            entered_ms=self._closing_ms(tracks.entry_step(at, lots)) if was_decided else 0,
            decided_ms=self._closing_ms(tracks.steps[at]) if was_decided else 0,
            weight_ppm=tracks.weights_ppm[at],
            distances=tracks.distances[at],
            tick_size=tick,
            commission=shortfall.commission_lots * lot,
            withdrawn=shortfall.transferred_lots * lot,
            is_drained=shortfall.is_drained,
            is_tracked=is_tracked,
            lots=tuple(self._open_lots(at)),
        )

    def _open_lots(self, at: int) -> Iterator[OpenLot]:
        quantum = self.scale.quantum.step
        for step, lots, value, fee in self.portfolio.open_lots(at):
            amount = lots * self.scale.lots[at].step
            yield OpenLot(decided_ms=self._closing_ms(step), amount=amount, value=value * quantum, fee=fee * quantum)

    def to_lots(self, at: int, position: Position) -> tuple[tuple[int, int, int, int], ...]:
        """Return the rows for `Portfolio.inherit_lots`; none unless they make up exactly the starting holding."""
        lot = self.scale.lots[at].step
        quanta = self.scale.quantum.count_nearest
        rows = tuple(
            (self._step_until(each.decided_ms), int(each.amount / lot), quanta(each.value), quanta(each.fee))
            for each in position.lots
        )
        quantities = [lots for _, lots, _, _ in rows]
        return rows if all(quantities) and sum(quantities) == abs(self.portfolio.positions.item(at)) else ()

    def to_tracks(self, at: int, position: Position) -> Tracks:
        """Return the tracks of the single instrument `at` at the start of the session."""
        lots: int = self.portfolio.positions.item(at)
        if not (lots or position.signal or position.stays_flat):
            return Tracks.undecided(1)
        target = 0
        if position.signal and not position.stop:
            target = lots + int(position.unfilled / self.scale.lots[at].step)
            target = max(0, target) if position.signal > 0 else min(0, target)
        side = high = low = 0
        if lots and position.is_tracked:
            side = 1 if lots > 0 else -1
            high = low = round(self.portfolio.entry_price(at, self.scale.order_lots[at]))
            if position.amount:
                high = self._ticks(at, position.high)
                low = self._ticks(at, position.low)
        return Tracks(
            steps=[self._step_until(position.decided_ms)],
            closes=[self._ticks(at, position.close)],
            signals=[position.signal],
            targets=[target],
            stops=[position.stop],
            sides=[side],
            entry_steps=[self._step_until(position.entered_ms) if lots else 0],
            highs=[high],
            lows=[low],
            weights_ppm=[position.weight_ppm],
            drifting_since=[0],  # This session has made no rebalance yet.
            distances=[self.to_distances(at, position)],
        )

    def to_distances(self, at: int, position: Position) -> Distances:
        """Return the position's exits in this session's ticks. A stop between two ticks gets the tighter one."""
        distances = position.distances or NO_DISTANCES
        # A short position's prices are negated, so rounding up tightens on both sides.
        stop, target, kept = (
            math.ceil(ticks * position.tick_size / self.scale.ticks[at].step) for ticks in distances.prices
        )
        return distances._replace(stop_ticks=stop, target_ticks=target, kept_ticks=kept)

    def to_past_exit(self, at: int, last: LastExit | None) -> PastExit | None:
        """Return an exit for the next session; None on recorded prices, which that session plays from their start."""
        if last is None or self.market is None:
            return None
        price = last.price_ticks * self.scale.ticks[at].step
        return PastExit(decided_ms=self._closing_ms(last.step - 1), price=price, reason=last.reason)

    def to_last_exit(self, at: int, past: PastExit) -> LastExit:
        return LastExit(self._step_until(past.decided_ms) + 1, self._ticks(at, past.price), past.reason)

    def to_shortfall(self, at: int, position: Position) -> Shortfall:
        """Return the shortfall, rounded up, so that a larger lot leaves nothing to be bought again."""
        lot = self.scale.lots[at].step
        return Shortfall(math.ceil(position.commission / lot), math.ceil(position.withdrawn / lot), position.is_drained)

    def _ticks(self, at: int, price: Decimal) -> int:
        return max(1, self.scale.ticks[at].count_nearest(price))

    def _closing_ms(self, step: int) -> int:
        return 0 if self.market is None else self.market.closing_ms(step)

    def _step_until(self, time_ms: int) -> int:
        """Return the last step before the session's start whose bar had closed by `time_ms`."""
        if self.market is None or not time_ms:
            return -1
        return min(-1, self.market.step_at(time_ms) - 1)
