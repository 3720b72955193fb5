from __future__ import annotations

from dataclasses import replace

from core.state.limits import Limits
from core.takeover.operator_changes import CarriedLimits, OperatorChanges

OWN = Limits(
    order_notional_max=1_000,
    position_notional_max=2_500,
    gross_exposure_max=8_000,
    gross_exposure_soft=6_000,
    critical_notional=500,
)


def take(*sessions: OperatorChanges, why_not: str = "") -> tuple[Limits, list[str]]:
    warnings = []
    carried = CarriedLimits(OWN, {"fast": 20}, quantum=10, warn=warnings.append)
    for changes in sessions:
        carried.take(changes, "monday", why_not=why_not)
    return carried.limits, warnings


def test_the_lowest_limit_of_all_sessions_applies() -> None:
    first = OperatorChanges(lowered_limits={"gross_exposure_max": 30_000})
    second = OperatorChanges(lowered_limits={"gross_exposure_max": 40_000, "price_band_bps": 50})
    limits, _ = take(first, second)
    assert limits == replace(OWN, gross_exposure_max=3_000, gross_exposure_soft=3_000, price_band_bps=50)


def test_every_change_that_is_dropped_is_named() -> None:
    changes = OperatorChanges(
        lowered_limits={"position_notional_max": 3_000, "order_notional_max": 10_000},
        raised_limits={"price_band_bps": 200},
        parameters={"fast": 20, "slow": 60},
    )
    assert take(changes, why_not="you stopped that session") == (
        OWN,
        [
            "session monday had position_notional_max = 3,000, which does not carry over: you stopped that session",
            "session monday had price_band_bps = 200, slow = 60, which does not carry over",
        ],
    )
