"""Corrects what a session passes on, if its books held only whole lots. Its ledger has the exact figures.

Such books follow the account's balance, rounded down, and count the difference as a fee: of 10.989 bought coins, they
have 10, and of 19.98 beside the owner's 77.7, they have 20.
"""

from __future__ import annotations

from dataclasses import replace
from decimal import Decimal

from msgspec import structs

from core.model.market.symbols import plain_symbol
from core.observe.ledger.records import ZERO, Entry, Kind
from core.observe.ledger.totals import Ledger
from core.orders.takeover.books import FinalBooks, day_of
from core.orders.takeover.inheritance import Legacy, figure
from core.orders.takeover.stop_books import amounts_of
from core.session.store.takeover import Position


def exact_legacy(legacy: Legacy, books: FinalBooks, ledger: Ledger, warnings: list[str]) -> Legacy:
    """Return the legacy with the ledger's positions, fees and daily result. Add to `warnings` where it cannot."""
    positions = dict(legacy.positions)
    kept = dict(legacy.kept)
    days = dict(legacy.day_results)
    for name, totals in ledger.symbols.items():
        symbol = plain_symbol(name)
        flat = Position(amount=ZERO, entry_price=ZERO, close=totals.price, high=ZERO, low=ZERO, is_tracked=False)
        booked = positions.get(symbol, flat)
        if symbol not in legacy.owned or booked.amount < 0:
            continue
        at = books.symbols.index(symbol)
        lot = books.scale.lots[at].step
        fraction = books.fractions.fraction_lots(at) * lot
        entries = [each for each in ledger.entries if each.symbol == name]
        # A withdrawal may have taken the bot's fraction with it. The account's fraction is then the owner's.
        has_withdrawal = any(each.kind is Kind.TRANSFER and each.quantity < 0 for each in entries)
        spare = ZERO if has_withdrawal else min(fraction, kept.get(symbol, fraction))
        offered = min(amounts_of(legacy.stops).get(symbol, ZERO), booked.amount)
        amount = max(min(totals.position, booked.amount + spare), offered)
        if amount != totals.position:
            excess = offered - max(totals.position, ZERO)
            reason = f", because its stop order also offers {figure(excess)} of your own" if excess > 0 else ""
            warnings.append(
                f"session {legacy.name} counted whole lots: its trades leave {figure(totals.position)} {symbol}, but "
                f"the bot continues with {figure(amount)}{reason}; `tradetui pnl` shows the difference as a transfer"
            )
        if amount or booked.amount:
            positions[symbol] = _with_amount(booked, amount, entries)
        if symbol in kept:
            kept[symbol] -= amount - booked.amount
        for day, result in days.items():
            today = (each for each in entries if each.kind is Kind.FILL and day_of(each.time_ns // 1_000_000) >= day)
            at_midnight = fraction - sum(each.quantity for each in today)
            at_midnight = (at_midnight % lot + lot) % lot  # A Decimal's remainder can be negative.
            days[day] = replace(result, equity=result.equity + (fraction - at_midnight) * booked.close)
    return replace(legacy, positions=positions, kept=kept, day_results=days)


def _with_amount(booked: Position, amount: Decimal, entries: list[Entry]) -> Position:
    """Return the position with `amount` and the commissions of its purchases. Its entry price and target stay."""
    fees = ZERO
    left = amount
    for entry in reversed(entries):
        if (part := min(left, entry.quantity)) > 0:
            fees += entry.fee * part / entry.quantity
            left -= part
    gained = amount - booked.amount
    lots = list(booked.lots) if amount else []
    if lots:
        value = lots[-1].value + gained * booked.entry_price
        lots[-1] = structs.replace(lots[-1], amount=lots[-1].amount + gained, value=value)
    return structs.replace(
        booked,
        amount=amount,
        entry_price=booked.entry_price or booked.close,
        unfilled=booked.unfilled - gained if booked.unfilled else ZERO,
        commission=max(booked.commission - gained, ZERO),
        lots=tuple(structs.replace(each, fee=fees * each.amount / amount) for each in lots),
    )
