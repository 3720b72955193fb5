"""Prices and signs the exits between two bars of a live market (`core.model.state.exits`), and finds what would block
one.

`core.orders.gateway.requests.exits` uses these parts to respond to a leader.
"""
