"""The speed of a swarm: Python calls (`tradetui bench calls`), and message delays per cycle."""
