"""Downloads and caches a live market's past bars for backtests."""
