"""Names a cycle that does not end, in a profiled program or on a swarm's leader.

`log` decides which cycles are overdue, and `leader` looks at a swarm's. `remote_stacks` reads the stacks of a process
that can no longer report on itself.
"""
