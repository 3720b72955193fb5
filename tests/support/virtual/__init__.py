"""Whole swarms in virtual time. docs/internals/testing.md explains how to write such a test.

The product runs unchanged, from its supervisor down to QUIC. What this package replaces is the operating system:

- `scheduler` has the clock, and runs one thread at a time in a repeatable order;
- `processes` gives those threads their own output, environment, signals and locks;
- `network` carries datagrams and byte streams, and `event_loop` connects asyncio to both;
- `machine` joins these parts, and `stand_ins` makes the standard library use them;
- `swarm` and `plugin` are what a test sees.
"""
