"""A roster that changes while the swarm runs: the signed changes, and how they reach every process."""
