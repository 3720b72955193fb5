"""Fits the stop orders that rest at the venue into a new session. No I/O.

A takeover never cancels a stop. So a session that could not book a stop's fill, or would withdraw the order as soon as
it ran, does not start.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Final

from core.exchanges.connectors.preflight import ExchangeView
from core.market.choices import parse_lots
from core.market.market_time import market_time
from core.model.market.spec import Instruments
from core.model.market.symbols import plain_symbol
from core.model.proposals import EXIT_NAMES
from core.model.scale import MarketScale
from core.model.state.stops import StopOrder, StopOrders
from core.orders.takeover.inheritance import Inheritance, figure
from core.orders.takeover.stop_books import EndedStop, OpenStop, amounts_of
from core.session.settings import ConfigError, Settings

_OR_CANCEL: Final = "or cancel that order at the exchange first. Nothing was started, and the order still rests"


def stop_text(stop: OpenStop) -> str:
    return f"the {EXIT_NAMES[stop.reason]} order for {figure(stop.amount)} {stop.symbol} at {figure(stop.trigger)}"


def end_text(ended: EndedStop, session: str) -> str:
    """Describe how a stop order ended after its session had stopped."""
    if not ended.sold:
        return f"{stop_text(ended.order)} does not rest at the exchange: it was cancelled, or never arrived"
    when = market_time(ended.filled_ns, daily=False, with_zone=True)
    return (
        f"{stop_text(ended.order)} sold {figure(ended.sold)} at {figure(ended.value / ended.sold)} on {when}, for a "
        f"fee of {figure(ended.fee)}; `tradetui pnl {session}` includes that trade"
    )


def with_fitting_lots(settings: Settings, view: ExchangeView, stops: Sequence[OpenStop]) -> Settings:
    """Return `settings` with its automatic lot sizes, which grow with the account, fine enough for `stops`."""
    if not stops:
        return settings
    lots = {name: Decimal(str(size)) for name, size in parse_lots(settings.lot_sizes).items()}
    rules = {plain_symbol(each.symbol): each for each in view.symbols}
    for stop in stops:
        name = rules[stop.symbol].symbol
        while name in lots and stop.amount % lots[name] and lots[name] > rules[stop.symbol].quantity.step:
            lots[name] /= 10
    return settings.model_copy(update={"lot_sizes": ",".join(f"{name}={size:f}" for name, size in lots.items())})


def check_adoption(inheritance: Inheritance, traded: Instruments) -> None:
    """Raise ConfigError unless a session on `traded` can manage every inherited stop order."""
    lots = dict(zip(map(plain_symbol, traded.symbols), traded.lot_sizes, strict=True))
    amounts = amounts_of(inheritance.stops)
    for stop in inheritance.stops:
        problem = f"this session cannot take over {stop_text(stop)}"
        if inheritance.why_no_stops:
            raise ConfigError(f"{problem}: {inheritance.why_no_stops}. Change that, {_OR_CANCEL}")
        position = inheritance.positions.get(stop.symbol)
        held = Decimal(0) if position is None else position.amount
        if amounts[stop.symbol] > held:
            raise ConfigError(
                f"{problem}, because it would manage only {figure(held)} of those coins. Resume the earlier session, "
                f"{_OR_CANCEL}"
            )
        if stop.amount % Decimal(str(lots[stop.symbol])):
            raise ConfigError(f"{problem}, because its lot is too large. Use smaller --lot-sizes, {_OR_CANCEL}")


def adopted_orders(stops: Sequence[OpenStop], scale: MarketScale) -> StopOrders:
    """Return the orders in the units of the new session, in whose log they have no place."""
    symbols = list(map(plain_symbol, scale.instruments))
    orders = []
    for stop in stops:
        at = symbols.index(stop.symbol)
        request = replace(
            stop.request,
            instrument=at,
            quantity_lots=scale.lots[at].count_decimal(stop.amount),
            trigger_ticks=max(1, int(stop.trigger / scale.ticks[at].step)),
            step=0,
            epoch=0,
            index=0,
            position=0,
        )
        orders.append(StopOrder(request, stop.reason))
    return StopOrders(orders)
