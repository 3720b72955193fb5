"""Generated market data and stand-ins for live markets."""
