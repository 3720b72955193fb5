"""Weights, refusals and bans, by the documentation's words, in windows of any length."""

from __future__ import annotations

import pytest

from core.exchanges.local.rate_limits import LimitSettings, RateLimit, RateLimits, weight_of
from core.exchanges.local.rejects import VenueReject

NOW = 1_700_000_000_000
"""A whole multiple of the intervals here."""


def limits(weights: str = "100/10s", orders: str = "3/10s") -> RateLimits:
    settings = LimitSettings((RateLimit.parse(weights),), (RateLimit.parse(orders),), refusals_max=2, ban_ms=60_000)
    return RateLimits(settings)


def refusal(made: RateLimits, weight: int, now_ms: int) -> VenueReject:
    with pytest.raises(VenueReject) as found:
        made.request(weight, now_ms)
    return found.value


def test_one_too_many_is_refused_until_the_interval_is_over() -> None:
    made = limits()
    made.request(100, NOW)
    found = refusal(made, 1, NOW + 9_999)
    assert (found.status, found.code, found.retry_at_ms) == (429, -1003, NOW + 10_000)
    made.request(100, NOW + 10_000)
    assert made.headers(False, NOW + 10_000) == {"X-MBX-USED-WEIGHT-10S": "100"}


def test_who_goes_on_is_banned_and_longer_each_time() -> None:
    made = limits()
    statuses = [refusal(made, 101, NOW + at).status for at in range(3)]
    assert statuses == [429, 429, 418]
    assert refusal(made, 1, NOW + 60_001).status == 418
    again = NOW + 70_000
    assert [refusal(made, 101, again + at).status for at in range(3)] == [429, 429, 418]
    assert refusal(made, 1, again + 2).retry_at_ms == again + 2 + 120_000


def test_who_waits_as_told_is_never_banned() -> None:
    made, now_ms = limits(), NOW
    for _ in range(50):
        found = refusal(made, 101, now_ms)
        assert found.status == 429
        assert found.retry_at_ms is not None
        now_ms = found.retry_at_ms


def test_orders_count_until_they_fill() -> None:
    made = limits()
    for _ in range(3):
        made.new_order(NOW)
        made.count_orders(1, NOW)
    with pytest.raises(VenueReject) as found:
        made.new_order(NOW + 1)
    assert (found.value.status, found.value.code) == (429, -1015)
    made.count_orders(-1, NOW + 1)
    made.new_order(NOW + 1)


@pytest.mark.parametrize(
    ("method", "params", "weight"),
    [
        ("time", {}, 1),
        ("exchangeInfo", {}, 20),
        ("depth", {}, 5),
        ("depth", {"limit": "5000"}, 250),
        ("ticker.24hr", {}, 80),
        ("ticker.24hr", {"symbols": ["A"] * 21}, 40),
        ("ticker", {"symbols": '["A","B"]'}, 8),
        ("myTrades", {"symbol": "A"}, 20),
        ("myTrades", {"symbol": "A", "orderId": 1}, 5),
        ("openOrders.status", {}, 80),
        ("order.place", {}, 1),
    ],
)
def test_requests_weigh_what_is_documented(method: str, params: dict[str, object], weight: int) -> None:
    assert weight_of(method, params) == weight


@pytest.mark.parametrize("text", ["", "10", "0/1m", "10/0s", "5/00m", "10/1y", "-1/1s"])
def test_what_is_no_limit_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="invalid rate limit"):
        RateLimit.parse(text)
