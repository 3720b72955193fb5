"""Too short a history for the fits is found before a session starts."""

from __future__ import annotations

import pytest

from core.market.live.fits import preflight
from core.market.live.history_need import HistoryNeed
from core.market.live.opening import OpenedMarket
from tests.support.market.past_bars import PastBars


def shortage(past: PastBars, fit_bars: int, refit_every: int) -> str:
    opened = OpenedMarket(past.market, past.expected(-400, 0))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(preflight, "source_for", lambda market: past.source())
        return preflight.fit_shortage(opened, HistoryNeed(0, False, fit_bars, refit_every))


def test_the_initial_history_spares_the_requests() -> None:
    past = PastBars()
    assert shortage(past, 0, 0) == shortage(past, 300, 100) == ""
    assert past.requests == 0


def test_a_young_symbol_is_named_with_a_remedy_that_works() -> None:
    past = PastBars()
    past.is_listed = lambda instrument, step: not instrument or step >= -3_000
    assert shortage(past, 2_901, 100) == (
        "BBB has too short a history at the exchange: 3,000 bars of 1m were found, but the strategy's fits need "
        "3,001; lower `fit_history` + `refit_every` to 3000 or less, or leave out BBB"
    )
    assert shortage(past, 2_900, 100) == ""


def test_an_exchange_must_keep_a_window_until_the_next_refit() -> None:
    past = PastBars("newest 720")
    assert shortage(past, 600, 100) == ""
    assert "fits need 800" in shortage(past, 700, 100)


def test_a_failed_request_is_not_taken_for_a_short_history() -> None:
    past = PastBars()
    past.errors[0] = "maintenance"
    assert "(maintenance); try again" in shortage(past, 2_000, 0)
