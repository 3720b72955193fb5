"""Requests that commands send to a swarm's members on any host: for their state, for their records, and to stop."""
