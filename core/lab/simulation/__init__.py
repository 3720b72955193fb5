"""Deterministic simulation of gateways, nodes and an exchange under faults, for `tradetui sim`.

The gateway processes are the real ones, and so are the nodes' state machine, leader and failover logic. Time, links,
consensus, the strategy and the exchange are simulated. `scenario` injects the faults and `judge` checks the guarantees.
`stops` adds a live market with resting stop orders.

Not covered are ccxt, the embedded venue, archives, changes of members and auto mode, and with stops also the real
planner, single rounds, lost quotes, trades by hand and fees in another asset. A hash replaces Ed25519. Processes fail
only between callbacks of their event loop, and a power cut strikes only a gateway.
"""
