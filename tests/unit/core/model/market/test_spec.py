from __future__ import annotations

import math
from dataclasses import replace

import numpy as np
import pytest

from core.market.layout import HISTORY, STEPS_LEAST, layout_of
from core.model.market.spec import Instrument, Instruments, MarketSpec, decimal_places, lot_size_for


def test_the_lot_of_a_users_quantities() -> None:
    assert lot_size_for(np.array([1.0, 8.0])) == 1.0
    assert lot_size_for(np.array([0.02, 9e-05])) == 1e-5
    assert lot_size_for(np.array([1 / 3])) == 1e-8


def test_decimal_places_end_somewhere() -> None:
    assert decimal_places(np.array([0.1 + 0.2]), 6) == 1
    assert decimal_places(np.array([1 / 7]), 6) is None


def test_the_layout_in_integers() -> None:
    assert layout_of(8_313).library_rows == 3_326
    assert layout_of(1_000).library_rows == 400
    assert layout_of(1_000).history_rows == HISTORY
    assert layout_of(651).history_rows == 195
    for steps in range(STEPS_LEAST, 2_000):
        layout = layout_of(steps)
        assert layout.library_rows == int(np.ceil(steps * 4 / 10))
        assert layout.library_rows >= 65
        assert 64 <= layout.history_rows <= HISTORY
        assert layout.steps_per_lap >= 32
        assert layout.library_rows + layout.history_rows + layout.steps_per_lap == steps
    with pytest.raises(ValueError, match="160 steps are too few"):
        layout_of(160)


def test_each_instrument_may_have_its_own_tick_and_lot() -> None:
    names = (Instrument(0, "BTC"), Instrument(1, "PEPE"))
    own = {"tick_sizes": (0.01, 1e-8), "lot_sizes": (1e-6, 1.0)}
    spec = MarketSpec("m", "m", names, 0.0, 0.0, 200, "day", False, "test", 365.0, **own)  # type: ignore[arg-type]
    closes = np.array([[6_041_614, 121], [6_041_615, 122]])
    assert spec.price(closes).tolist() == [[60416.14, 0.00000121], [60416.15, 0.00000122]]
    assert spec.quantity(np.array([1_500_000, 7])).tolist() == [1.5, 7.0]
    assert spec.quantum == pytest.approx(1e-8)
    assert math.isnan(spec.tick_size), "nobody takes one instrument's tick for another's"
    assert spec.traded == Instruments(("BTC", "PEPE"), 0.0, 0.0, **own)


def test_what_holds_for_all_holds_for_each() -> None:
    traded = Instruments(("A", "B"), 0.01, 1.0)
    assert (traded.tick_sizes, traded.lot_sizes, traded.order_lots) == ((0.01, 0.01), (1.0, 1.0), (1, 1))
    assert Instruments(("A", "B"), 0.0, 0.0, (0.01, 0.01), (1.0, 1.0)) == traded
    assert replace(traded, tick_size=0.1).tick_sizes == (0.1, 0.1)
