"""Derives an instrument's outcome at a step, and the reasons for it, from the log and the leader's reasoning."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from decimal import Decimal
from math import trunc
from typing import Final

import msgspec

from core.model.cuts import Cut, cuts_in
from core.model.instrument_state import Cause
from core.model.orders import FINAL
from core.model.orders.ends import LATE_VETOES, classify_end
from core.model.proposals import STOP_REASONS, Reason, Veto
from core.model.records import OrderRow, OrderState
from core.model.signals import GaugeKind, InstrumentSignal, Outcome, Trade
from core.model.signals.reasons import Code, End, Exit, Idle, Why, why
from core.model.signals.stored import Decision, InstrumentDecisions, InstrumentReasoning, Reasoning
from core.model.trade_changes import ChangeCount

_EXITS: Final = {Reason[each.name].value: each for each in Exit}
_ENDS: Final = {
    OrderState.DENIED: (Outcome.DENIED, End.GATEWAY),
    OrderState.REJECTED: (Outcome.REJECTED, End.VENUE),
    OrderState.EXPIRED: (Outcome.UNFILLED, End.EXPIRED),
    OrderState.CANCELLED: (Outcome.UNFILLED, End.CANCELLED),
    OrderState.UNKNOWN: (Outcome.IN_DOUBT, End.IN_DOUBT),
}
_ORDER_CUTS: Final = (
    Cut.BACKLOG,
    Cut.CLOSING_ONLY,
    Cut.VENUE_RULE,
    Cut.LIMIT_PRICE,
    Cut.STOP_TOO_SMALL,
    Cut.CASH,
    Cut.ORDER_LIMIT,
    Cut.WITHDRAWN,
)
"""The cuts of an order, from the last applied to the first."""
_TARGET_CUTS: Final = (Cut.SHORT_LIMIT, Cut.POSITION_LIMIT, Cut.EXPOSURE_LIMIT, Cut.VALUE_AT_RISK, Cut.LEVERAGE)
"""The cuts of a target, also in reverse. The last one applied binds: relaxing an earlier one changes nothing."""


def instrument_signal(
    logged: InstrumentDecisions, index: int, reasoning: Reasoning | None, orders: Mapping[str, OrderRow]
) -> InstrumentSignal:
    """Explain the instrument at `index`. `orders` has the gateway's rows by client order id, where they are known."""
    decision = logged.decision
    own = own_reasoning(logged, index, reasoning)
    position: InstrumentDecisions | InstrumentReasoning = logged if own is None else own
    trade = Trade(outcome=Outcome.UNDECIDED)
    if decision is not None:
        codes = _planning_codes(decision, position)
        reasons = [_band_reason(decision, own, logged.lot_size) if code is Cut.BAND else why(code) for code in codes]
        if reasoning is not None and own is not None and not decision.cause:
            reasons = [_with_exceeded_limits(each, reasoning) for each in reasons]
            reasons = _with_strategy_state(reasons, reasoning, own)
            if reasoning.has_weights:
                reasons = [_in_terms_of_weights(each, decision) for each in reasons]
        trade = _trade(decision, reasons, logged.lot_size, orders)
    exits = [_trade(each, list(map(why, _exit_codes(each))), logged.lot_size, orders) for each in logged.exits]
    return InstrumentSignal(
        symbol=logged.symbol,
        signal=None if own is None else own.signal,
        wanted=None if own is None else _wanted(own, logged.lot_size),
        target=None if decision is None else _units(decision.target_lots, logged.lot_size),
        held=_units(position.held_lots, logged.lot_size),
        pending=_units(position.pending_lots, logged.lot_size),
        trade=trade,
        exits=tuple(exits),
    )


def own_reasoning(logged: InstrumentDecisions, index: int, reasoning: Reasoning | None) -> InstrumentReasoning | None:
    """Return an instrument's reasoning, unless the leader changed within the step and another one decided it."""
    if reasoning is None or (logged.decision is not None and logged.decision.proposer != reasoning.leader):
        return None
    return reasoning.instruments[index]


def _units(lots: int, lot_size: float) -> float:
    return float(lots * Decimal(str(lot_size)))


def _wanted(own: InstrumentReasoning, lot_size: float) -> float | None:
    """Return the wanted position, in whole lots unless the rounding is itself one of the reasons."""
    if own.wanted_lots is None:
        return None
    if Cut.LOT_SIZE in cuts_in(own.cut_mask):
        return own.wanted_lots * lot_size
    return _units(trunc(own.wanted_lots), lot_size)


def _exit_codes(decision: Decision) -> list[Code]:
    return [_EXITS[decision.reason]] if decision.reason in _EXITS else []


def _band_reason(decision: Decision, own: InstrumentReasoning | None, lot_size: float) -> Why:
    reason = why(Cut.BAND)
    if Cut.BAND not in cuts_in(decision.cut_mask):
        reason = replace(reason, setting="")  # The log omits the built-in agents' band, which no setting controls.
    if own is not None and own.band_lots:
        width = Decimal(f"{own.band_lots * lot_size:.3g}")
        reason = replace(reason, meaning=f"{reason.meaning}; here that is about {width:,f} units")
    return reason


def _in_terms_of_weights(reason: Why, decision: Decision) -> Why:
    if reason.code is Idle.NO_SIGNAL:
        return why(Idle.ZERO_WEIGHT)
    if not isinstance(reason.code, Exit) or decision.reason not in STOP_REASONS:
        return reason
    return replace(reason, setting=f"Weights({reason.code.name.lower()}=…)")


def _with_exceeded_limits(reason: Why, reasoning: Reasoning) -> Why:
    """Name the exceeded limits for a reversal that only closed. The plan does not record which check refused it."""
    if reason.code is not Cut.CLOSING_ONLY:
        return reason
    vetoing = [each for each in reasoning.gauges if each.kind in (GaugeKind.VALUE_AT_RISK, GaugeKind.DAILY_LOSS)]
    exceeded = [each.kind.value for each in vetoing if (each.used_fraction or 0.0) > 1.0]
    if not exceeded:
        return reason
    return replace(reason, meaning="the order only closes: a risk limit was exceeded", setting=", ".join(exceeded))


def _awaits_purchase(decision: Decision, own: InstrumentReasoning) -> bool:
    """Return whether a sale stopped at what a spot account holds. The planner reports no cut for that."""
    excess_lots = own.held_lots + own.pending_lots - decision.target_lots
    sold_lots = -decision.ordered_lots
    return sold_lots == own.sellable_lots and sold_lots < excess_lots


def _planning_codes(decision: Decision, position: InstrumentDecisions | InstrumentReasoning) -> list[Code]:
    """Return why the proposal differs from the signal, the decisive reason first."""
    if decision.cause:
        return [Cause(decision.cause)]
    own = position if isinstance(position, InstrumentReasoning) else None
    mask = decision.cut_mask if own is None else decision.cut_mask | own.cut_mask
    passed_band = bool(decision.ordered_lots) or (own is not None and own.exceeds_band)
    cuts = sorted(map(Cut, cuts_in(mask)), key=lambda cut: _rank(cut, passed_band=passed_band))
    codes: list[Code] = [*_exit_codes(decision), *cuts]
    if own is not None and _awaits_purchase(decision, own):
        return [Idle.OPEN_PURCHASE, *codes]
    if decision.ordered_lots:
        return codes
    is_at_target = decision.target_lots == position.held_lots + position.pending_lots
    if position.pending_lots and (is_at_target or (own is not None and not cuts)):
        return [Idle.OPEN_ORDER, *codes]
    if is_at_target and decision.target_lots:
        return [*codes, Idle.SAME_WEIGHTS if decision.reason == Reason.KEPT_WEIGHT else Idle.AT_TARGET]
    if own is None:
        return codes or [Idle.NOT_RECORDED]
    if codes or own.signal is None:
        return codes
    if not is_at_target:
        return [Cut.LOT_SIZE]  # The planner reports no cut for a gap below the smallest order.
    return [Idle.ZERO_SIZE if own.signal else Idle.NO_SIGNAL]


def _rank(cut: Cut, *, passed_band: bool) -> int:
    ranking = [*_ORDER_CUTS, *_TARGET_CUTS, Cut.BAND]
    if not passed_band:
        ranking = [*_ORDER_CUTS, Cut.BAND, *_TARGET_CUTS]
    return ranking.index(cut) if cut in ranking else len(ranking)


def _with_strategy_state(reasons: list[Why], reasoning: Reasoning, own: InstrumentReasoning) -> list[Why]:
    """Add a strategy's warm-up, missing model or failure. It is decisive unless a stop or another signal applies."""
    states = []
    if reasoning.is_held:
        states.append(replace(why(Idle.NO_MODEL), message=reasoning.fault))
    elif reasoning.fault or (own.signal is None and not reasoning.is_warming_up):
        states.append(replace(why(Idle.STRATEGY_ERROR), message=reasoning.fault))
    if reasoning.is_warming_up:
        states.append(why(Idle.WARM_UP))
    if not states or own.signal or any(isinstance(each.code, Exit) for each in reasons):
        return reasons + states
    return states + [each for each in reasons if each.code is not Idle.NO_SIGNAL]


def _trade(decision: Decision, reasons: list[Why], lot_size: float, orders: Mapping[str, OrderRow]) -> Trade:
    row = orders.get(decision.client_order_id)
    if row is not None and row.state in FINAL and decision.state not in FINAL:
        # The gateway is ahead of the log, or the node that kept the step stopped before the order ended.
        lots = round(row.filled_quantity / lot_size)
        decision = msgspec.structs.replace(
            decision,
            state=row.state,
            filled_lots=lots if decision.ordered_lots > 0 else -lots,
            veto=LATE_VETOES.get(row.reason, 0),
        )
    outcome, ends = _outcome(decision, row)
    return Trade(
        outcome=outcome,
        ordered=_units(decision.ordered_lots, lot_size),
        filled=_units(decision.filled_lots, lot_size),
        reasons=(*ends, *reasons),
        client_order_id=decision.client_order_id,
    )


def _outcome(decision: Decision, row: OrderRow | None) -> tuple[Outcome, list[Why]]:
    """Return what became of a proposal and, unless its order is filled or open, the reason."""
    if not decision.ordered_lots:
        return Outcome.NO_ORDER, []
    if decision.veto:
        return Outcome.VETOED, [why(Veto(decision.veto))]
    if decision.state is OrderState.FILLED:
        return Outcome.FILLED, []
    if decision.state is None or decision.state not in _ENDS:
        return Outcome.OPEN, []
    outcome, end = _ENDS[decision.state]
    if outcome is Outcome.UNFILLED and decision.filled_lots:
        outcome = Outcome.PARTLY_FILLED
    if row is None or row.state is not decision.state or end is End.IN_DOUBT:
        return outcome, [why(end)]
    change = ChangeCount(*classify_end(row.state, row.reason, has_fills=bool(decision.filled_lots)), 1)
    return outcome, [Why(end, change.reason, change.meaning, setting=change.setting, message=row.reason)]
