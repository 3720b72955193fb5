"""Sends each agreed order once, accounts for it, and hands the books to the next session.

It imports `exchanges` and the base (`model`, `market`, `session` and `timing`).
"""
