"""The embedded exchange's Binance Spot interface: WebSocket API, REST and market streams."""
