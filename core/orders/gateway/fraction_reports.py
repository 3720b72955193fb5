"""Reports the fractions of a lot that the fills of a session with coarse lots leave out."""

from __future__ import annotations

from collections import Counter
from typing import Final

from core.model.orders.reports import PARTS_PER_LOT, Fraction, OrderUpdate
from core.model.scale import MarketScale
from core.orders.gateway.exact_trades import ExactTrades
from core.orders.gateway.journal import OrderJournal
from core.orders.gateway.storage.rows import Cost

_PAGE_REPORTS: Final = 8_192
_DAY_NS: Final = 86_400_000_000_000


class FractionReports:
    """Makes the `Fraction` of each new fill, and those that an earlier release has left out of a journal."""

    def __init__(self, scale: MarketScale) -> None:
        self._exact = ExactTrades(scale)

    def of_fill(self, report: OrderUpdate, cost: Cost) -> Fraction | None:
        lots = report.side * report.last_quantity
        price = report.last_price_ticks
        trade = self._exact.follow(report.instrument, lots, price_ticks=price, fee_quanta=report.fee_quanta, cost=cost)
        if trade is None or trade.lots == lots:
            return None
        missing = trade.lots - lots
        return Fraction(report.instrument, round(missing * PARTS_PER_LOT), round(missing * price))

    def of_journal(self, journal: OrderJournal, now_ms: int) -> list[Fraction]:
        """Return the sums of the journal's fills. Only a gain from today's fills counts for today's loss limit."""
        costs = {(each.instrument, each.trade_id): each for each in journal.costs()}
        today = now_ms * 1_000_000 // _DAY_NS
        parts: Counter[tuple[int, bool]] = Counter()
        quanta: Counter[tuple[int, bool]] = Counter()
        sequence = 0
        while reports := journal.reports_since(sequence, _PAGE_REPORTS):
            sequence = reports[-1].sequence
            for report in reports:
                if not isinstance(report, OrderUpdate) or (report.instrument, report.trade_id) not in costs:
                    continue
                if found := self.of_fill(report, costs[report.instrument, report.trade_id]):
                    key = (report.instrument, report.ts_ns // _DAY_NS < today)
                    parts[key] += found.parts
                    quanta[key] += found.cost_quanta
        return [
            Fraction(at, each, quanta[at, is_old], is_restated=is_old or quanta[at, is_old] < 0)
            for (at, is_old), each in parts.items()
        ]
