"""Round trips: where they begin and end, and that they add up to the profit."""

import random

import pytest
from msgspec.structs import replace

from core.model.closed_trades import TRANSFER_REASON, reason_word
from core.model.proposals import Reason
from core.observe.ledger.round_trips import TripFill, round_trips


def fill(bar, quantity, price, fee=0.0, reason="signal", sellable_min=0.01, symbol="A") -> TripFill:
    return TripFill(symbol, bar, bar, quantity, price, fee, reason, sellable_min)


def rows(*fills: TripFill) -> list[tuple]:
    """Return side, entry, exit, reason, bars, quantity, entry price, exit price, fees and profit of each trip."""
    return [trip.row(int)[1:-1] for trip in round_trips(fills)]


def test_a_position_is_one_trip_however_many_fills_it_takes() -> None:
    fills = fill(1, 0.1, 100, 1), fill(2, 0.2, 130, 1), fill(3, -0.15, 140), fill(5, -0.15, 160, 1, "stop loss")
    assert rows(*fills[:3]) == []
    assert rows(*fills) == [("long", 1, 5, "stop loss", 4, 0.3, 120, 150, 3, 6)]


def test_a_reversal_is_shared_by_quantity() -> None:
    assert rows(fill(1, 1, 100), fill(2, -3, 110, 3), fill(4, 2, 90)) == [
        ("long", 1, 2, "signal", 1, 1, 100, 110, 1, 9),
        ("short", 2, 4, "signal", 2, 2, 110, 90, 2, 38),
    ]


def test_an_unsellable_rest_ends_the_trip_and_passes_to_the_next_at_cost() -> None:
    fills = fill(1, 9.5, 100, 9.5), fill(2, -9, 110), fill(7, 9.5, 200), fill(8, -10, 200)
    assert rows(*(replace(each, sellable_min=1) for each in fills)) == [
        ("long", 1, 2, "signal", 1, 9, 100, 110, 9, 81),
        ("long", 7, 8, "signal", 1, 10, 195, 200, 0.5, 49.5),
    ]


def test_exactly_the_smallest_order_is_still_a_position() -> None:
    assert rows(fill(1, 0.3, 100), fill(2, -0.2, 100, sellable_min=0.1)) == []


def test_a_rest_that_is_sold_after_all_counts_for_the_trip_that_left_it() -> None:
    fills = fill(1, 10, 100), fill(2, -9.5, 110, sellable_min=1), fill(2, -0.5, 90, sellable_min=1)
    assert rows(*fills) == [("long", 1, 2, "signal", 1, 10, 100, 109, 0, 90)]


def test_an_entry_that_is_too_small_to_sell_is_a_trip_of_its_own() -> None:
    fills = fill(1, 9.5, 100), fill(2, -9, 100), fill(3, 0.25, 100), fill(4, -0.75, 200)
    assert [row[1:3] for row in rows(*(replace(each, sellable_min=1) for each in fills))] == [(1, 2), (3, 4)]


def test_transfers_enter_and_leave_at_their_booked_price() -> None:
    fills = fill(0, 2, 80, reason=TRANSFER_REASON), fill(3, -1, 100), fill(5, -1, 90, reason=TRANSFER_REASON)
    assert rows(*fills) == [("long", 0, 5, "transfer", 5, 2, 80, 95, 0, 30)]


def test_a_deposit_that_is_too_small_to_sell_begins_no_trip() -> None:
    fills = fill(0, 0.005, 100, reason=TRANSFER_REASON), fill(8, 1, 100), fill(9, -1, 100)
    assert [row[1:3] for row in rows(*fills)] == [(8, 9)]


def test_rounding_errors_make_no_winner_and_no_position() -> None:
    (trip,) = round_trips([fill(1, 0.3, 0.7), fill(2, -0.1, 0.7), fill(2, -0.2, 0.7, sellable_min=0.0)])
    assert trip.profit == 0.0


@pytest.mark.parametrize("sellable_min", [0.01, 1.0])
def test_the_trips_add_up_to_the_cash_once_everything_is_sold(sellable_min) -> None:
    chance = random.Random(1)
    fills = []
    held = dict.fromkeys("AB", 0)
    for bar in range(2_000):
        symbol = chance.choice("AB")
        target = chance.choice([0, chance.randint(-300, 300)]) if bar < 1_900 else 0
        reason = chance.choice(["signal", TRANSFER_REASON])
        quantity = (target - held[symbol]) / 100
        fills.append(fill(bar, quantity, chance.uniform(90, 110), abs(quantity) / 10, reason, sellable_min, symbol))
        held[symbol] = target
    cash = -sum(each.quantity * each.price + each.fee for each in fills)
    assert sum(trip.profit for trip in round_trips(fills)) == pytest.approx(cash)


def test_a_reason_that_is_not_on_record_is_unknown() -> None:
    assert [reason_word(code) for code in (None, Reason.NONE, Reason.STOP_LOSS)] == ["unknown", "signal", "stop loss"]
