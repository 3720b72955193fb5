"""What commands ask of the members of a swarm, wherever those run: their state, their records, and to stop."""
