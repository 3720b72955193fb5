"""Stops within the bar trigger on the same bars as in backtesting.py, on the prices that come with that package.

`pytest -s` prints the differences, which docs/internals/benchmarking.md explains.
"""

from __future__ import annotations

from typing import Any

import numpy as np
import pytest

from core.public.tradetui import backtest
from core.strategy.api import Market, Targets
from tests.support.market.backtests import HISTORY, strategy_of

pytestmark = [pytest.mark.prove, pytest.mark.peers]
CASH = 1e6
SIZE = 0.9


def side_of(closes: Any) -> int:
    return 1 if closes[-10:].mean() - closes[-20:].mean() > 1e-9 else -1


def ours(bars: Any, stop_loss: float, fill: str, fee_bps: int) -> Any:
    def signals(market: Market) -> Targets:
        return Targets([side_of(market.closes[0])], sizes=SIZE, stop_loss=stop_loss, rebalance=False)

    account: dict[str, Any] = {"account": "margin", "starting_cash": CASH, "lot_sizes": 1}
    return backtest(strategy_of(signals), bars, fill=fill, fee_bps=fee_bps, spread_bps=0, **account)


def theirs(bars: Any, stop_loss: float, fill: str, fee_bps: int) -> Any:
    backtesting = pytest.importorskip("backtesting")
    # Its stop is a price that is given with the order, so only the future entry price gives it our level.
    entries = (bars.Close if fill == "close" else bars.Open.shift(-1)).to_numpy()

    def trade(self: Any) -> None:
        row = len(self.data) - 1
        side = side_of(np.asarray(self.data.Close))
        if not HISTORY <= row < len(bars) - 1 or side == self.side:
            return
        self.side = side
        self.position.close()
        order = (self.buy if side > 0 else self.sell)(size=int(SIZE * self.equity / self.data.Close[-1]))
        # `sl=` would refuse a level that a gap has put beyond the close.
        order._replace(sl_price=entries[row] * (1 - side * stop_loss))

    strategy = type("Peer", (backtesting.Strategy,), {"init": lambda _: None, "next": trade, "side": 0})
    terms = {"commission": fee_bps / 10_000, "trade_on_close": fill == "close", "margin": 0.25}
    return backtesting.Backtest(bars, strategy, cash=CASH, **terms).run()


@pytest.mark.filterwarnings("ignore:Some trades remain open")
@pytest.mark.parametrize("fee_bps", [0, 2])
@pytest.mark.parametrize("fill", ["close", "next-open"])
@pytest.mark.parametrize(("name", "stop_loss"), [("GOOG", 0.02), ("GOOG", 0.08), ("EURUSD", 0.001), ("EURUSD", 0.005)])
def test_the_same_bars_trigger(name: str, stop_loss: float, fill: str, fee_bps: int) -> None:
    bars = getattr(pytest.importorskip("backtesting.test"), name)
    result = ours(bars, stop_loss, fill, fee_bps)
    peer = theirs(bars, stop_loss, fill, fee_bps)
    trades = peer["_trades"]
    stopped = trades[np.sign(trades.Size) * (trades.ExitPrice - trades.SL) <= 0]
    stops = [order for order in result.order_rows if order["reason"] == "stop loss"]
    rows = [HISTORY + order["step"] + 1 for order in stops]
    equity = peer["Equity Final [$]"]
    print(
        f"\n{name}, {stop_loss:.1%}, {fill}, {fee_bps} bps: {len(rows)} stops, {result.final_equity / equity - 1:+.3%}"
    )
    assert rows
    assert rows == stopped.ExitBar.tolist()
    (tick,) = result["tick_sizes"].values()
    assert [order["average_price"] for order in stops] == pytest.approx(stopped.ExitPrice.tolist(), abs=tick)
    assert result.final_equity == pytest.approx(equity, rel=0.01)
