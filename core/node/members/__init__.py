"""A node's part in changes of the members."""
