"""Names a cycle that does not end, in a profiled program or on a swarm's leader.

Life of a hang

1. `core/timing/probe/agent/hangs/lookout.py` reports where a program's long cycles are, and
   `core/observe/program/hangs.py` follows them. On a swarm's leader, `leader` does both.
2. `log` decides that the cycle is overdue, and chooses its cause and place.
3. If the process falls silent, `core/observe/client/hangs/frozen.py` inspects it from outside. `remote_stacks` reads
   its stacks, and needs the offsets of each new Python version.
4. The `Hang` reaches the snapshot in the program's status or through `core/observe/client/hangs/swarm.py`, and
   `core/observe/client/hangs/description.py` describes it.
"""
