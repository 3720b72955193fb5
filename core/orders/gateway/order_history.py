"""Reports an order's history to monitors, from the decision that reached the gateway to the last fill."""

from __future__ import annotations

import asyncio
import sqlite3
import time
from pathlib import Path

from core.model.market.spec import MarketSpec
from core.model.messages import unpack
from core.model.orders import is_client_order_id
from core.model.orders.ends import shown_reason
from core.model.orders.history import OrderChange, OrderHistory
from core.model.orders.reports import OrderUpdate
from core.model.state.order_messages import Wire
from core.orders.gateway.journal import read_reports
from core.orders.gateway.ledger import OrderLedger
from core.orders.gateway.monitors import MonitorAnswers
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.events import EventKind
from net.messages import Application


class OrderHistories(MonitorAnswers):
    """Responds to requests for an order's history from the journal. Send times are kept only for recent orders."""

    refusal = "no history"

    def __init__(self, wire: Wire, spec: MarketSpec, ledger: OrderLedger, journal_file: Path) -> None:
        super().__init__(wire)
        self._spec = spec
        self._ledger = ledger
        self._journal_file = journal_file

    async def _reply(self, message: Application) -> dict[str, object]:
        name = unpack(message.body)["order"]
        order = self._ledger.get(name) if is_client_order_id(name) else None
        if order is None:
            raise ValueError("the gateway does not know this order")
        try:
            reports = await asyncio.to_thread(read_reports, self._journal_file, name)
        except sqlite3.Error as error:
            raise ValueError(f"the gateway's order journal cannot be read: {error}") from error
        request = order.request
        behind_ns = time.time_ns() - time.perf_counter_ns()
        events = FLIGHT_RECORDER.log.of_order(name)
        times = {each.kind: (each.start_ns + behind_ns, each.end_ns + behind_ns) for each in events}
        received_ns, _ = times.get(EventKind.EXECUTE, (0, 0))
        sent_ns, answered_ns = times.get(EventKind.PLACE, (0, 0))
        return OrderHistory(
            epoch=request.epoch,
            index=request.index,
            position=request.position,
            time_in_force=str(request.time_in_force),
            received_ns=received_ns,
            sent_ns=sent_ns,
            answered_ns=answered_ns,
            changes=tuple(map(self._change, reports)),
        ).to_dict()

    def _change(self, report: OrderUpdate) -> OrderChange:
        spec = self._spec
        return OrderChange(
            time_ns=report.ts_ns,
            state=report.state,
            quantity=spec.amount(report.instrument, report.last_quantity),
            price=report.last_price_ticks * spec.tick_sizes[report.instrument],
            fee=report.fee_quanta * spec.quantum,
            reason=shown_reason(report.reason),
        )
