"""The commands that study a strategy, a market, or the speed and safety of a swarm."""
