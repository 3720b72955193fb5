"""Watches, records and reports from outside the processes that trade.

It imports the base (`model`, `market`, `session` and `timing`), and `orders` and `exchanges` to read their journals.
"""
