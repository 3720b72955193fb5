"""Runs one seed on a live market with resting stops.

Each round closes a bar, waits for a delicate moment such as a cancel leaving the gateway, and then lets the price dip,
injects a fault, or both. After the last round, every position must get its stop.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final

from core.lab.simulation.exchange import SYMBOLS, Json, Trade
from core.lab.simulation.faults import Faults
from core.lab.simulation.scenario import RECOVERY_S, GatewayKind, Scenario
from core.lab.simulation.stop_exchange import Stop, StopExchange
from core.lab.simulation.stops.judge import StopJudge
from core.lab.simulation.stops.strategy import plan_with_stops
from core.lab.simulation.strategy import Planner
from core.model.orders import STOP_PREFIX
from core.model.state.signed_changes import TradingState
from core.orders.gateway.stops.policy import REFUSAL_PAUSES_S

MOMENTS: Final = ("cancel", "cancel", "cancel", "stop", "stop", "bar", "decision", "order", "trade")


class StopScenario(Scenario):
    def __init__(self, seed: int, kind: GatewayKind) -> None:
        super().__init__(seed, kind)
        world = self.world
        assert isinstance(world.exchange, StopExchange)
        self._exchange = world.exchange
        self._judge = StopJudge(world, self._exchange, self.log.state)
        self._symbol = SYMBOLS[0]
        """The symbol of the latest request, in which a dip is most likely to cause a race."""
        self._exchange.on_order = self._judge.arrived
        self.log.observers.append(self._judge.applied)
        world.on_received = self._judge.received
        world.on_sent = self._on_sent
        world.counts["accounts with coins kept aside"] += self._exchange.kept_lots > 0

    def _planner(self) -> Planner:
        return partial(plan_with_stops, self.world, self._appetite)

    def _on_sent(self, method: str, params: Json) -> None:
        self._symbol = params["symbol"]
        if method == "order.cancel":
            name = params["origClientOrderId"]
            self.world.note(f"cancels {name}")
            if name.startswith(STOP_PREFIX):
                self._judge.cancel_sent(name, params["timestamp"])
                self._on_moment("cancel")
        elif params["side"] == "BUY":
            self._judge.purchase_sent(params["newClientOrderId"])
        elif params["type"] == "STOP_LOSS":
            self.world.counts["stops placed during a halt"] += self.log.state.trading is TradingState.HALTED
            self._on_moment("stop")

    def _on_trade(self, trade: Trade) -> None:
        super()._on_trade(trade)
        self._judge.traded(trade)

    def _on_trigger(self, faults: Faults, stop: Stop) -> None:
        self.world.note(f"the price triggers {stop.client_id}")
        self._judge.triggered(stop)
        self.world.counts["triggers without a gateway"] += faults.is_gateway_down()
        self.world.counts["triggers during a halt"] += self.log.state.trading is TradingState.HALTED

    async def _play(self, faults: Faults) -> None:
        chance = self.world.chance
        self._exchange.on_trigger = partial(self._on_trigger, faults)
        self._appetite.offer(1)
        await self._until_moment("stop")
        self._exchange.trouble = chance.choice((0.0, 0.3, 0.8))
        await asyncio.sleep(chance.choice((0.0, 1.0, 1.0, 6.0)))
        faults.back_up()
        for _ in range(chance.randint(3, 4)):
            await self._play_round(faults)
        self._end_faults(faults)
        await self._check_recovery(faults)
        if not self._judge.is_protected():
            self.world.judge.fail("unprotected: a stop went missing after the faults had ended")

    async def _play_round(self, faults: Faults) -> None:
        chance = self.world.chance
        self._appetite.offer(1)
        await self._until_moment(chance.choice(MOMENTS))
        shares: dict[Callable[[], None], float] = {
            faults.inject: 0.7,
            self._dip: 0.6,
            partial(self._intervene, faults): 0.3,
        }
        strikes = [each for each, share in shares.items() if chance.random() < share]
        chance.shuffle(strikes)
        for strike in strikes:
            await asyncio.sleep(chance.choice((0.0, 0.0, 0.003, 0.01, 0.5)))
            strike()
        await asyncio.sleep(chance.choice((0.1, 1.0, 3.0, 8.0, 30.0)))
        if chance.random() < 0.7:
            self._resume_if_halted(faults)

    def _dip(self) -> None:
        chance = self.world.chance
        symbol = chance.choice((self._symbol, self._symbol, *SYMBOLS))
        duration_s = chance.choice((0.0, 0.0, 0.05, 3.0))
        self.world.fault("dips", f"{symbol} for {duration_s} s")
        self._judge.dipped.add(symbol)
        self._exchange.dip(symbol, duration_s)

    def _intervene(self, faults: Faults) -> None:
        """Act as an operator, or as the account's owner."""
        draw = self.world.chance.random()
        if draw < 0.2:
            faults.halt()
        elif draw < 0.4:
            self._judge.operator_withdrew(faults.halt(cancels_stops=True))
        elif draw < 0.6:
            faults.flatten()
        else:
            for stop in self._exchange.resting_stops(self.world.chance.choice(SYMBOLS)):
                self.world.fault("cancels by hand", stop.client_id)
                self._exchange.cancel_by_hand(stop)

    async def _settle(self, faults: Faults, complaint: str) -> None:
        """Also wait for the exits and the stops, which must not need another bar."""
        await super()._settle(faults, complaint)
        resume = partial(self._resume_if_halted, faults)
        await self._until(self._judge.is_closed_after_firing, resume, "a position whose stop traded is still open")
        await self._until(
            lambda: self._is_settled() and self._judge.is_protected(),
            resume,
            "the resting stops do not match the positions",
            limit_s=RECOVERY_S + REFUSAL_PAUSES_S[-1],
        )
