"""Panels of orders, positions, prices and profit."""
