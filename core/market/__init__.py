"""Supplies prices: from files, from recordings, and live from an exchange's public data.

It imports only `model`.
"""
