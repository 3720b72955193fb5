"""Chaos on real processes: `python -m tests.support.chaos --help`, and docs/internals/testing.md.

Four nodes, two gateways, the operator and the local exchange each have a network namespace, a 64 MB disk in memory and
their own clock. Every position is held at 95 % of its limit, so a trade repeated under a new id breaks it. To save CPU
time, `election_timeout_ms` is 900, which slows failovers. The faults of `schedule` overlap, and hit processes, links,
disks, clocks and the exchange. Meanwhile, the account's owner deposits, withdraws and trades by hand.

`judge` reads the exchange's journal. A seed fails if:

- an order is doubled, lost or beyond the limits;
- the final cash or positions differ from the account;
- there are fewer than 200 fills in three minutes;
- a process ends without cause;
- `tradetui verify` finds anything but a flipped bit.

A seed also fails if the swarm is able to trade, but:

- sends no order for over 10 s;
- sends no order in one instrument for over 30 s beyond the strategy's own interval between that instrument's orders;
- has books that differ from the account for over 22 s without an alert.

The swarm counts as able to trade while it is not halted, a quorum of nodes and a gateway reach each other, and that
gateway reaches the exchange. A member is left out while it is starting, frozen or lying, or has a full disk or a wrong
clock. A link that only loses some packets counts as working.

The limit of 30 s allows for one order in doubt, which blocks its instrument for about 24 s. If another fault also loses
that instrument's next order, the seed fails although the swarm acted correctly.

Only one disk is lost or damaged at a time, because the swarm cannot recover from two. Power cuts, ccxt, live
prices and recorders are not covered.
"""
