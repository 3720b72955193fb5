"""Holds a swarm's settings, its folder, its hosts, and what any of its processes needs to start and stop.

It imports `model` and `market`.
"""
