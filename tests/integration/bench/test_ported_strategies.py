"""Five common strategies end within 0.5 % of bt or backtesting.py, on real daily prices.

Each is written once for each side, in that side's own idiom. Ours get only the arguments for the account, cash,
costs, period and fill time. `pytest -s` prints the differences, which have these causes:

- A spot account budgets a purchase at its limit price, 0.2 % above the close, and so keeps a little cash.
- tradetui pays the fee to close its positions at the end, and bt leaves them open.
- bt applies the weights to the equity before fees, and tradetui to the equity after them.
- Both round to whole shares.

Fills at the next open agree less closely, because backtesting.py computes a quantity from that open, and tradetui from
the close before it. Over a hundred reversals of the whole account, that can add up to 1 % or more.
"""

from __future__ import annotations

from typing import Any

import duckdb
import numpy as np
import pytest

from core.public.tradetui import backtest
from core.strategy.api import Market, Strategy, Targets, Weights
from tests.support.paths import REPOSITORY

pytestmark = [pytest.mark.prove, pytest.mark.peers, pytest.mark.parametrize("fee_bps", [0, 10])]
CASH = 1e6
START = "2013-01-02"
TEN = ["AAPL", "AMD", "BAC", "CVX", "GE", "JNJ", "KO", "MSFT", "PG", "WMT"]
MOMENTUM_BARS = 126
TOLERANCE = 0.005


@pytest.fixture(scope="module")
def prices() -> Any:
    """The shipped closes of ten shares from 2012 to 2022, with a column per share."""
    pandas = pytest.importorskip("pandas")
    rows = duckdb.read_parquet(str(REPOSITORY / "core/market/data/us_stocks_daily.parquet")).df()
    rows["date"] = pandas.to_datetime(rows["date"])
    return rows.pivot(index="date", columns="instrument", values="close").loc["2012":, TEN].astype(float)


@pytest.fixture
def bt() -> Any:
    return pytest.importorskip("bt")


def bars_into_month(market: Market) -> int:
    """Return the number of earlier bars in the current month."""
    months = market.times.astype("datetime64[M]")
    return int((months == months[-1]).sum()) - 1


def ranking(market: Market) -> list[str]:
    """Return the symbols that had a momentum at the month's first bar, the strongest first."""
    last = -1 - bars_into_month(market)
    first = last - MOMENTUM_BARS
    gains = market.closes[:, last] / market.closes[:, first]
    return [market.symbols[at] for at in np.argsort(-gains) if market.known[at, first]]


class Cross(Strategy):
    history = 50

    def signals(self, market: Market) -> Targets:
        is_above = market.closes[:, -20:].mean(axis=1) > market.closes[:, -50:].mean(axis=1)
        return Targets(np.where(is_above, 1.0, 0.0), sizes=1, rebalance=False)


class Monthly(Strategy):
    history = 200

    def weights(self, market: Market) -> Any:
        raise NotImplementedError

    def signals(self, market: Market) -> Weights:
        return Weights(self.weights(market), rebalance=bars_into_month(market) == 0)


class SixtyForty(Monthly):
    def weights(self, market: Market) -> Any:
        return {"MSFT": 0.6, "JNJ": 0.4}


class Equal(Monthly):
    def weights(self, market: Market) -> Any:
        return [0.1] * 10


class Rotation(Monthly):
    def weights(self, market: Market) -> Any:
        return dict.fromkeys(ranking(market)[:3], 1 / 3)


class LongShort(Monthly):
    def weights(self, market: Market) -> Any:
        ranked = ranking(market)
        return dict.fromkeys(ranked[:2], 0.25) | dict.fromkeys(ranked[-2:], -0.25)


def ours(strategy: type[Strategy], prices: Any, fee_bps: int) -> Any:
    costs: dict[str, Any] = {"fee_bps": fee_bps, "spread_bps": 0}
    account = "margin" if strategy is LongShort else None
    return backtest(strategy, prices, account=account, starting_cash=CASH, start=START, fill="close", **costs)


def monthly_in_bt(bt: Any, prices: Any, fee_bps: int, *algos: Any) -> float:
    """Return the final equity of a portfolio that `algos` choose on the first day of each month."""
    strategy = bt.Strategy("peer", [bt.algos.RunMonthly(), *algos, bt.algos.Rebalance()])
    test = bt.Backtest(
        strategy,
        prices.loc[START:],
        initial_capital=CASH,
        commissions=lambda quantity, price: abs(quantity) * price * fee_bps / 10_000,
        progress_bar=False,
    )
    test.run()
    return float(test.strategy.values.iloc[-1])


def assert_close(result: Any, theirs: float) -> None:
    print(
        f"\n{result['strategy']}, fee {result['fee_bps']:g} bps: {result.final_equity:,.0f} against {theirs:,.0f},"
        f" {result.final_equity / theirs - 1:+.3%}; before the final close {result.equity[-2] / theirs - 1:+.3%}"
    )
    assert result.orders > 20
    assert result.final_equity == pytest.approx(theirs, rel=TOLERANCE)


def test_a_moving_average_cross(prices: Any, fee_bps: int) -> None:
    backtesting = pytest.importorskip("backtesting")
    closes = prices["AAPL"]
    bars = closes.to_frame("Close").assign(Open=closes, High=closes, Low=closes)
    bars["Above"] = closes.rolling(20).mean() > closes.rolling(50).mean()

    def trade(self: Any) -> None:
        if not self.data.Above[-1]:
            self.position.close()
        elif not self.position:
            self.buy()

    strategy = type("Peer", (backtesting.Strategy,), {"init": lambda _: None, "next": trade})
    # backtesting.py first calls a strategy at the second bar.
    bars = bars.iloc[bars.index.get_loc(START) - 1 :]
    test = backtesting.Backtest(bars, strategy, cash=CASH, commission=fee_bps / 10_000, trade_on_close=True)
    assert_close(ours(Cross, closes, fee_bps), test.run()["Equity Final [$]"])


def test_monthly_sixty_forty(bt: Any, prices: Any, fee_bps: int) -> None:
    two = prices[["MSFT", "JNJ"]]
    theirs = monthly_in_bt(bt, two, fee_bps, bt.algos.WeighSpecified(MSFT=0.6, JNJ=0.4))
    assert_close(ours(SixtyForty, two, fee_bps), theirs)


def test_equal_weights(bt: Any, prices: Any, fee_bps: int) -> None:
    theirs = monthly_in_bt(bt, prices, fee_bps, bt.algos.SelectAll(), bt.algos.WeighEqually())
    assert_close(ours(Equal, prices, fee_bps), theirs)


def test_a_momentum_rotation_with_a_late_listing(bt: Any, prices: Any, fee_bps: int) -> None:
    late = prices.assign(AMD=prices["AMD"].loc["2016-03-15":])
    momentum = late / late.shift(MOMENTUM_BARS)
    theirs = monthly_in_bt(bt, late, fee_bps, bt.algos.SetStat(momentum), bt.algos.SelectN(3), bt.algos.WeighEqually())
    result = ours(Rotation, late, fee_bps)
    assert min(row["market_time"] for row in result.order_rows if row["instrument"] == "AMD") == "2016-10-03"
    assert_close(result, theirs)


def test_long_short(bt: Any, prices: Any, fee_bps: int) -> None:
    ranks = (prices / prices.shift(MOMENTUM_BARS)).rank(axis=1)
    weights = 0.25 * (ranks > 8) - 0.25 * (ranks <= 2)
    assert_close(ours(LongShort, prices, fee_bps), monthly_in_bt(bt, prices, fee_bps, bt.algos.WeighTarget(weights)))
