import numpy as np

from core.model.state.portfolio import Portfolio
from core.strategy.plan.basis import paid_in_quanta


def test_the_first_price_of_deposited_coins_is_no_further_deposit():
    marks = np.array([50])
    portfolio = Portfolio(1, 1_000)
    portfolio.transfer(0, lots=10, cash=0, price=1)
    assert paid_in_quanta(portfolio, marks) == 1_500

    portfolio.transfer(0, lots=-10, cash=0, price=1)
    portfolio.transfer(0, lots=10, cash=0, price=50)
    assert paid_in_quanta(portfolio, marks) == 1_500
    assert paid_in_quanta(portfolio, 2 * marks) == 1_500
