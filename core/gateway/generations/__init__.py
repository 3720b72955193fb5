"""A gateway's side of generations: waiting for an appointment, and serving as the appointed generation."""
