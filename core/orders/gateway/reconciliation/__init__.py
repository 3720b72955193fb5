"""Compares the journal with the venue. `reconciler` runs a comparison of orders, trades by hand and balances."""
