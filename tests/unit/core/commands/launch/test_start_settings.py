"""Limits and costs are set at the start, and the start message names the dates that will be traded."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from core.commands.launch.start import dates_traded
from core.commands.settings_flags import settings_of
from core.exchanges.local.recorded import exchange_settings
from core.exchanges.local.settings import ExchangeSettings, FeeSchedule
from core.market.events import MarketData, PanelEvents
from core.market.layout import Layout
from core.model.scale import scale_of
from core.model.state.limits import NO_LIMIT, limits_for_equity
from core.session.genesis import starting_limits
from core.session.settings import ConfigError, Settings, load_settings
from tests.support.state.machine import SPEC
from tui.cli.commands import build_parser

EQUITY = 100_000_000


def settings_from(flags: str) -> Settings:
    return settings_of(build_parser().parse_args(["run", "--cycles", "1", *flags.split()]))


def test_without_flags_limits_and_costs_are_those_of_earlier_releases():
    assert starting_limits(Settings(), SPEC, EQUITY) == limits_for_equity(EQUITY)
    assert exchange_settings(Settings(rules=2), scale_of(SPEC)) == ExchangeSettings()


def test_flags_set_the_limits():
    settings = settings_from("--position-notional-max 1e300 --gross-exposure-max 4000 --price-band-bps 50")
    expected = {"position_notional_max": NO_LIMIT, "gross_exposure_max": 400_000, "gross_exposure_soft": 300_000}
    assert starting_limits(settings, SPEC, EQUITY) == replace(limits_for_equity(EQUITY), price_band_bps=50, **expected)


def test_flags_set_fee_and_spread():
    rules = exchange_settings(settings_from("--fee-bps 2.5 --spread-bps 0"), scale_of(SPEC))
    assert (rules.fees, rules.liquidity.spread_bps) == (FeeSchedule(250, 250), 0.0)


def test_a_fee_that_would_not_be_charged_is_refused():
    with pytest.raises(ConfigError, match="charges its own fees"):
        load_settings(venue_fee_bps=1, venue_address="ws://127.0.0.1:1")
    with pytest.raises(ConfigError, match="0 to 1,000 basis points"):
        load_settings(venue_fee_bps=-0.5)


@pytest.mark.parametrize(
    ("step_s", "cycles", "expected"),
    [
        (86_400, 2, "1970-01-07 to 1970-01-08 (2 of 4 steps)"),
        (86_400, 4, "1970-01-07 to 1970-01-10 (4 steps)"),
        (86_400, 0, "1970-01-07 to 1970-01-10 (4 steps), then again from the start"),
        (14_400, 2, "1970-01-02 00:00:00 to 1970-01-02 04:00:00 UTC (2 of 4 steps)"),
    ],
)
def test_the_start_message_names_the_dates(step_s, cycles, expected):
    data = MarketData(SPEC, Layout(10, 4, 2), np.arange(10) * step_s * 10**9, PanelEvents(np.ones((10, 2), np.int64)))
    assert dates_traded(data, cycles) == f"trading {expected}; the 6 earlier bars are history"
