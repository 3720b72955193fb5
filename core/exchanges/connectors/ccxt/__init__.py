"""The connector for exchanges that ccxt supports."""
