"""Prices and signs the due orders of a live market (`core.model.state.due_targets`), and finds what would block an
exit.

`core.orders.gateway.requests.exits` uses these parts to respond to a leader.
"""
