"""Whole swarms in virtual time. CONTRIBUTING.md explains how to write such a test.

The product runs unchanged, from its supervisor down to QUIC. What this package replaces is the operating system:

- `scheduler` has the clock, and runs one thread at a time in a repeatable order;
- `processes` gives those threads their own output, environment, signals and locks;
- `network` carries datagrams and byte streams, and `event_loop` connects asyncio to both;
- `machine` joins these parts, and `stand_ins` makes the standard library use them;
- `swarm` and `plugin` are what a test sees.

The simulated machine has these limits:

- Computing takes no time. A packet takes 2 to 6 ms, and a process needs about 1.5 s to start.
- Virtual time saves little CPU time, because an idle swarm still sends heartbeats. `skip_to_close` therefore suspends
  the whole machine: the date advances, but no timer fires for the skipped hours.
- A process dies only while it waits, and the machine never loses power, so no write is torn.
- Processes share their modules. List a global variable that differs between them in `Globals` of `processes`.
- The order of a set can differ between runs, so code that sends messages must iterate over a list or a dictionary.
- A library keeps the real clock if it uses `from time import monotonic`. If that affects what it sends, add its module
  in `stand_ins.clocks`.
- There is no blocking TCP, no TLS over TCP and no terminal. The event loop is asyncio's, not uvloop.

A virtual test's timeout counts its CPU time and the time during which it is blocked, so a busy machine cannot fail it.
"""
