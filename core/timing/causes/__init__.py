"""Finds out why a cycle was slow. Only `flight_recorder` does I/O.

Life of a slow cycle

1. `core/timing/probe/agent/watch.py` gathers `evidence` in every process: counters, stack samples and pauses. In the
   swarm, `flight_recorder` keeps it, with the process's events (`core/timing/event_log.py`).
2. `selection` finds the cycle slow, on the leader or in a program's collector.
3. `core/observe/client/slow_cycles.py` requests each member's evidence, so the analysis never runs in a trading
   process. A probe sends all of its evidence to `core/observe/program/slow_cycles.py`.
4. `timeline` gives each instant of a thread a cause, `critical_path` follows the swarm's messages from process to
   process, and `verdict` compares the path with those of usual cycles.
5. Screens, the recorder and exports read the `TracedCycle` (`core/model/traced_cycles.py`) from the snapshot, and
   `core/observe/analysis/slow_cycles.py` puts it into words.
"""
