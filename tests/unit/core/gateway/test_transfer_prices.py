"""The price of transferred coins, from the owner's trades and the quote."""

import pytest

from core.gateway.connector import AccountTrade, VenueTrade
from core.gateway.transfer_prices import TransferPrices

QUOTE = ([(999, 1)], [(1_001, 1)])
EMPTIED = ([(10, 1)], [(1_001, 1)])
NO_QUOTE = ([], [])


@pytest.mark.parametrize(
    ("book", "lots", "price"),
    [
        pytest.param(QUOTE, -10, 800, id="sold"),
        pytest.param(QUOTE, -4, 800, id="sold, partly from kept coins"),
        pytest.param(QUOTE, -20, 900, id="half sold and half withdrawn"),
        pytest.param(QUOTE, 10, 1_000, id="deposited"),
        pytest.param(QUOTE, 0, 0, id="only cash"),
        pytest.param(NO_QUOTE, -20, 800, id="sold without a quote"),
        pytest.param(NO_QUOTE, 10, 0, id="deposited without a quote"),
        pytest.param(EMPTIED, 10, 0, id="deposited while the book is emptied"),
    ],
)
def test_trades_by_hand_come_before_the_quote(book, lots, price):
    prices = TransferPrices(lambda at: book, band_ticks=lambda price: price // 100)
    prices.traded_by_hand(AccountTrade(1, 0, -1, VenueTrade(1, 50, 500, 0, 0)))
    prices.forget_trades()
    for _ in range(2):  # A reconciliation that meets an order reads the same trades again.
        prices.traded_by_hand(AccountTrade(2, 0, -1, VenueTrade(2, 10, 800, 0, 0)))
    assert prices.price_ticks(0, lots) == price
