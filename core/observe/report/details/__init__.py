"""The folded sections of a swarm's report."""
