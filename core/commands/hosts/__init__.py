"""The commands that set up a swarm on several hosts, and change its members."""
