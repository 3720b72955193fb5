"""Commands, and parts of commands, that send requests to the members of a swarm on other hosts."""
