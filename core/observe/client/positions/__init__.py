"""The open positions as the monitor and `tradetui status` present them."""
