"""What the gateway does not send in a live market: old decisions, and prices far from the venue's quote."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from core.market.live.books import LiveBooks
from core.model.orders import OrderRequest, TimeInForce
from core.model.records import OrderRow, OrderState
from core.model.state.limits import limits_for_equity
from core.orders.gateway.jump_watch import JumpWatch
from core.orders.gateway.live_quotes import LiveQuotes
from tests.support.market.live_exchange import STEP_MS, Exchange, market_now
from tui.widgets.orders.life_cycle import reasons

MARKET = market_now(0)
LIMITS = limits_for_equity(10**9, price_band_bps=100)


def request(step: int, price: int, instrument: int = 0) -> OrderRequest:
    return OrderRequest("tt-1", instrument, 1, 5, price, TimeInForce.IOC, step, 1, 1, 0)


@pytest.mark.parametrize(
    ("step", "price", "instrument", "reason"),
    [
        (10, 10_050, 0, ""),
        (10, 10_101, 0, ""),
        (10, 10_102, 0, "too far from the venue's quote (101 basis points, AAA)"),
        (10, 9_890, 0, "109 basis points"),
        (8, 10_000, 0, "step 8 was over 2.5 s ago"),
        (9, 10_000, 0, "step 9 was over 1.5 s ago"),
        (10, 10_000, 1, "no fresh quote (BBB)"),
    ],
)
def test_a_decision_is_sent_while_it_is_fresh_and_near_the_quote(
    step: int, price: int, instrument: int, reason: str
) -> None:
    books = LiveBooks(Exchange(MARKET), 2, 1, STEP_MS, lambda text: None)
    books._heard()
    books._told(0, [(9_999, 5)], [(10_001, 5)])
    quotes = LiveQuotes(
        MARKET,
        books,
        gate=Mock(limits=LIMITS),
        clock=Mock(now_ms=lambda: MARKET.closing_ms(10) + 500),
        has_heartbeat=False,
    )
    denials = quotes.denials([request(step, price, instrument)])
    assert bool(denials) == bool(reason)
    assert reason in denials.get("tt-1", "")


@pytest.mark.parametrize(
    ("bid", "ask", "said"),
    [
        (2_000, 2_002, ["AAA jumped from 9,999 to 2,000 between two quotes"]),
        (40_004, 40_010, ["AAA jumped from 9,999 to 40,004 between two quotes"]),
        (4_000, 4_002, []),
        (100, 10_001, []),
    ],
)
def test_a_price_that_is_another_one_after_the_link_was_lost_is_told(bid: int, ask: int, said: list[str]) -> None:
    """As behind an exchange whose recording began anew; a side that is swept for a moment is none."""
    jumps: list[str] = []
    books = LiveBooks(Exchange(MARKET), 2, 1, STEP_MS, lambda text: None)
    books.quoted = JumpWatch(MARKET, books, Mock(stop_entries=jumps.append, is_attached=True)).on_quote
    books._told(0, [(9_999, 5)], [(10_001, 5)])
    books._lost("cut")
    books._told(0, [], [])
    books._told(0, [(bid, 5)], [(ask, 5)])
    books._told(0, [(bid, 5)], [(ask, 5)])
    assert jumps == said


@pytest.mark.parametrize(
    ("was_active", "is_active", "gap", "halts"),
    [
        (False, False, "none", True),
        (False, False, "lost", False),
        (False, False, "frozen", False),
        (False, False, "frozen with a backlog", False),
        (False, True, "lost", False),
        (True, False, "frozen", False),
        (True, True, "frozen", True),
    ],
)
def test_only_a_gateway_that_stayed_active_compares_prices_across_a_gap(
    monkeypatch: pytest.MonkeyPatch, was_active: bool, is_active: bool, gap: str, halts: bool
) -> None:
    jumps = list[str]()
    gateway = SimpleNamespace(now_s=100.0, is_attached=was_active, stop_entries=jumps.append)
    for module in ("core.orders.gateway.jump_watch", "core.market.live.books"):
        monkeypatch.setattr(f"{module}.time", SimpleNamespace(monotonic=lambda: gateway.now_s))
    books = LiveBooks(Exchange(MARKET), 2, 1, STEP_MS, lambda text: None)
    books.quoted = JumpWatch(MARKET, books, gateway).on_quote

    def quote(bid: int) -> None:
        gateway.now_s += 1
        books._heard()
        books._told(0, [(bid, 5)], [(bid + 2, 5)])

    for _ in range(10):
        quote(10_000)
    if gap == "lost":
        books._lost("cut")
    gateway.now_s += 30 * gap.startswith("frozen")
    if gap.endswith("backlog"):
        quote(10_001)
    gateway.is_attached = is_active
    quote(60_000)
    assert len(jumps) == halts


def test_denials_are_counted_by_reason_whatever_their_figures_are() -> None:
    books = LiveBooks(Exchange(MARKET), 2, 1, STEP_MS, lambda text: None)
    books._heard()
    books._told(0, [(9_999, 5)], [(10_001, 5)])
    quotes = LiveQuotes(
        MARKET,
        books,
        gate=Mock(limits=LIMITS),
        clock=Mock(now_ms=lambda: MARKET.closing_ms(10) + 500),
        has_heartbeat=False,
    )
    asked = [request(10, 10_200), request(10, 9_000), request(7, 10_000), request(8, 10_000)]
    denied = [text for each in asked for text in quotes.denials([each]).values()]
    rows = [OrderRow("x", 1, "AAA", "buy", 5.0, 1.0, OrderState.DENIED, 0.0, 0.0, 0.0, text) for text in denied]
    assert reasons(rows) == {"its price is too far from the venue's quote": 2, "decided on old prices": 2}
