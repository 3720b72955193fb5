"""A virtual swarm whose Byzantine leader misbehaves in a single round. Start reading at `run.py`."""
