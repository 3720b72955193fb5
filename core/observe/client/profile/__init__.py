"""Profiles the swarm's cycle across all its processes: cycle, stage, process, functions.

Life of a profile

1. `gathering` waits until a cycle is due (`timing`). It asks the leader to sample itself, and then the other nodes and
   the active gateway, which passes that on to the embedded venue. Each node checks that this operator is in control.
2. In each process, `core.timing.profile.sampler` runs pyinstrument for as long as the monitor renews its lease.
   `core.node.profiling` keeps the borders of the leader's cycles, which stay out of every statistic.
3. `gathering` stops the sampling, and fetches the samples and the flight recorders' evidence of those cycles.
   Everything goes into one `Gathered` (`gathered`).
4. A child process of the monitor does all the analysis (`core.observe.client.profile_rendering`). `join` follows each
   cycle's critical path, as for a slow cycle (`core.timing.causes`), and fills the parts that compute with the
   `samples` of that process and moment. Every other part becomes a leaf that names the wait. `frames` drops the frames
   that only deliver a message.
5. Sampling slows Python down, so `scaling` gives each stage the time that it took before, which screen 1 shows.
6. `files` renders the result. `core.observe.client.profile_snapshot` writes the export, and
   screen 5 reads it from there.
"""
