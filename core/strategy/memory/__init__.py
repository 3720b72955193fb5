"""The trade memory: past trades by situation, its file, and the queue of trades to learn from."""
