from __future__ import annotations

from dataclasses import replace

from core.model.state.limits import Limits, limits_in_money
from core.orders.takeover.controls import CarriedControls, Controls
from core.session.settings import load_settings

OWN = Limits(
    order_notional_max=1_000,
    position_notional_max=2_500,
    gross_exposure_max=8_000,
    gross_exposure_soft=6_000,
    critical_notional=500,
)


def ended_with(*, defaults: Limits = OWN, parameters=None, **operator_limits: float) -> Controls:
    return Controls(
        settings=load_settings(strategy_parameters="fast=20"),
        limits=limits_in_money(defaults, quantum=1) | operator_limits,
        operator_limits=frozenset(operator_limits),
        parameters=parameters or {},
    )


def carry(*sessions: Controls, is_resized: bool = False, **flags: object) -> CarriedControls:
    settings = load_settings(**{"strategy_parameters": "fast=20"} | flags)
    earlier = {f"session-{number}": each for number, each in enumerate(sessions)}
    return CarriedControls(settings, OWN, earlier, quantum=1, is_resized=is_resized)


def test_the_lowest_limit_of_all_sessions_applies() -> None:
    carried = carry(ended_with(gross_exposure_max=3_000), ended_with(gross_exposure_max=4_000, price_band_bps=200))
    assert carried.limits == replace(OWN, gross_exposure_max=3_000, gross_exposure_soft=3_000, price_band_bps=200)


def test_an_operators_change_lasts_until_its_setting_is_edited() -> None:
    earlier = ended_with(order_notional_max=10, position_notional_max=20, parameters={"fast": 5, "slow": 60})
    carried = carry(earlier, order_notional_max=1_000, strategy_parameters="fast=30")
    assert (carried.limits, carried.parameters) == (replace(OWN, position_notional_max=20), {"slow": 60})
    assert carried.notices[-1] == "your edited settings replace order_notional_max = 10, fast = 5 of session session-0"
    assert "position_notional_max" not in carried.default_limits


def test_default_limits_stay_unless_the_bots_funds_are_changed() -> None:
    before = replace(OWN, order_notional_max=900)
    earlier = ended_with(defaults=before, position_notional_max=20)
    assert carry(earlier).limits == replace(before, position_notional_max=20)
    assert carry(earlier, is_resized=True).limits == replace(OWN, position_notional_max=20)
