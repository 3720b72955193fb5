"""Hangs as an observer sees them: `swarm` collects a swarm's, `frozen` inspects a silent process, `words` describes."""
