"""Asks the venue whether it would accept a stop order, without placing the order.

A trial costs little of the rate limit and nothing in the log. So it precedes each replacement, which would give up the
order that rests, and it is repeated after a refusal, to notice when the cause has ended.
"""

from __future__ import annotations

import asyncio
import time
from typing import Final

from core.exchanges.connectors.connector import ConnectorError, KeepsStops
from core.model.orders import STOP_PREFIX, OrderRequest, TimeInForce
from core.model.orders.ends import may_refuse_successor
from core.model.state.stops import WantedStop
from core.orders.gateway.stops.findings import Keeper
from core.orders.gateway.stops.policy import Verdict
from core.session.process.process_care import essential
from net.tasks import cancel_all

VALID_S: Final = 5.0
"""How long a passed trial allows its order to be signed."""
REFUSAL_PAUSE_S: Final = 0.5
"""The pause after a refusal, which bounds the requests while many instruments are refused."""
_NAME: Final = f"{STOP_PREFIX}trial"


class StopTrials:
    """Tries one order at a time, and remembers those that passed."""

    def __init__(self, connector: object, keeper: Keeper) -> None:
        self._venue = connector if isinstance(connector, KeepsStops) else None
        self._keeper = keeper
        self._passed: dict[int, tuple[WantedStop, float]] = {}
        """By instrument, the order that passed last, and the monotonic time of that."""
        self._waiting: dict[int, Verdict] = {}
        """By instrument, the order to try, oldest first. It stays here during its trial."""
        self._task: asyncio.Task[None] | None = None

    def prepare(self, verdict: Verdict) -> bool:
        """Start any trial that the verdict's order needs, and return whether that order may be signed."""
        if self._venue is None or verdict.order is None or not verdict.needs_trial:
            return True
        at = verdict.order.instrument
        order, passed_s = self._passed.get(at, (None, 0.0))
        if order == verdict.order and time.monotonic() < passed_s + VALID_S:
            return True
        self._waiting.setdefault(at, verdict)
        if self._task is None or self._task.done():
            self._task = essential(self._try_waiting(self._venue))
        return False

    def forget(self, instrument: int) -> None:
        self._passed.pop(instrument, None)

    async def close(self) -> None:
        await cancel_all(self._task)

    async def _try_waiting(self, venue: KeepsStops) -> None:
        while self._waiting:
            at, verdict = next(iter(self._waiting.items()))
            assert verdict.order is not None
            request = _request_for(verdict.order)
            reason = await _objection(venue, request, replaces=verdict.situation.resting is not None)
            del self._waiting[at]
            if reason:
                self._keeper.trial_refused(request, reason)
            else:
                self._passed[at] = (verdict.order, time.monotonic())
            self._keeper.review_soon()
            if reason:
                await asyncio.sleep(REFUSAL_PAUSE_S)


async def _objection(venue: KeepsStops, request: OrderRequest, *, replaces: bool) -> str:
    """Return why the venue would refuse a stop order, or an empty string."""
    try:
        refusal = await venue.try_order(request)
    except ConnectorError as error:
        return str(error)  # No stop is given up while the venue does not respond.
    if refusal is None or (replaces and not may_refuse_successor(refusal.message)):
        return ""
    return refusal.reason


def _request_for(stop: WantedStop) -> OrderRequest:
    return OrderRequest(
        _NAME,
        instrument=stop.instrument,
        side=stop.side,
        quantity_lots=stop.lots,
        limit_ticks=0,
        time_in_force=TimeInForce.IOC,
        step=0,
        epoch=0,
        index=0,
        position=0,
        trigger_ticks=stop.trigger_ticks,
    )
