"""Deterministic simulation of gateways, nodes and an exchange under faults, for `tradetui sim`.

The gateway processes are the real ones, and so are the nodes' state machine, leader and failover logic. Time, links,
consensus, the strategy and the exchange are simulated. `scenario` injects the faults and `judge` checks the guarantees.
`stops` adds a live market with resting stop orders.
"""
