"""Measures inside a running process, ours or the user's: spans, samples, and the causes of slow cycles.

It imports `model` and `market`.
"""
