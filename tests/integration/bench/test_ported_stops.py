"""Stops within the bar trigger on the same bars as in backtesting.py, on the prices that come with that package.

`pytest -s` prints the differences. tradetui rounds a level to a tick, away from the entry, and pays the fee to close a
position that is open at the end.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.public.tradetui import backtest
from core.strategy.api import Market, Targets
from tests.support.market.backtests import HISTORY, strategy_of
from tests.support.paths import REPOSITORY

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


def guide_example_in_peer(bars: Any, first_row: int) -> Any:
    backtesting = pytest.importorskip("backtesting")
    talib = pytest.importorskip("talib")
    gap = (talib.EMA(bars.Close, 10) - talib.EMA(bars.Close, 30)).to_numpy()
    rsi = talib.RSI(bars.Close, 14).to_numpy()
    risk = 2.5 * talib.ATR(bars.High, bars.Low, bars.Close, 14).to_numpy()

    def trade(self: Any) -> None:
        row = len(self.data) - 1
        close = self.data.Close[-1]
        has_paused = not self.closed_trades or row - self.closed_trades[-1].exit_bar >= 5
        if self.position:
            if gap[row] <= 0:
                self.position.close()
        elif row >= first_row and gap[row - 1] <= 0 < gap[row] and rsi[row] < 70 and has_paused:
            self.buy(size=int(0.2 * self.equity / close), sl=close - risk[row], tp=close + 2 * risk[row])

    strategy = type("Peer", (backtesting.Strategy,), {"init": lambda _: None, "next": trade})
    return backtesting.Backtest(bars, strategy, cash=CASH).run()["_trades"]


@pytest.mark.filterwarnings("ignore:Some trades remain open")
@pytest.mark.parametrize("name", ["GOOG", "EURUSD"])
def test_the_guides_example_makes_the_same_trades(tmp_path: Path, name: str) -> None:
    bars = getattr(pytest.importorskip("backtesting.test"), name)
    page = (REPOSITORY / "docs/guides/strategy.md").read_text(encoding="utf-8")
    source = re.findall(r"```python\n(.*?)```", page.partition("\n### Exits\n")[2], re.DOTALL)[0]
    file = tmp_path / "ema_rsi.py"
    file.write_text(source, encoding="utf-8")
    trades = guide_example_in_peer(bars, first_row=500)
    result = backtest(file, bars, fee_bps=0, spread_bps=0, starting_cash=CASH, lot_sizes=1)
    trips = [each for each in result.round_trip_rows if each["exit_reason"] != "final close"]
    (tick,) = result["tick_sizes"].values()
    profit = sum(each["profit"] for each in trips)
    print(f"\n{name}: {len(trips)} and {len(trades)} trades, profit {profit:,.2f} and {trades.PnL.sum():,.2f}")
    assert {each["exit_reason"] for each in trips} == {"signal", "stop loss", "take profit"}
    assert [each["bars"] for each in trips] == (trades.ExitBar - trades.EntryBar).tolist()
    assert [each["entry_price"] for each in trips] == pytest.approx(trades.EntryPrice.tolist(), abs=tick)
    assert [each["exit_price"] for each in trips] == pytest.approx(trades.ExitPrice.tolist(), abs=tick)
    assert [each["quantity"] for each in trips] == pytest.approx(trades.Size.tolist(), rel=0.001, abs=1)
