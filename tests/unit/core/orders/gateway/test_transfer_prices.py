"""The price of transferred coins, from the owner's trades and the quote."""

from unittest.mock import Mock

import pytest

from core.exchanges.connectors.connector import AccountTrade, VenueTrade
from core.orders.gateway.transfer_prices import TransferPrices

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
    prices = TransferPrices(Mock(book=lambda at: book), Mock(limits=Mock(price_band_bps=100)))
    prices.traded_by_hand(AccountTrade(1, 0, -1, VenueTrade(1, 50, 500, 0, 0)))
    prices.forget_trades()
    for _ in range(2):  # A reconciliation that meets an order reads the same trades again.
        prices.traded_by_hand(AccountTrade(2, 0, -1, VenueTrade(2, 10, 800, 0, 0)))
    assert prices.price_ticks(0, lots) == price


@pytest.mark.parametrize(
    ("trades", "result"),
    [
        pytest.param([(-10, 800), (10, 1_000)], -2_000, id="bought back dearer"),
        pytest.param([(10, 800), (-10, 1_000)], 2_000, id="sold at a profit"),
        pytest.param([(-10, 800), (4, 1_000)], -800, id="partly bought back"),
        pytest.param([(1, 800), (2, 801), (-3, 800)], -2, id="average between two ticks"),
        pytest.param([(-10, 800)], 0, id="only sold"),
    ],
)
def test_the_result_is_that_of_the_matched_lots_less_all_commissions(trades, result):
    prices = TransferPrices(Mock(book=lambda at: QUOTE), Mock(limits=Mock(price_band_bps=100)))
    for trade_id, (lots, price) in enumerate(trades):
        prices.traded_by_hand(AccountTrade(1, 0, 1 if lots > 0 else -1, VenueTrade(trade_id, abs(lots), price, 7, 0)))
    assert (prices.result_quanta(0), prices.result_quanta(1)) == (result - 7 * len(trades), 0)
    prices.forget_trades()
    assert prices.result_quanta(0) == 0
