"""Every node must convert a price to the same ticks, whatever its release."""

from decimal import Decimal
from random import Random

import pytest

from core.market.live.source import UnitScale
from core.model.market.spec import Instruments


@pytest.mark.parametrize("tick", ["0.00000001", "0.01", "0.05", "1", "250"])
def test_prices_round_as_in_decimal_arithmetic(tick):
    random, scale = Random(tick), UnitScale(Instruments(("AAA",), float(tick), 1.0))
    for _ in range(2_000):
        fraction = random.choice(["0", "0.5", "0.499999999", "0.500000001", "0.25", "0.75", "0.999999999"])
        ticks = random.randrange(10 ** random.randrange(17)) + Decimal(fraction)
        assert scale.price(0, f"{ticks * Decimal(tick):f}") == round(ticks)
