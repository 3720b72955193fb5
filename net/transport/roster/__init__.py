"""Changes to the roster of a running swarm: the signed changes, and how they reach every process."""
