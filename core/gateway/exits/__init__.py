"""Prices and signs the exits between two bars of a live market (`core.state.exits`), and finds what would block one.

`core.gateway.requests.exits` uses these parts to respond to a leader.
"""
