"""A jesse backtest."""

from jesse import research
from jesse.strategies import Strategy
from signals import PRICES, slow_score, threshold, time_cycles


class Planted(Strategy):
    def before(self):
        price = float(self.close)
        self.vars["is_long"] = slow_score(price) > threshold(price)

    def should_long(self):
        return self.vars["is_long"]

    def go_long(self):
        self.buy = 1, self.price

    def update_position(self):
        if not self.vars["is_long"]:
            self.liquidate()


time_cycles(Strategy, "_execute")
market = {"exchange": "Sandbox", "symbol": "BTC-USDT"}
account = {"starting_balance": 10_000, "type": "futures", "futures_leverage": 1, "futures_leverage_mode": "cross"}
research.backtest(
    account | {"exchange": "Sandbox", "fee": 0, "warm_up_candles": 0},
    [market | {"strategy": Planted, "timeframe": "1m"}],
    [],
    {"Sandbox-BTC-USDT": market | {"candles": research.candles_from_close_prices(PRICES)}},
)
