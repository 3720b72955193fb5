"""The page on a strategy's result, which a session's report and a backtest share."""
