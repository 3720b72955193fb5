"""Times each order until the gateway has its fill, and adds the times to the record of the order's cycle."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from typing import Final

from core.model.order_times import OrderTimes
from core.model.records import CycleRecord
from core.model.state.order_messages import Closed, OrderEnd, OrderEnds
from core.timing.histogram import Histogram

CYCLES_HELD_MAX: Final = 1_024
BOUNDS_MS: Final = (5, 10, 15, 20, 30, 50, 75, 100, 150, 250, 500, 1_000, 2_500, 5_000, 10_000, inf)
REPORT_GRACE_MS: Final = 1_000
"""How long after the end of its lifetime the report of an order is still awaited."""
_KINDS: Final = tuple(OrderEnd)


@dataclass(slots=True)
class _CycleOrders:
    """The orders of one cycle. Timestamps are `perf_counter_ns`, and times count from the cycle's start."""

    step: int
    start_ns: int
    sent_ns: int
    open_names: set[str]
    ended: list[tuple[OrderEnd, float]] = field(default_factory=list)
    """How each order ended, and after how many milliseconds."""


class FillTimer:
    """Publishes cycle records in order, each when its orders have ended. Records wait for that; trading does not.

    A cycle that fails has no record, so its orders are counted with the next record.
    """

    def __init__(self, publish: Callable[[CycleRecord], None], *, lifetime_ms: float, is_live: bool) -> None:
        """`lifetime_ms` is the time after which an order must not reach the venue. It limits a record's wait."""
        self._publish = publish
        self._lifetime_ms = float(lifetime_ms)
        self._is_live = is_live
        self._cycle_of: dict[str, _CycleOrders] = {}
        """The cycle of each order that has not ended, by client order id."""
        self._cycles: deque[_CycleOrders] = deque()
        self._held: deque[CycleRecord] = deque()
        self._timer: asyncio.TimerHandle | None = None
        self.histogram = Histogram(BOUNDS_MS)
        self.expired = 0

    def add_orders(self, step: int, start_ns: int, names: Sequence[str]) -> None:
        """Start timing orders that are about to be sent, by a cycle that began at `start_ns` (perf_counter_ns)."""
        if len(self._cycles) >= CYCLES_HELD_MAX:
            self.give_up(tuple(self._cycles[0].open_names))
        if len(self._cycles) >= CYCLES_HELD_MAX:  # so many cycles in a row have failed
            self._cycles.popleft()
        fresh = set(names).difference(self._cycle_of)
        orders = _CycleOrders(step=step, start_ns=start_ns, sent_ns=time.perf_counter_ns(), open_names=fresh)
        self._cycles.append(orders)
        self._cycle_of.update(dict.fromkeys(fresh, orders))

    def add_cycle(self, record: CycleRecord) -> None:
        self._held.append(record)
        self._publish_ended()
        if len(self._held) > CYCLES_HELD_MAX:
            self.give_up(tuple(self._oldest_open().open_names))
        if self._held and self._timer is None:
            self._give_up_overdue()

    def discard(self, step: int) -> None:
        """Forget the orders of the latest cycle, if it traded `step`, because no statistic may include that cycle."""
        if self._cycles and self._cycles[-1].step == step:
            for name in self._cycles.pop().open_names:
                del self._cycle_of[name]
            self._publish_ended()

    def closed(self, closed: Closed) -> None:
        """Record the ends of orders, as the gateway reported them."""
        now_ns = time.perf_counter_ns()
        ends = closed.ends
        if ends is None:  # The message names no order of a cycle.
            return
        reported_ns = now_ns - self._transit_ns(closed.ids, ends, now_ns)
        for name, kind, age_us in zip(closed.ids, ends.kinds, ends.ages_us, strict=False):
            orders = self._cycle_of.pop(name, None)
            if orders is not None:
                orders.open_names.remove(name)
                ended_ns = max(reported_ns - 1_000 * age_us, orders.sent_ns)
                orders.ended.append((kind, (ended_ns - orders.start_ns) / 1e6))
        self._publish_ended()

    def give_up(self, names: Iterable[str]) -> None:
        """Count these orders as still waiting, because their end may stay unknown for long."""
        for name in names:
            orders = self._cycle_of.pop(name, None)
            if orders is not None:
                orders.open_names.remove(name)
                orders.ended.append((OrderEnd.UNKNOWN, (time.perf_counter_ns() - orders.start_ns) / 1e6))
        self._publish_ended()

    def give_up_all(self) -> None:
        self.give_up(tuple(self._cycle_of))

    @property
    def holds_records(self) -> bool:
        return bool(self._held)

    def forget_failed_cycles(self) -> None:
        """Forget the ended orders that no record has claimed, because they are from an earlier time as leader."""
        last_step = self._held[-1].step if self._held else -1
        while self._cycles and self._cycles[-1].step > last_step and not self._cycles[-1].open_names:
            self._cycles.pop()

    def restart(self) -> None:
        """Publish the held records, and let no earlier order count for a later record or in the histogram."""
        self.give_up_all()
        self._cycles.clear()
        self.histogram = Histogram(BOUNDS_MS)

    def _transit_ns(self, names: Sequence[str], ends: OrderEnds, now_ns: int) -> int:
        """Return how long the gateway's report was under way.

        The two clocks are trusted if the result is possible, as it always is on one machine. Otherwise the report is
        assumed to have taken as long as the request, as in NTP.
        """
        orders = self._cycle_of.get(names[0]) if names else None
        if orders is None:
            return 0
        both_ways_ns = max(0, now_ns - orders.sent_ns - 1_000 * ends.request_age_us)
        transit_ns = time.time_ns() - ends.sent_ns
        if 0 <= transit_ns <= both_ways_ns:
            return transit_ns
        return both_ways_ns // 2

    def _oldest_open(self) -> _CycleOrders:
        """Return the orders that the oldest held record waits for."""
        return next(orders for orders in self._cycles if orders.open_names)

    def _give_up_overdue(self) -> None:
        """Stop waiting for orders that have outlived their lifetime, and set the timer for the next ones."""
        self._timer = None
        while self._held:
            orders = self._oldest_open()
            left_ms = self._lifetime_ms + REPORT_GRACE_MS - (time.perf_counter_ns() - orders.sent_ns) / 1e6
            if left_ms >= 1.0:
                self._timer = asyncio.get_running_loop().call_later(left_ms / 1e3, self._give_up_overdue)
                return
            self.give_up(tuple(orders.open_names))

    def _publish_ended(self) -> None:
        while self._held:
            record = self._held[0]
            count = 0
            for orders in self._cycles:
                if orders.step > record.step:
                    break
                if orders.open_names:
                    return
                count += 1
            self._held.popleft()
            ended = [each for _ in range(count) for each in self._cycles.popleft().ended]
            self._publish(self._with_times(record, ended))

    def _with_times(self, record: CycleRecord, ended: list[tuple[OrderEnd, float]]) -> CycleRecord:
        if self._is_live and record.bars_ms is None:
            return record  # the time since the bar's close is unknown
        before_start_ms = record.bars_ms or 0.0
        times_ms: dict[OrderEnd, list[float]] = {kind: [] for kind in _KINDS}
        for kind, time_ms in ended:
            times_ms[kind].append(int(1e3 * (before_start_ms + time_ms)) / 1e3)  # whole µs keep the recording small
        times = OrderTimes(
            filled_ms=tuple(times_ms[OrderEnd.FILLED]),
            unfilled_ms=tuple(times_ms[OrderEnd.UNFILLED]),
            expired_ms=tuple([max(each, self._lifetime_ms) for each in times_ms[OrderEnd.EXPIRED]]),
            waiting_ms=tuple([max(each, self._lifetime_ms) for each in times_ms[OrderEnd.UNKNOWN]]),
        )
        self.histogram.add(times.all_ms)
        self.expired += len(times.expired_ms)
        return replace(record, order_times=times)
