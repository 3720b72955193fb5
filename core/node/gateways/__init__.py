"""A node's side of gateway generations: appointing one, confirming it, and exchanging messages with it."""
