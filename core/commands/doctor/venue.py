"""`tradetui doctor --venue`: checks that the exchange would accept the swarm's orders, without trading."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from decimal import Decimal

from rich.console import Console
from rich.table import Table
from rich.text import Text

from core.commands.launch.readiness import Readiness, account_readiness
from core.exchanges.connectors.connector import ConnectorError
from core.exchanges.connectors.factory import look_at
from core.exchanges.connectors.live_venue import why_kept_here
from core.exchanges.connectors.preflight import ExchangeLook, ExchangeView, clock_trouble, smallest_quantity
from core.exchanges.connectors.preflight_ccxt import CcxtLook
from core.exchanges.connectors.stop_rules import stops_notice
from core.market.live.live_market import parse_market
from core.market.load import load_market
from core.model.market.symbol_rules import TRADING, SymbolRules
from core.model.text.masking import mask_text, mask_url
from core.session.settings import Settings

Finding = tuple[str, bool, str]
"""The result of a check: its name, whether it passed, and a description."""
ORDER_FRACTION = Decimal("0.05")
"""Size of the test order as a fraction of the account's cash; about the size of one of the swarm's orders."""


def doctor_venue(settings: Settings, console: Console) -> bool:
    """Check the configured exchange and print a table. Return True if it would accept the swarm's orders.

    Raises ConfigError if `settings` names no exchange, and MarketDataError if the data cannot be read.
    """
    if settings.market:
        symbols = parse_market(settings.market).symbols
    else:
        symbols = load_market(settings.data, None, settings.data_reading, settings.wanted_units).spec.symbols
    findings = asyncio.run(_findings(look_at(settings, symbols), settings))
    return print_findings(f"tradetui doctor --venue: {mask_url(settings.venue_address)}", findings, console)


def print_findings(title: str, findings: Sequence[Finding], console: Console) -> bool:
    """Print the findings as a table and return True if all checks passed."""
    table = Table(title=Text(title), show_edge=False)
    table.add_column("check")
    table.add_column("")
    table.add_column("finding", overflow="fold")
    for name, passed, text in findings:
        table.add_row(Text(name), Text("ok") if passed else Text("REFUSED", "bold red"), Text(mask_text(text)))
    console.print(table)
    return all(passed for _, passed, _ in findings)


def readiness_findings(name: str, readiness: Readiness) -> list[Finding]:
    """Return the refusals and warnings of a start as findings. A warning does not fail the check."""
    refusals = [(name, False, text) for text in readiness.obstacles]
    return refusals + [(name, True, f"warning: {text}") for text in readiness.warnings]


async def _findings(look: ExchangeLook | CcxtLook, settings: Settings) -> list[Finding]:
    try:
        async with look:
            view = await look.view()
            found = [*_account(view, settings)]
            for rules, price in zip(view.symbols, view.prices, strict=True):
                found.append(await _symbol(look, view, rules, price))
            return found
    except (ConnectorError, OSError) as error:
        return [("connection", False, str(error))]


def _account(view: ExchangeView, settings: Settings) -> Iterator[Finding]:
    yield "connection", True, "the exchange responds and accepts the API key"
    trouble = "" if settings.market else clock_trouble(view)  # A live market uses the exchange's clock.
    yield "clock", not trouble, trouble or f"{view.clock_skew.ms:+.0f} ms from this machine's clock"
    yield "limits", True, "; ".join(view.limits) or "the exchange reports no rate limits"
    yield "account", view.can_trade, f"{view.kind}, {'may' if view.can_trade else 'may not'} trade"
    assets = dict.fromkeys([view.symbols[0].quote, *(rules.base for rules in view.symbols)])
    held = [f"{view.holding(asset).normalize():f} {asset}" for asset in assets if view.holding(asset)]
    yield "balances", bool(held), ", ".join(held) or f"none of {', '.join(assets)}"
    yield from readiness_findings("account", account_readiness(view))
    yield "stops", True, stops_notice(view.symbols)
    if reason := why_kept_here(settings):
        yield "prices", False, reason


async def _symbol(look: ExchangeLook | CcxtLook, view: ExchangeView, rules: SymbolRules, price: Decimal) -> Finding:
    """Test a buy order like those that the swarm sends, and report whether the account could sell the symbol."""
    name = rules.symbol
    if rules.status != TRADING:
        return name, False, f"not traded now ({rules.status})"
    if name in view.barred:
        return name, False, "the account may not trade it"
    limit = rules.nearest_price(1, price)
    if not limit:
        return name, False, "the exchange reports no price, so no order can be tested"
    cash = view.holding(rules.quote)
    step = rules.quantity.step or Decimal(1)
    usual = cash * ORDER_FRACTION / limit // step * step
    quantity = max(rules.largest_quantity(usual, limit), smallest_quantity(rules, limit))
    terms = f"{quantity.normalize():f} at {limit.normalize():f}"
    refused = rules.refusal(1, quantity, limit, price) or await look.test_order(name, "BUY", quantity, limit)
    if not refused and quantity * limit > cash:
        refused = f"it costs {(quantity * limit).normalize():f} {rules.quote}, the account has {cash.normalize():f}"
    if refused:
        return name, False, f"an order to buy {terms} would be rejected: {refused}"
    held = view.holding(rules.base)
    sales = f"{held.normalize():f} can be sold" if held >= step or view.kind == "margin" else "nothing to sell yet"
    return name, True, f"an order to buy {terms} {look.verdict}; {sales}; commission {await look.commission(name)}"
