"""Checks the promises about stops against the exchange's record, and counts the races. It uses no gateway code.

`core.lab.simulation.judge` still checks that each order was decided, and that each fill is booked once and as a trade.
"""

from __future__ import annotations

import math

from core.lab.simulation.exchange import SYMBOLS, Json, Trade
from core.lab.simulation.stop_exchange import Stop, StopExchange
from core.lab.simulation.world import World
from core.model.orders import STOP_PREFIX
from core.model.orders.reports import TOUCH
from core.model.state.entries import Applied, OpenDecision
from core.model.state.generations import Candidacy
from core.model.state.machine import SwarmState


class StopJudge:
    """Reports violations to `World.judge`. The log's state shows what was decided, and the exchange what was done."""

    def __init__(self, world: World, exchange: StopExchange, state: SwarmState) -> None:
        self._world = world
        self._exchange = exchange
        self._state = state
        self._fail = world.judge.fail
        self._decisions: dict[str, OpenDecision] = {}
        self._withdrawn: dict[str, str] = {}
        """By id of a stop order, what has withdrawn it."""
        self._cancel_all_ns = 0
        """The timestamp of the latest `kill --cancel-stops`."""
        self._being_cancelled: set[str] = set()
        self._read_fills: dict[tuple[str, int, str], int] = {}
        """By gateway process, generation and symbol, the trade id of the latest stop's fill that it has read."""
        self._report_of_trade: dict[int, int] = {}
        self._unclosed: set[str] = set()
        """The symbols that have not been flat since their stop order traded."""
        self.dipped: set[str] = set()
        """The symbols whose price has ever fallen far enough to reach a level."""

    def operator_withdrew(self, pressed_ns: int) -> None:
        self._cancel_all_ns = pressed_ns
        self._note_withdrawals()

    def applied(self, applied: Applied) -> None:
        """Follow a payload that the log has just applied."""
        counts = self._world.counts
        self._decisions.update((each.client_order_id, each) for each in applied.accepted)
        self._note_withdrawals()
        for sequence, trade_id, lots, *_ in applied.reports:
            if lots:
                self._report_of_trade[trade_id] = sequence
        if isinstance(applied.payload, Candidacy) and not applied.problem:
            counts["stops inherited"] += len(self._state.stops.orders)
            counts["takeovers during a cancel"] += not self._being_cancelled.isdisjoint(self._state.stops.orders)
        for firing in applied.firings:
            counts["touches of a watched level"] += firing.order == TOUCH
            if SYMBOLS[firing.instrument] not in self.dipped:
                self._fail(f"stop fired without cause: {SYMBOLS[firing.instrument]} never reached its level")

    def _note_withdrawals(self) -> None:
        state = self._state
        for name, stop in state.stops.orders.items():
            if self._cancel_all_ns and self._cancel_all_ns >= state.trading_pressed_ns:
                self._withdrawn[name] = "an operator"
            elif not state.tracks.latest.distances[stop.request.instrument].within_bar:
                self._withdrawn[name] = "the strategy"
            elif state.portfolio.positions.item(stop.request.instrument) < stop.request.quantity_lots:
                # A lagging lookup can show a successor the stop that its predecessor cancelled for that sale.
                self._withdrawn[name] = "an earlier sale"

    def cancel_sent(self, name: str, signed_ms: int) -> None:
        """Check the reason for a stop's cancel as it leaves a gateway, because it may have lapsed when it arrives."""
        self._being_cancelled.add(name)
        sales = self._open_orders(self._decisions[name].instrument, side=-1)
        waiting = [each for each in sales if each.client_order_id != name and each.deadline_ms > signed_ms]
        if waiting:
            self._world.counts["cancels for a new stop" if waiting[0].trigger_ticks else "cancels for a sale"] += 1
        elif name in self._withdrawn:
            self._world.counts[f"stops withdrawn by {self._withdrawn[name]}"] += 1
        else:
            self._fail(f"stop cancelled without reason: nobody withdrew {name}, and no order can take its place")

    def received(self, message: Json) -> None:
        """Record that the running gateway has read a stop's fill."""
        event = message.get("event", {})
        if event.get("x") == "TRADE" and event["c"].startswith(STOP_PREFIX):
            reader = (self._world.scheduler.running.name, self._state.generations.current.number, event["s"])
            self._read_fills[reader] = event["t"]

    def purchase_sent(self, name: str) -> None:
        """Check that a purchase was planned after every firing that its gateway has read or reported."""
        decision = self._decisions[name]
        reports: list[float] = []
        reader = (self._world.scheduler.running.name, decision.generation, SYMBOLS[decision.instrument])
        if reader in self._read_fills:
            reports.append(self._report_of_trade.get(self._read_fills[reader], math.inf))
        firing = self._state.stops.fired.get(decision.instrument)
        if firing is not None and decision.generation == self._state.generations.current.number:
            reports.append(firing.report)
        if max(reports, default=0) > (decision.batch().last_report or 0):
            self._fail(f"bought after the stop: {name} was planned before the stop fired")

    def arrived(self, params: Json) -> None:
        """Check an order that the exchange is about to process, even if it will refuse it."""
        name = params["newClientOrderId"]
        symbol = params["symbol"]
        if name.startswith(STOP_PREFIX):
            if params["type"] != "STOP_LOSS" or int(params["stopPrice"]) != self._decisions[name].limit_price:
                self._fail(f"trigger lost: {name} lacks the trigger that the log decided")
            for other in self._exchange.open_stops(symbol):
                self._fail(f"two stops: {name} arrived while {other.client_id} was open")
        if params["side"] == "SELL":
            offered = self._exchange.offered_lots(symbol) + int(params["quantity"])
            held = self._exchange.position(symbol)
            if offered > held:
                self._fail(f"oversold: with {name}, {offered} lots of {symbol} are on offer; the position is {held}")

    def triggered(self, stop: Stop) -> None:
        counts = self._world.counts
        counts["triggers"] += 1
        counts["triggers during a cancel"] += stop.client_id in self._being_cancelled
        counts["triggers during a purchase"] += bool(self._open_orders(SYMBOLS.index(stop.symbol), side=1))
        counts["triggers before the log knew that the stop rests"] += stop.client_id in self._state.open_decisions

    def traded(self, trade: Trade) -> None:
        symbol = trade.order.symbol
        if not self._exchange.position(symbol):
            self._unclosed.discard(symbol)
        elif isinstance(trade.order, Stop):
            self._unclosed.add(symbol)

    def is_closed_after_firing(self) -> bool:
        return not self._unclosed

    def is_protected(self) -> bool:
        """Return whether exactly the wanted stops rest: one for each whole position with the option, at its level."""
        for at, symbol in enumerate(SYMBOLS):
            held = self._exchange.position(symbol)
            levels = self._state.stop_levels(at)
            wanted = []
            if held and self._state.tracks.latest.distances[at].within_bar:
                wanted.append((held, None if levels is None else levels.stop_ticks))
            if wanted != [(each.quantity, each.trigger) for each in self._exchange.resting_stops(symbol)]:
                return False
        return True

    def _open_orders(self, instrument: int, *, side: int) -> list[OpenDecision]:
        orders = self._state.open_decisions.values()
        return [each for each in orders if each.instrument == instrument and each.side == side]
