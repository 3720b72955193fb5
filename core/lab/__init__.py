"""The benchmarks and simulations that users can run.

It may import every package of `core`, and none imports it.
"""
