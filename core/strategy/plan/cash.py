"""Sizes the purchases of a spot account, which has no credit, to its cash and the proceeds of the same step's sales.

Every order is valued at its limit price, with its fee. The purchases can therefore be paid for if the sales fill at any
price. If a sale does not fill, `core.orders.gateway.sending.funds` cuts them further.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from core.model.proposals import ProposalRow
from core.model.state.cash import cost_quanta, fee_quanta
from core.strategy.plan.books import Books


@dataclass(slots=True)
class CashRules:
    """How a planner budgets the cash of a spot account."""

    fee_ppm: int
    """The fee to leave cash for, in millionths of the traded value."""
    at_close: bool = False
    """Whether to value orders at the close. A backtest that fills at the next open cuts them again at that price."""
    counts_open_sales: bool = False
    """Whether earlier sales that have not ended pay too. A live market repeats both them and the purchase."""


def cut_purchases(
    orders: Sequence[ProposalRow], books: Books, free_quanta: int, *, rules: CashRules, order_lots: Sequence[int] = ()
) -> dict[int, int]:
    """Return the lots of each purchase by instrument, all cut in proportion; empty if the cash pays for all orders.

    Given each instrument's quantity step in `order_lots`, the cash that rounding down leaves buys one more step of as
    many purchases as it can. Otherwise a slight lack of cash would cost a step of every purchase.
    """
    purchases = {}
    prices = {}
    cost = 0
    for order in orders:
        at = order.instrument
        prices[at] = books.closes[at] if rules.at_close else order.limit_price
        value = order.quantity * prices[at]
        if order.side > 0:
            purchases[at] = order.quantity
            cost += cost_quanta(value, rules.fee_ppm)
        elif order.limit_price <= books.closes[at]:  # a sale above the close is unlikely to fill
            free_quanta += value - fee_quanta(value, rules.fee_ppm)
    if cost <= free_quanta:
        return {}
    if rules.fee_ppm:
        free_quanta -= len(purchases)  # each fee may be rounded up by a quantum
    cut = in_proportion(purchases, cost, free_quanta)
    if not order_lots:
        return cut
    for at in cut:
        cut[at] -= cut[at] % order_lots[at]
        free_quanta -= cost_quanta(cut[at] * prices[at], rules.fee_ppm)
    for at in cut:
        step_quanta = cost_quanta(order_lots[at] * prices[at], rules.fee_ppm)
        if step_quanta <= free_quanta:
            cut[at] += order_lots[at]
            free_quanta -= step_quanta
    return cut


def in_proportion(purchases: dict[int, int], cost: int, cash: int) -> dict[int, int]:
    """Scale down purchases (lots by instrument) that together cost `cost` quanta, until `cash` quanta pay for them."""
    return {at: lots * max(cash, 0) // cost for at, lots in purchases.items()}
