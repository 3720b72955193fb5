"""Support for a swarm on several hosts: a host's own keys, its invitation and its admission to the roster."""
