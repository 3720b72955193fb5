"""The path from the close of a live bar to the exchange's acknowledgement of the step's first order."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median
from typing import Final, NamedTuple

from core.model.records import CycleRecord
from core.model.spans import INDEX

PARTS: Final = ("bars", "analysis", "consensus", "gateway", "exchange")


class OrderPath(NamedTuple):
    ends_ms: tuple[float, ...]
    """Time from the close to the end of each of `PARTS`. Without an acknowledgement, the last two are missing."""
    has_orders: bool
    omitted_share: float = 0.0
    """For a median, the share of the steps with orders that it omits because no acknowledgement came in time."""

    @property
    def is_acknowledged(self) -> bool:
        return len(self.ends_ms) == len(PARTS)

    @property
    def slowest(self) -> str:
        return max(self.parts_ms, key=self.parts_ms.__getitem__)

    @property
    def parts_ms(self) -> dict[str, float]:
        return {name: end - start for name, start, end in zip(PARTS, (0.0, *self.ends_ms), self.ends_ms, strict=False)}


def path_of(record: CycleRecord) -> OrderPath | None:
    """Return the path of one cycle; None on recorded prices, or if the time of the close is unknown."""
    if record.bars_ms is None:
        return None
    decided_ms = record.bars_ms + record.wall_ms - record.inclusive_ms.item(INDEX["order_execution"])
    ends_ms = [record.bars_ms, decided_ms - record.inclusive_ms.item(INDEX["quic_coordination"]), decided_ms]
    if record.acknowledged_ms is not None and record.exchange_ms is not None:
        # The leader and the gateway each estimate the exchange's clock, so their times can overlap.
        sent_ms = max(0.0, record.acknowledged_ms - record.exchange_ms)
        ends_ms = [*(min(each, sent_ms) for each in ends_ms), sent_ms, record.acknowledged_ms]
    return OrderPath(tuple(ends_ms), record.orders_sent > 0)


def median_path(cycles: Sequence[CycleRecord]) -> OrderPath | None:
    """Return the median path of the cycles with an acknowledged order or, if there are none, of all.

    It takes the median of each part's end, not of its length, so that the parts add up to the median total.
    """
    paths = [path for path in map(path_of, cycles) if path is not None]
    ends_ms = [path.ends_ms for path in paths if path.is_acknowledged] or [path.ends_ms for path in paths]
    medians_ms = tuple(map(median, zip(*ends_ms, strict=True)))
    timed = [path.is_acknowledged for path in paths if path.has_orders]
    omitted_share = timed.count(False) / len(timed) if any(timed) else 0.0
    return OrderPath(medians_ms, bool(timed), omitted_share) if paths else None
