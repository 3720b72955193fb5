"""Connects the strategy's `Trader` to a node's session, exchange and signal keeper."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.node.context import NodeContext
from core.node.market import ExchangeAccess
from core.node.reporting.signals.keeper import SignalKeeper
from core.node.strategy.lasting_risk import LastingRisk
from core.session.store import Session
from core.session.store.day_record import DAY_FILE
from core.session.store.takeover import read_opening
from core.strategy.methods.interface import Intent
from core.strategy.trader import Trader
from core.timing.tracer import CycleTracer
from net.transport.endpoint import Endpoint


class NodeTrader(Trader):
    """A trader that runs the session's strategies, and passes each planned step to `signals`.

    On a live market it uses the exchange's clock, and keeps the day's opening equity on disk.
    """

    def __init__(
        self,
        context: NodeContext,
        *,
        session: Session,
        data: MarketData,
        exchange: ExchangeAccess | None,
        folder: Path,
        endpoint: Endpoint,
    ) -> None:
        super().__init__(
            settings=context.settings,
            data=data,
            state=context.state,
            folder=folder,
            event=context.events.add,
            strategies=session.strategies(),
        )
        if exchange is not None:
            self.clock_ns = exchange.source.clock.now_ns
            self._planner.risk = LastingRisk(self._planner.risk.limits, folder / DAY_FILE, context.events)
        opening = read_opening(session)
        if opening.day_ns:
            self._planner.risk.open_day(
                opening.day_ns,
                lap=0,
                equity=opening.day_equity_quanta,
                paid_in=context.state.portfolio.starting_cash,
                worst_loss=opening.day_worst_loss,
            )
        self.signals = SignalKeeper(context, data=data, folder=folder, wire=endpoint)

    def propose(self, intent: Intent[Any], tracer: CycleTracer) -> NDArray[np.void]:
        proposals = super().propose(intent, tracer)
        self.signals.on_plan(self.step_facts)
        return proposals
