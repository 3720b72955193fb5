"""The connector for Binance Spot's WebSocket API."""
