"""Values positions at current quotes, and says which prices are older. Trading itself uses only agreed closes."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from core.market.market_time import market_time
from core.model.records import PositionRow, SwarmSnapshot

QUOTE_AGE_MAX_NS: Final = 3_000_000_000


def at_current_prices(snapshot: SwarmSnapshot, now_ns: int) -> SwarmSnapshot:
    """Return the snapshot with its positions and equity at the fresh quotes. Its `quotes` are those that were used."""
    if not snapshot.quotes:
        return snapshot
    if now_ns - snapshot.taken_ns > QUOTE_AGE_MAX_NS:
        return replace(snapshot, quotes={})
    rows = []
    used = {}
    equity = snapshot.equity
    for row in snapshot.positions:
        quote = snapshot.quotes.get(row.instrument)
        if quote is None or not row.mark_ns:  # Without any close, the entry price may be a placeholder too.
            rows.append(row)
            continue
        change = row.quantity * (quote - row.mark_price)
        equity += change
        used[row.instrument] = quote
        rows.append(replace(row, mark_price=quote, unrealised=row.unrealised + change))
    return replace(snapshot, positions=tuple(rows), equity=equity, quotes=used)


def close_name(row: PositionRow, *, with_zone: bool = False) -> str:
    return f"the close of {market_time(row.mark_ns, with_zone=with_zone)}" if row.mark_ns else "the last known price"


def price_basis(snapshot: SwarmSnapshot, *, with_zone: bool = False) -> str:
    """Say which prices value the open positions of a result of `at_current_prices`; empty without a position."""
    held = [row for row in snapshot.positions if row.quantity]
    old = [row for row in held if row.instrument not in snapshot.quotes]
    if not old:
        return "at current prices" if held else ""
    oldest = min(old, key=lambda row: row.mark_ns)
    is_uniform = len(old) == len(held) and all(row.mark_ns == oldest.mark_ns for row in old)
    close = close_name(oldest, with_zone=with_zone)
    return f"at {close}" if is_uniform else f"partly at {close}"
