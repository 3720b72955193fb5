"""`tradetui bench latency`: the time from the close of a bar to a client's first order at the exchange."""
