"""What the replicated state lets pass an order in doubt: an exit that is safe whatever became of that order.

The gateway has the last word, because only it knows what the exchange would refuse
(`core.orders.gateway.sending.doubt_gate`).
"""

from __future__ import annotations

from collections.abc import Iterable

from core.model.proposals import Reason
from core.model.state.due_order import DueOrder
from core.model.state.portfolio import Fill
from core.model.state.stop_reports import StopBooks


def without_open_orders(orders: Iterable[DueOrder], books: StopBooks) -> list[DueOrder]:
    """Leave out the due orders whose size depends on the outcome of an open order."""
    portfolio = books.portfolio
    if in_doubt := books.generations.in_doubt:
        orders = [each for each in orders if not awaits_doubt(each, books)]
        portfolio = portfolio.without_orders(in_doubt)
    buying = portfolio.reserved_buy.item
    selling = portfolio.reserved_sell.item
    return [each for each in orders if not (buying(each.instrument) or selling(each.instrument))]


def awaits_doubt(due: DueOrder, books: StopBooks) -> bool:
    """Return whether an order in doubt may already have done what is due.

    An exit from the whole position never waits: unlike a partial one, it cannot go too far without exceeding the
    position, which the gateway rules out.
    """
    at = due.instrument
    in_doubt = [books.open_decisions[name] for name, each in books.generations.in_doubt.items() if each == at]
    if due.entry is not None:
        return bool(in_doubt)
    sides = {each.side for each in in_doubt if not each.trigger_ticks}
    kept_lots = abs(books.portfolio.positions.item(at)) - due.lots
    return due.side in sides and kept_lots >= books.spec.order_lots[at]


def close_stopped(books: StopBooks) -> None:
    """Make each position due whose stop a close has reached. A plan that counts on a sale in doubt has no order."""
    stops = books.tracks.latest.stops
    for at in sorted(set(books.generations.in_doubt.values())):
        if stops[at] in (Reason.STOP_LOSS, Reason.TRAILING_STOP):
            side = 1 if books.portfolio.positions.item(at) > 0 else -1
            books.due_targets.close(at, side, stops[at], books.portfolio)


def close_late_entries(books: StopBooks, fills: Iterable[Fill]) -> None:
    """Make a position due if these fills of orders in doubt have added to it after the strategy left it."""
    tracks = books.tracks.latest
    for fill in fills:
        at = fill.instrument
        is_unwanted = tracks.targets[at] * fill.side <= 0 < books.portfolio.positions.item(at) * fill.side
        if is_unwanted and at not in books.due_targets.limited():
            books.due_targets.close(at, fill.side, tracks.stops[at] or Reason.OWN.value, books.portfolio)
