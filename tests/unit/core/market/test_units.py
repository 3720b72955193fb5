"""Ticks and lots of each instrument: fine enough to trade, coarse enough for 64 bits."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from functools import reduce
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from core.commands.launch.start import checked_market
from core.exchanges.local.exchange import NOTIONAL_QUANTA_MAX, PRICE_TICKS_MAX, QUANTITY_LOTS_MAX
from core.market.choices import Wanted
from core.market.load import load_market
from core.market.units import CASH_BITS, LOTS_OF_CASH, PRICE_BITS, PriceRange, tick_sizes_for, units_for, with_fine_lots
from core.model.market.errors import MarketDataError
from core.model.market.spec import Instruments
from core.model.scale import scale_of
from core.model.state.limits import limits_for_equity
from core.model.state.portfolio import cash_quanta
from core.session.settings import ConfigError, Settings, load_settings
from core.session.store import Session, create_session
from tests.support.market.recordings import capture, closes, panel, write_capture


def test_a_token_and_bitcoin_keep_their_returns_beside_each_other(tmp_path: Path) -> None:
    sheet = closes(BTC=(60_416.14, 2), PEPE=(1.21e-5, 8))
    spec = (data := load_market(sheet.write(tmp_path / "coins.csv"))).spec
    assert spec.tick_sizes == (0.01, 1e-8)
    assert spec.lot_sizes == (1e-6, 1.0)
    recorded = np.array([float(row[2]) for row in sheet.rows]).reshape(200, 2).T
    assert (data.closes(0, 200) == recorded).all()
    assert scale_of(spec).quantum.step == Decimal("1E-8"), "a lot at one tick, of both"


def test_what_one_tick_suits_has_one(tmp_path: Path) -> None:
    assert load_market(panel().write(tmp_path / "prices.csv")).spec.tick_size == 0.01
    coins = closes(BTC=(60_416.14, 2), PEPE=(1.21e-5, 8)).write(tmp_path / "coins.csv")
    for wanted, reading in ((Wanted(together=True), ""), (Wanted(), "exact")):
        spec = load_market(coins, reading=reading, wanted=wanted).spec
        assert (spec.tick_size, spec.lot_size) == (1e-8, 1.0), "as release 0.1 read it"


def test_more_decimals_than_the_venue_counts_are_left_out(tmp_path: Path) -> None:
    data = load_market(closes(BTC=(60_416.13747920, 8)).write(tmp_path / "btc.csv"))
    assert data.closes(0, 200).max() / data.spec.tick_size < 1 << PRICE_BITS < PRICE_TICKS_MAX


def units(
    prices: Sequence[float], cash: float, lots: dict[str, float] | None = None
) -> tuple[list[PriceRange], Instruments]:
    ranges = [PriceRange.of(np.array([price, price * 1.5])) for price in prices]
    ticks = tick_sizes_for(reduce(PriceRange.with_other, ranges), lambda: ranges, len(ranges))
    names = [f"S{at}" for at in range(len(prices))]
    return ranges, units_for(names, ticks, [each.highest for each in ranges], [1.0] * len(prices), Wanted(cash, lots))


@pytest.mark.slow
@settings(deadline=None)
@given(st.lists(st.floats(1e-7, 1e7), min_size=1, max_size=6), st.floats(1.0, 1e12))
def test_every_amount_fits_whatever_the_prices_and_the_cash(prices: list[float], cash: float) -> None:
    ranges, found = units(prices, cash)
    quanta = cash_quanta(cash, found.tick_sizes[0], found.lot_sizes[0])
    assert quanta <= 1 << CASH_BITS
    limits = limits_for_equity(quanta)
    for each, tick, lot in zip(ranges, found.tick_sizes, found.lot_sizes, strict=True):
        assert each.highest / tick <= 1 << PRICE_BITS
        assert each.highest * lot <= cash / LOTS_OF_CASH * (1 + 1e-9)
        assert limits.order_notional_max / (each.lowest / tick) <= QUANTITY_LOTS_MAX
    assert 2 * limits.gross_exposure_max < NOTIONAL_QUANTA_MAX


def test_lots_that_are_set_are_what_orders_are_multiples_of() -> None:
    _, found = units([60_416.14, 1.21e-5], 1e6, {"S0": 0.00001, "S1": 1.0})
    least = [lot * count for lot, count in zip(found.lot_sizes, found.order_lots, strict=True)]
    assert least == pytest.approx([0.00001, 1.0])
    assert min(found.order_lots) == 1
    _, found = units([190.0, 20.5], 1e4, {"": 1.0})
    assert (found.lot_sizes, found.order_lots) == ((1.0, 1.0), (1, 1)), "whole shares, whatever they cost"
    with pytest.raises(
        ValueError, match=r"0\.00000001 of S0 is too small to be represented in an account with 1,000,000,000 of cash"
    ):
        units([60_416.14], 1e9, {"S0": 1e-8})
    with pytest.raises(ValueError, match="the symbol DOGE is not in the market data"):
        units([1.0], 1e6, {"DOGE": 1.0})
    for text in ("BTC=", "BTC=0", "x", "BTC=1e999"):
        with pytest.raises(ConfigError, match="invalid lot size"):
            load_settings(lot_sizes=text)


@pytest.mark.slow
def test_a_session_keeps_units_of_each_instrument(tmp_path: Path) -> None:
    path = closes(BTC=(60_416.14, 2), PEPE=(1.21e-5, 8)).write(tmp_path / "coins.csv")
    settings = load_settings(data=str(path), starting_cash=10_000, lot_sizes="PEPE=100000")
    session = create_session(settings, tmp_path / "one")
    traded = Session(session.directory).instruments()
    assert traded == load_market(path, wanted=settings.wanted_units).spec.traded
    assert traded is not None
    assert load_market(path, traded).spec.traded == traded
    assert load_market(path).spec.traded != traded


@pytest.mark.slow
def test_a_capture_has_units_of_each_symbol(tmp_path: Path) -> None:
    sheets = {"btcusdt": capture(), "dogeusdt": capture(1.0)}
    for name, columns in (("trades", ["px"]), ("quotes", ["bid", "ask"]), ("depth", ["px"])):
        sheet = sheets["dogeusdt"][name]
        for row in sheet.rows:
            for column in map(sheet.column, columns):
                row[column] = round(row[column] * 1e-6, 8)
    data = load_market(write_capture(tmp_path / "mine", sheets))
    alone = load_market(write_capture(tmp_path / "other", {"btcusdt": sheets["btcusdt"]}))
    assert data.spec.tick_sizes == (0.01, 1e-8)
    assert (data.closes(0, 50)[0] == alone.closes(0, 50)[0]).all()
    assert np.allclose(data.closes(0, 50)[1] * 1e6, load_market(tmp_path / "mine").closes(0, 50)[1] * 1e6)


@pytest.mark.slow
def test_who_has_too_little_cash_is_told(tmp_path: Path) -> None:
    said: list[str] = []
    checked_market(Settings(data="futures-ticks", starting_cash=10_000), say=said.append)
    assert said == [
        "futures-ticks: Cash of 10,000.00 allows no small positions at these minimum order costs: ES 1,647.25; raise "
        "starting_cash, or lower lot_sizes"
    ]
    path = closes(BTC=(60_416.14, 2)).write(tmp_path / "btc.csv")
    checked_market(Settings(data=str(path), starting_cash=10_000), say=said.append)
    assert "minimum order" not in said[-1]
    with pytest.raises(MarketDataError, match="the symbol ETH is not in the market data"):
        load_market(path, wanted=Settings(lot_sizes="ETH=1").wanted_units)


@pytest.mark.parametrize(
    ("tick", "step", "cash", "lot"),
    [(0.01, 1e-5, 100, 1e-8), (0.01, 1e-5, 10_000, 1e-6), (0.01, 1e-5, 1e7, 1e-5), (1e-8, 1, 10, 0.01)],
)
def test_fine_lots_keep_the_order_step_and_leave_the_account_room_to_grow(tick, step, cash, lot):
    units = with_fine_lots(Instruments(("A",), tick, step), cash)
    assert units.lot_sizes == (lot,)
    assert scale_of(units).order_step(0) == Decimal(str(step))


@pytest.mark.parametrize("factor", [1e-14, 1e-5, 0.01, 1e12])
def test_the_unit_of_a_price_changes_neither_its_precision_nor_the_worth_of_a_lot(
    tmp_path: Path, factor: float
) -> None:
    prices = np.array([2.31457, 2.5, 2.40001]) * factor
    lines = (f"2024-01-0{day},{price:.6g},60416.14" for day, price in enumerate(prices, 1))
    (tmp_path / "a.csv").write_text("\n".join(["date,A,B", *lines]), encoding="utf-8")
    data = load_market(tmp_path / "a.csv", wanted=Wanted(steps_min=2, for_trading=True, fine_ticks=True))
    np.testing.assert_allclose(data.closes(0, 3), [prices, [60416.14] * 3], rtol=1e-12)
    ticks = data.events.closes(0, 3)
    assert 1e6 <= ticks.min() <= ticks.max() <= 1 << PRICE_BITS
    assert ticks.max() * data.spec.quantum <= 1e6 / LOTS_OF_CASH


def test_trades_with_nearly_enough_ticks_keep_their_quantities(tmp_path: Path) -> None:
    lines = (f"{1_700_000_000 + second},2600.01,0.0013" for second in range(3))
    (tmp_path / "a.csv").write_text("\n".join(["time,price,quantity", *lines]), encoding="utf-8")
    data = load_market(tmp_path / "a.csv", wanted=Wanted(steps_min=2, for_trading=True, fine_ticks=True))
    assert data.spec.quantity(data.events.bars(0).volume).tolist() == [0.0013]
