"""The replicated state before the first log entry, from a session's settings and from what it has taken over."""

from __future__ import annotations

from dataclasses import replace

from core.model.market.spec import MarketSpec
from core.model.state.adopted_orders import adopt_in_doubt
from core.model.state.condition import InjectedCondition
from core.model.state.due_targets import DueTargets
from core.model.state.last_exits import exits_from_rows
from core.model.state.limits import NO_LIMIT, Limits, limit_in_units, limits_for_equity
from core.model.state.machine import SwarmState
from core.model.state.portfolio import Fill, Portfolio, cash_quanta
from core.model.state.position_tracks import PositionTracks
from core.model.state.recent_exposure import RecentExposure, exposure_of
from core.model.state.remembered import RememberedValues
from core.model.state.shortfalls import Shortfalls
from core.model.state.signed_changes import (
    decode_limits,
    decode_trading,
)
from core.model.state.stops import StopOrders
from core.model.toggles import parse_toggles
from core.session.settings import Settings
from core.session.store import GATEWAY_ID, Session
from core.session.store.market import starting_holdings
from core.session.store.takeover import read_opening
from core.session.strategy_source import parse_parameters
from net.consensus.membership import Membership, all_voters
from net.identity import Roster


def genesis_state(settings: Settings, spec: MarketSpec, roster: Roster) -> SwarmState:
    """Return the state before the first log entry, which is the same on every node and on the gateway."""
    gateway = roster.get(GATEWAY_ID)
    assert gateway is not None, "a session's roster must include a gateway"
    portfolio = starting_portfolio(settings, spec)
    state = SwarmState(
        spec=spec,
        membership=first_membership(settings, roster),
        limits=starting_limits(settings, spec, portfolio.starting_cash),
        portfolio=portfolio,
        toggles=parse_toggles(settings.toggles),
        parameters=parse_parameters(settings.strategy_parameters),
        gateway_key=gateway.public_key,
        rules=settings.rules,
        trading_keys={entry.id: entry.public_key for entry in (gateway, *roster.of_role("operator"))},
    )
    state.generations.keys = {entry.id: entry.public_key for entry in roster.of_role("gateway")}
    state.injected = InjectedCondition(is_allowed=not settings.venue_address)
    return state


def session_genesis(session: Session, settings: Settings, spec: MarketSpec) -> SwarmState:
    """Return `genesis_state` with the books, stops, limits and trading state that the session has taken over."""
    state = genesis_state(settings, spec, session.first_roster())
    opening = read_opening(session)
    # The latest tracks and the previous ones are the same.
    state.tracks = PositionTracks.from_row((*opening.tracks, *opening.tracks), len(spec.instruments))
    state.due_targets = DueTargets(opening.exits)
    state.last_exits = exits_from_rows(opening.last_exits)
    state.shortfalls = Shortfalls(opening.shortfalls)
    state.kept_lots = dict(opening.kept_lots)
    state.rested_steps = dict.fromkeys(opening.rested, -1)
    state.stops = StopOrders.from_bytes(opening.stops)
    adopt_in_doubt(state, opening.in_doubt)
    state.remembered = RememberedValues.from_bytes(opening.remembered)
    state.parameters |= opening.parameters
    for at, lots in opening.lots.items():
        state.portfolio.inherit_lots(at, lots)
    if opening.limits_change:
        state.limits_change = decode_limits(opening.limits_change)
        state.limits = state.limits_change.limits
        state.limits_signed_ns = state.limits_change.signed_ns
    if opening.trading_change:
        change = decode_trading(opening.trading_change)
        state.trading = change.state
        state.trading_pressed_ns = change.pressed_ns
        state.trading_reason = change.reason
        state.trading_change = change
    if opening.marks:
        state.marks[:] = opening.marks
        state.recent = RecentExposure(exposure_of(state.portfolio, state.marks, state.limits))
    return state


def starting_limits(settings: Settings, spec: MarketSpec, equity: int) -> Limits:
    """Return the initial limits. The cautious defaults are fractions of `equity`, which is in quanta."""
    if equity <= 0:  # The debt of a lowered capital exceeds what the positions have cost.
        equity = cash_quanta(settings.capital, spec.tick_sizes[0], spec.lot_sizes[0])
    names = ("order_notional_max", "position_notional_max", "gross_exposure_max")
    amounts = {
        name: max(1, limit_in_units(name, amount, spec.quantum))
        for name in names
        if (amount := getattr(settings, name))
    }
    if "gross_exposure_max" in amounts:
        amounts["gross_exposure_soft"] = max(1, amounts["gross_exposure_max"] * 3 // 4)  # the ratio of the defaults
    if settings.default_limits == "none":
        amounts = dict.fromkeys(names, NO_LIMIT) | amounts
    limits = limits_for_equity(equity, price_band_bps=settings.price_band_bps)
    return replace(limits, **amounts, short_max_bps=0 if settings.account == "spot" else settings.short_max_bps)


def starting_portfolio(settings: Settings, spec: MarketSpec) -> Portfolio:
    """Return a portfolio with the starting cash and the starting holdings, booked as if they had just been bought."""
    held = [
        Fill("at the start", 0, at, 1 if lots > 0 else -1, abs(lots), max(1, round(price / spec.tick_sizes[at])), 0, 0)
        for at, lots, price in starting_holdings(settings, spec.symbols, spec.lot_sizes)
    ]
    cash = cash_quanta(settings.starting_cash, spec.tick_sizes[0], spec.lot_sizes[0])
    portfolio = Portfolio(len(spec.instruments), cash + sum(fill.side * fill.quantity * fill.price for fill in held))
    portfolio.apply(held)
    return portfolio


def first_membership(settings: Settings, roster: Roster) -> Membership:
    """Return the voters of the first epoch: nodes 0 to `settings.nodes` - 1. Other nodes join later through the log."""
    nodes = (entry for entry in roster.of_role("node") if entry.id < settings.nodes)
    return all_voters({entry.id: entry.public_key for entry in nodes})
