"""Commands, and parts of commands, that ask the members of a swarm on other hosts."""
